import ArgumentParser
import ClusterCore
import Foundation
import LabSupport

struct BridgeChaos: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "chaos-bridge",
        abstract:
            "Faults at random on two Galera clusters and the bridge between them, with clients on every node and proxy."
    )

    @Option(help: "How many faults.") var faults = 32
    @Option(help: "Repeats a run.") var seed: UInt64 = UInt64.random(in: 0 ... .max)
    @Option(help: "How many nodes a cluster has.") var nodes = 3
    @Option(help: "How many clients write meanwhile; one for each node and proxy if not given.") var clients: Int?
    @Option(help: "Microseconds that a client rests after a write.")
    var rest: UInt32 = 10_000
    @Option(help: "Only these faults, separated by commas.") var only: String?
    @Option(help: "Ends after so many minutes, if faults are left then.") var minutes: Double?
    @Option(help: "Makes backups, and restores so many random moments.") var restores = 0
    @Option(help: "Makes site a or b one server without Galera; repeatable.") var ordinary: [String] = []
    @Flag(help: "Adds a witness, so that failover is automatic.") var witness = false
    @Flag(inversion: .prefixedNo, help: "Keeps the standby site behind, so that faults hit batches.") var backlog = true
    @Flag(help: "Adds order entry and DDL on tables that exceed the buffer pool, on a slow disk.") var cold = false
    @Option(help: "Every node's slave_parallel_threads; 0 for what the set-up offers.") var parallelThreads = 0
    @Flag(help: "Clients use only the proxies of both sites.") var throughProxy = false
    @Flag(help: "One JSON object a line.") var json = false
    @Flag(help: "Leave the folder of the run.") var keep = false

    func run() throws {
        progress("seed \(seed)")
        let backups = restores > 0 ? try Lab.makeFolder("backups") : nil
        let settings = [
            "backup": backups.map { ["destination = \"\($0)\"", "log_interval_seconds = 2", "keep = 1000"] } ?? [],
            "proxy": ["enabled = true", "tunnel = true"], "galera": ["batch_ordinary_server = true"],
            "cluster": ["election_timeout_min_ms = 4000", "election_timeout_max_ms = 6000"],
        ]
        var scenario: InstallationScenario = InstallationScenario(seed: seed)
        (scenario.a.nodes, scenario.b.nodes) = (nodes, nodes)
        // An ordinary replica does not survive the faults of its source node.
        (scenario.replicas, scenario.mistakes) = ([], [])
        if ordinary.contains("a") { scenario.a.removeGalera() }
        if ordinary.contains("b") { scenario.b.removeGalera() }
        if parallelThreads > 0 {
            scenario.a.moreOptions.append("slave_parallel_threads=\(parallelThreads)")
            scenario.b.moreOptions.append("slave_parallel_threads=\(parallelThreads)")
        }
        if cold {
            scenario.a.moreOptions += ColdBridgeLoad.serverOptions
            scenario.b.moreOptions += ColdBridgeLoad.serverOptions
        }
        progress("\(scenario)")
        let installation: InstallationLab = try InstallationLab(
            name: "chaos-bridge", scenario: scenario, witness: witness, settings: settings,
            timeouts: GaleraCluster.quick,
            wan: Line(delay: .milliseconds(10)))
        let lab: BridgeLab = installation.bridge
        progress("folder \(lab.folder)")
        var failed = true
        defer {
            if failed { installation.printLogs() }
            installation.remove(keep: keep || failed)
            if let backups, !keep, !failed { try? FileManager.default.removeItem(atPath: backups) }
        }
        if cold { try ColdData.slowDownDisks(in: lab.folder) }
        try installation.startBridge()
        let counters = cold ? 400 : BridgeWorkload.hotCounters
        try BridgeWorkload.prepare(lab.a, counters: counters)
        // An early failover would otherwise lose counters that the workload relies on.
        try lab.waitUntilEqualPositions(from: lab.a)
        let coldLoad = cold ? try ColdBridgeLoad(lab: lab) : nil
        var injector = BridgeFaultInjector(lab: lab, seed: seed)
        let workload = BridgeWorkload(
            lab: lab, clients: clients ?? 2 * nodes + 2, restMicroseconds: rest,
            targets: throughProxy ? .proxies : .everywhere, counters: counters)
        workload.start()
        let truth = BridgeTruth(lab: lab, workload: workload)
        truth.start()
        let standingBacklog = backlog ? StandingBacklog(lab: lab) : nil
        let plan = try wanted() ?? injector.plan(faults)
        let end = Workload.now + (minutes ?? .infinity) * 60
        var done = 0
        var restoring = BridgeRestoreAudit(lab: lab, workload: workload)
        var generator = SplitMix64(seed: seed)
        let begun = Date()
        func restoreRandomMoments(until count: Int) throws {
            if restoring.restored < count { try restoring.requireNoGap() }
            while restoring.restored < count {
                let time = Double.random(
                    in: begun.timeIntervalSince1970...Date().timeIntervalSince1970, using: &generator)
                try restoring.check(Date(timeIntervalSince1970: time.rounded(.up)), forced: injector.forcedPeriods)
                progress("moments restored: \(restoring.restored), excluded beforehand: \(restoring.excluded)")
            }
        }
        for (index, fault) in plan.enumerated() where Workload.now < end {
            done += 1
            try standingBacklog?.waitForBatch()
            coldLoad?.sample()
            // Some faults hit a backup in progress.
            if restores > 0, index % 3 == 1 { _ = try lab.agentA.http("POST", "/backup") }
            let mark = Workload.now
            let before = workload.acknowledgedCount
            try injector.inflict(fault)
            try Lab.eventually("writes go on after \(fault)") {
                workload.acknowledgedCount > before + 20
            }
            let gap = Int((workload.longestGap(since: mark) * 1_000).rounded())
            if json {
                try printJSON([
                    "fault": fault.rawValue, "number": index + 1, "gap_ms": gap,
                    "acknowledged": workload.acknowledgedCount,
                ])
            } else {
                printLine(
                    "\(index + 1)/\(plan.count) \(fault.rawValue): writes paused \(gap) ms, "
                        + "acknowledged \(workload.acknowledgedCount)")
            }
            let share = max(
                Double(done) / Double(plan.count), -begun.timeIntervalSinceNow / 60 / (minutes ?? .infinity))
            try restoreRandomMoments(until: Int(min(share, 1) * Double(restores)))
        }
        try restoreRandomMoments(until: restores)
        if restores > 0 {
            let milliseconds = [0.5, 1].map { Int(restoring.shortfalls.percentile($0) * 1_000) }
            progress("restores ended early by \(milliseconds[0]) ms in the median, and \(milliseconds[1]) ms at most")
        }
        truth.stop()
        workload.stop()
        if let coldLoad { progress(try coldLoad.stop()) }
        if let samples = standingBacklog?.stop() { report(samples) }
        try lab.waitUntilEqualPositions(from: try lab.primary().cluster)
        let rows = try lab.requireEqual()
        try lab.requireNoRowDifferenceReported()
        let audit = BridgeAudit(lab: lab, workload: workload)
        let exported = try audit.requireNothingLost()
        try audit.requireOneWritableSite(except: injector.forcedPeriods)
        guard truth.lies.isEmpty else { throw LabError("status was wrong: \(truth.lies.joined(separator: "\n"))") }
        failed = false
        if json {
            try printJSON([
                "summary": true, "seed": seed, "faults": done, "acknowledged": workload.acknowledgedCount,
                "rows": rows, "lost": 0, "exported": exported, "differences": 0,
            ])
        } else {
            printLine(
                "\(done) faults, seed \(seed): acknowledged \(workload.acknowledgedCount), only in exports \(exported), lost 0; \(rows) rows equal on "
                    + "\(lab.clusters.flatMap(\.nodes).count) nodes")
        }
    }

    private func report(_ samples: StandingBacklog.Samples) {
        progress(
            "median backlog \(Int(samples.backlogs.percentile(0.5))) transactions, "
                + "median batch \(samples.batchSizes.percentile(0.5).rounded(1))")
    }

    private func wanted() throws -> [BridgeFault]? {
        guard let only else { return nil }
        let names = try only.split(separator: ",").map { name in
            guard let fault = BridgeFault(rawValue: String(name)) else {
                throw ValidationError(
                    "no fault \(name); there are \(BridgeFault.allCases.map(\.rawValue).joined(separator: ", "))")
            }
            return fault
        }
        return (0..<faults).map { names[$0 % names.count] }
    }
}
