import ArgumentParser
import ClusterCore
import Foundation
import LabSupport

struct Chaos: ParsableCommand {
    static let configuration = CommandConfiguration(
        abstract:
            "Faults at random under load; then nothing acknowledged may be missing and nothing refused may be there.")

    @Option(help: "How many faults.") var faults = 60
    @Option(help: "Repeats a run.") var seed: UInt64 = UInt64.random(in: 0 ... .max)
    @Option(help: "How many hosts.") var nodes = 3
    @Option(help: "How many clients write meanwhile.") var clients = 6
    @Option(help: "Only these faults, separated by commas.") var only: String?
    @Flag(help: "The hosts are 20 ms apart, and the lines between them lose packets, jam and break; needs root.")
    var wan = false
    @Flag(help: "Every second fault is something that an administrator does.") var acts = false
    @Flag(help: "The members talk TLS.") var tls = false
    @Flag(help: "Clients use the proxies of all nodes, and read what they wrote.") var throughProxy = false
    @Option(help: "proxy.pool of the proxies, with --through-proxy.") var pool = 0
    @Flag(help: "Two more clients change accounts, grants, routines and tables.") var definitions = false
    @Flag(help: "A planned switchover follows each fault.") var switchovers = false
    @Option(help: "Microseconds that a client rests after a write.") var rest: UInt32 = 0
    @Flag(help: "One JSON object a line.") var json = false
    @Flag(help: "Leave the folder of the run.") var keep = false

