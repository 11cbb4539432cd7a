import ArgumentParser
import Foundation
import LabSupport
import MariaDBClient

struct ColdReplicaBenchmark: ParsableCommand {
    private typealias Figures = [(String, Double)]

    static let configuration = CommandConfiguration(
        commandName: "bench-follower",
        abstract:
            "A follower and a restore apply a backlog to tables larger than memory, with and without prefetching.",
        discussion: "The follower is a learner. A voter applies the log in the same way.")

    @Option(help: "Seconds for which 32 clients write each backlog.") var seconds = 5
    @Option(help: "Runs of each; the median counts.") var rounds = 3
    @Flag(help: "One JSON object a line.") var json = false

    func run() throws {
        let store = try Lab.makeFolder("bench-backups")
        defer { try? FileManager.default.removeItem(atPath: store) }
        try ColdData.slowDownDisks(in: store)
        let settings = LabCluster.patientElections.merging([
            "backup": ["destination = \"\(store)/backups\"", "check_days = 0", "log_interval_seconds = 1"],
            "database": ["server_options = \(ColdData.serverOptions())"],
        ]) { $1 }
        let cluster = try LabCluster(name: "bench-follower", settings: settings)
        defer { cluster.remove() }
        try cluster.start(1)
        let (leader, follower) = (cluster.nodes[0], try cluster.addNode(more: ["node": [#"role = "learner""#]]))
        try follower.start(.join(leader.address))
        try cluster.waitUntilComplete()
        var bench = Sysbench(port: leader.databasePort)
        (bench.rows, bench.generatesIDs) = (50_000, false)
        try bench.prepare()
        try ColdData.spread(bench.tableNames, leader.client())
        try cluster.waitUntilApplied(within: .seconds(600))

        let restore = try measureRestore(bench, cluster)
        let backlogs = try [ApplyWorkload.singleRow, .writeOnly].flatMap { try measure($0, bench, cluster) }
        try printFigures(backlogs + restore, json: json)
    }

    private func measure(_ work: ApplyWorkload, _ tables: Sysbench, _ cluster: LabCluster) throws -> Figures {
        let (leader, follower) = (cluster.nodes[0], cluster.nodes[1])
        var bench = tables
        bench.work = work.sysbench ?? ""
        let rates = try (0..<rounds).map { _ in
            try [[:], LabNode.withoutPrefetch].map { environment in
                follower.endAgent()
                _ = try bench.run(threads: 32, seconds: seconds)
                try follower.start(.again, environment: environment)
                return try applyRate(of: follower, upTo: sequence(leader.administrator()))
            }
        }
        let (with, without) = (rates.map { $0[0] }.percentile(0.5), rates.map { $0[1] }.percentile(0.5))
        return [
            ("tps", with.rounded()), ("unprefetched_tps", without.rounded()), ("ratio", (with / without).rounded(2)),
        ]
        .map { ("follower_\(work.rawValue)_\($0.0)", $0.1) }
    }

    /// The time of a whole restore, which unpacks the base backup and applies the log of two backlogs.
    private func measureRestore(_ bench: Sysbench, _ cluster: LabCluster) throws -> Figures {
        let leader = cluster.nodes[0]
        try cluster.command(leader, ["backup", "now"])
        let transactions = try bench.run(threads: 32, seconds: 2 * seconds).transactions
        try cluster.waitUntilApplied(within: .seconds(600))
        try cluster.waitUntilBackedUp()
        let setting = "WOLFSCALE_REPLICATION_PREFETCH_CONNECTIONS"
        defer { unsetenv(setting) }
        return try [("restore_transactions", Double(transactions))]
            + [("restore_s", "32"), ("restore_unprefetched_s", "0")].map { name, connections in
                setenv(setting, connections, 1)
                let time = try ContinuousClock().measure { _ = try cluster.restore(at: leader, query: "SELECT 1") }
                return (name, (time / .seconds(1)).rounded(1))
            }
    }

    private func sequence(_ session: SQLSession) throws -> Double {
        try session.query("SELECT SUBSTRING_INDEX(@@gtid_current_pos, '-', -1)").scalar.flatMap { Double($0) } ?? 0
    }

    /// Transactions a second, from the first that the follower applies.
    private func applyRate(of follower: LabNode, upTo end: Double) throws -> Double {
        let session = try Lab.eventually("the follower's server runs") { try follower.administrator() }
        let before = try sequence(session)
        try Lab.eventually("the follower applies", every: .milliseconds(5)) { try sequence(session) > before }
        let (first, begun) = (try sequence(session), Workload.now)
        try Lab.eventually("the follower has caught up", within: .seconds(600)) { try sequence(session) >= end }
        return (end - first) / (Workload.now - begun)
    }
}
