import ArgumentParser
import ClusterCore
import Foundation
import LabSupport

struct PowerChaos: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "chaos-power",
        abstract:
            "Power cuts and hung disks under load. Nothing confirmed may be lost, and all members must end equal without help."
    )

    @Option(help: "How many faults.") var faults = 24
    @Option(help: "Repeats a run.") var seed: UInt64 = UInt64.random(in: 0 ... .max)
    @Option(help: "Only these faults, separated by commas.") var only: String?
    @Option(help: "Microseconds that a client rests after a statement.") var rest: UInt32 = 30_000
    @Option(
        help: """
            database.durability. With log, DDL pauses until the databases skip syncs. A quarter of the faults come \
            within a second of a switchover, or of a burst of DDL or account changes.
            """)
    var durability = "full"

    /// What begins right before a fault, on databases that skip syncs.
    private enum Prelude: CaseIterable { case ddl, accountsAndXA, switchover }

    private static let copied = "replaced the database:"

    func run() throws {
        guard PowerDisk.isAvailable else { throw ValidationError("this needs root and loop devices") }
        progress("seed \(seed)")
        var generator = SplitMix64(seed: seed)
        let kinds = try only?.split(separator: ",").map { name in
            guard let fault = PowerFault(rawValue: String(name)) else {
                throw ValidationError(
                    "no fault \(name); there are \(PowerFault.allCases.map(\.rawValue).joined(separator: ", "))")
            }
            return fault
        }
        var plan: [PowerFault] = []
        while plan.count < faults { plan += kinds ?? PowerFault.round.shuffled(using: &generator) }

        var lab = try PowerLab(seed: seed, durability: durability)
        progress("folder \(lab.cluster.folder); \(lab.serverOptions.joined(separator: " "))")
        var failed = true
        defer { lab.remove(keepingLogs: failed) }
        let cluster = lab.cluster
        try lab.start()
        try Workload.prepare(cluster)
        try DefinitionLoad.prepare(cluster)
        let (rows, definitions) = (
            Workload(cluster: cluster, clients: 3, route: .proxies, restMicroseconds: rest),
            DefinitionLoad(cluster: cluster, throughProxy: true)
        )
        let schemas = SchemaLoad(cluster: cluster)
        rows.start()
        definitions.start(clients: 1, restMicroseconds: rest * 4)
        schemas.start(restMicroseconds: rest * 2)

        func check(_ node: LabNode) throws -> Workload.Verdict {
            let verdict = try rows.check(node)
            let missing = try definitions.missing(at: node) + schemas.missing(at: node)
            guard verdict.isClean, missing.isEmpty else {
                throw ValidationError("\(node.id), seed \(seed): \(verdict); missing: \(missing.prefix(5))")
            }
            return verdict
        }
        func awaitWrites() throws {
            let (writes, statements) = (rows.acknowledgedCount, schemas.confirmedCount)
            try Lab.eventually("writes continue") {
                rows.acknowledgedCount > writes + 20 && schemas.confirmedCount > statements
            }
        }

        for (index, fault) in plan.prefix(faults).enumerated() {
            try awaitWrites()
            var prelude: Prelude?
            if durability == "log", lab.truncatesUndo {
                try Lab.eventually("each agent says why its database syncs") {
                    try cluster.nodes.allSatisfy {
                        try $0.warnings().contains("innodb_undo_log_truncate")
                            && $0.status().database.durability == "full"
                    }
                }
            } else if durability == "log" {
                (definitions.isPaused, schemas.isPaused) = (true, true)
                try cluster.waitUntilSkippingSyncs()
                if index % 4 == 3 { prelude = Prelude.allCases.randomElement(using: &generator) }
                // Some faults must find a renewed checkpoint, which comes after five seconds.
                if prelude == nil, Bool.random(using: &generator) { usleep(4_500_000) }
            }
            let burst = UInt32.random(in: 0...300_000, using: &generator)
            let (mark, leader) = (Workload.now, try cluster.leader())
            let copies = cluster.count(ofLogLines: Self.copied)
            let name = fault.rawValue + (prelude.map { " after \($0)" } ?? "")
            progress("\(Date().formatted(.iso8601)) \(name)")
            try lab.inflict(
                fault,
                after: prelude.map { prelude in
                    {
                        switch prelude {
                        case .ddl: schemas.isPaused = false
                        case .accountsAndXA: definitions.isPaused = false
                        case .switchover:
                            Thread { _ = try? leader.http("POST", "/cluster/switchover", body: "{}") }.start()
                        }
                        DispatchQueue.global().asyncAfter(deadline: .now() + .microseconds(Int(burst))) {
                            (definitions.isPaused, schemas.isPaused) = (true, true)
                        }
                    }
                })
            (definitions.isPaused, schemas.isPaused) = (false, false)
            try awaitWrites()
            let pause = Int(rows.longestGap(since: mark) * 1_000)
            let verdict = try check(cluster.waitUntilWritable())
            let copied = cluster.count(ofLogLines: Self.copied) - copies
            printLine("\(index + 1)/\(faults) \(name): writes paused \(pause) ms; \(copied) copies; \(verdict)")
            // A later copy would hide a difference.
            if index % 5 == 4 { try lab.verify() }
        }
        rows.stop()
        definitions.stop()
        schemas.stop()
        try cluster.waitUntilComplete()
        try cluster.requireEqual()
        try DefinitionLoad.requireEqual(cluster)
        try lab.verify()
        let verdicts = try cluster.nodes.map(check)
        failed = false
        reportRecoveries(cluster)
        printLine(
            "\(faults) faults, seed \(seed): \(verdicts[0]); \(definitions.confirmedCount + schemas.confirmedCount) DDL statements; all nodes equal"
        )
    }

    private func reportRecoveries(_ cluster: LabCluster) {
        let recoveries = cluster.count(ofLogLines: "recovered from a power cut")
        printLine("\(recoveries) recoveries from the log, \(cluster.count(ofLogLines: Self.copied)) copies")
        for line in cluster.logLines(with: "critical the database").sorted() { printLine("  \(line)") }
    }
}