    func run() throws {
        progress("seed \(seed)")
        let network = try makeNetwork()
        if network == nil { progress("no root or no nft: runs without partitions") }
        defer { network?.remove() }
        var settings = wan ? LabCluster.distantElections : LabCluster.quickElections
        if throughProxy { settings.merge(["proxy": ["enabled = true", "pool = \(pool)"]]) { $1 } }
        // No database diverges by itself; a copy would hide it.
        if !mayNeedCopies { settings["database"] = ["rebuild = \"ask\""] }
        let cluster = try LabCluster(
            name: "chaos", settings: settings.merging(AgentStep.settings) { $1 }, tls: tls)
        progress("folder \(cluster.folder)")
        var failed = true
        defer {
            if failed { cluster.printLogs() }
            cluster.remove(keep: keep || failed)
        }
        for host in 1...nodes {
            try cluster.addNode(host: network?.address(host) ?? "127.0.0.1", prefix: network?.prefix(host) ?? [])
        }
        try cluster.start(nodes)
        try Workload.prepare(cluster)
        if definitions { try DefinitionLoad.prepare(cluster) }
        if acts { try AdministratorAct.prepare(cluster) }
        var deeds = SplitMix64(seed: seed)
        var planned: [AdministratorAct] = []
        var injector = FaultInjector(cluster: cluster, network: network, seed: seed)
        var plan = injector.plan(faults)
        if let only {
            let wanted = try only.split(separator: ",").map { name in
                guard let fault = Fault(rawValue: String(name)) else {
                    throw ValidationError(
                        "no fault \(name); there are \(Fault.allCases.map(\.rawValue).joined(separator: ", "))")
                }
                return fault
            }
            plan = (0..<faults).map { wanted[$0 % wanted.count] }
        }
        let workload = Workload(
            cluster: cluster, clients: clients, route: throughProxy ? .proxies : acts ? .primary : .databases,
            restMicroseconds: rest)
        workload.start()
        let definitionLoad = definitions ? DefinitionLoad(cluster: cluster, throughProxy: throughProxy) : nil
        definitionLoad?.start(clients: 2, restMicroseconds: rest)
        var totals = Workload.Verdict()
        for (index, fault) in plan.enumerated() {
            let mark = Workload.now
            let before = workload.acknowledgedCount
            var name = fault.rawValue
            try Lab.eventually("writes go on") { workload.acknowledgedCount > before + 20 }
            if acts, index % 2 == 1 {
                if planned.isEmpty { planned = AdministratorAct.allCases.shuffled(using: &deeds) }
                name = planned.removeLast().rawValue
                progress("\(name)")
                try AdministratorAct(rawValue: name)?.commit(on: cluster, using: &deeds)
            } else {
                try injector.inflict(fault)
            }
            if switchovers { try injector.inflict(.switchover) }
            let resumed = workload.acknowledgedCount
            try Lab.eventually("writes go on after \(name)") {
                workload.acknowledgedCount > resumed + 20
            }
            totals = try check(cluster, workload)
            let missing = try definitionLoad?.missing(at: cluster.waitUntilWritable()) ?? []
            guard missing.isEmpty else { throw LabError("confirmed, and missing: \(missing.prefix(5))") }
            let gap = (workload.longestGap(since: mark) * 1_000).rounded()
            if json {
                try printJSON([
                    "fault": name, "number": index + 1, "gap_ms": gap, "acknowledged": totals.acknowledged,
                    "lost": totals.lost.count, "phantom": totals.phantom.count, "stale": totals.stale.count,
                ])
            } else {
                printLine("\(index + 1)/\(plan.count) \(name): writes paused \(Int(gap)) ms; \(totals)")
            }
            guard totals.isClean else {
                throw ValidationError("fault \(index + 1) (\(name)), seed \(seed): \(totals)")
            }
        }
        workload.stop()
        definitionLoad?.stop()
        // The agents may just be finding out what an administrator has done last.
        try Lab.eventually("all nodes are equal", within: acts ? .seconds(60) : .zero) {
            try cluster.waitUntilComplete()
            try cluster.requireEqual()
            if definitions { try DefinitionLoad.requireEqual(cluster) }
            return true
        }
        totals = try check(cluster, workload)
        // Of what an administrator does, some breaks it for a moment.
        let alarms = acts ? [] : cluster.nodes.filter { cluster.tail($0, lines: .max).contains("guarantee was broken") }
        failed = !totals.isClean || !alarms.isEmpty
        for node in alarms { progress("a false alarm in \(node.log)") }
        if json {
            try printJSON([
                "summary": true, "seed": seed, "faults": plan.count, "acknowledged": totals.acknowledged,
                "unknown": totals.unknown, "lost": totals.lost.count, "phantom": totals.phantom.count, "diverged": 0,
                "reads": totals.reads, "stale": totals.stale.count, "definitions": definitionLoad?.confirmedCount ?? 0,
            ])
        } else {
            let changes = definitionLoad.map { "; \($0.confirmedCount) definitions" } ?? ""
            printLine("\(plan.count) faults, seed \(seed): \(totals)\(changes); all nodes equal")
        }
        if failed { throw ExitCode.failure }
    }

    /// A copy puts right what an administrator did to a server, and some definitions that a kill cut off.
    private var mayNeedCopies: Bool { acts || definitions }

    private func makeNetwork() throws -> (any HostNetwork)? {
        guard wan else { return LabNetwork.isAvailable ? try LabNetwork(hosts: nodes) : nil }
        return try PacketWAN(
            .wan(roundTrip: .milliseconds(20), megabits: 100, lossPercent: 0.5, jitter: .milliseconds(2)),
            sites: nodes, seed: seed)
    }

    /// What the clients were told against what every node holds, while they go on writing.
    private func check(_ cluster: LabCluster, _ workload: Workload) throws -> Workload.Verdict {
        for node in cluster.nodes {
            let status = try Lab.eventually("\(node.id) answers") { try node.status() } as LabStatus
            guard mayNeedCopies || status.database.state != "diverged" else {
                throw LabError("\(node.id) has diverged")
            }
        }
        // A later copy would hide a node's missing rows from the final comparison.
        if definitions, !acts { try workload.waitUntilReplicated() }
        return try workload.check(try cluster.waitUntilWritable())
    }
}
