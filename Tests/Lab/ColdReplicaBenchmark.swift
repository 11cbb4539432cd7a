import ArgumentParser
import Foundation
import LabSupport
import MariaDBClient

struct ColdReplicaBenchmark: ParsableCommand {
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

        var figures: [(String, Double)] = []
        for work in [ApplyWorkload.singleRow, .writeOnly] {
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
            figures += [("tps", with), ("unprefetched_tps", without), ("ratio", with / without)]
                .map { ("follower_\(work.rawValue)_\($0.0)", $0.1) }
        }

        follower.endAgent()
        try cluster.command(leader, ["backup", "now"])
        _ = try bench.run(threads: 32, seconds: 4 * seconds)
        try cluster.waitUntilBackedUp()
        let times = try ["32", "0"].map { connections in
            setenv("WOLFSCALE_REPLICATION_PREFETCH_CONNECTIONS", connections, 1)
            return try ContinuousClock().measure { _ = try cluster.restore(at: leader, query: "SELECT 1") }
                / .seconds(1)
        }
        try printFigures(figures + [("restore_s", times[0]), ("restore_unprefetched_s", times[1])], json: json)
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
