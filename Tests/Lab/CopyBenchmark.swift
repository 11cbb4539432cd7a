import ArgumentParser
import ClusterCore
import Foundation
import LabSupport
import MariaDBClient

struct CopyBenchmark: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "bench-copy",
        abstract: "A new node joins a cluster with much data, whose log no longer reaches back to its beginning.",
        discussion: """
            Clients write meanwhile, and their longest pause is shown. The same copy is then made by hand, with mariadb-backup, \
            zstd and mbstream, under the same load.
            """)

    @Option(help: "How much data, in GB.") var gigabytes = 5.0
    @Option(help: "How many clients write meanwhile.") var clients = 4
    @Flag(help: "One JSON object a line.") var json = false

    func run() throws {
        // The smallest log there is, so that it is purged while the data comes in.
        let cluster = try LabCluster(
            name: "bench-copy", settings: ["wal": ["max_size_mb = 256", "segment_size_mb = 16", "retention_hours = 0"]])
        defer { cluster.remove() }
        try cluster.start(2)
        let leader = try cluster.leader()
        try BigTable.fill(leader.client(readTimeout: .seconds(600)), gigabytes: gigabytes)
        try cluster.waitUntilApplied(within: .seconds(1_800))
        try Lab.eventually("the log no longer begins at the beginning", within: .seconds(300)) {
            let answer = try leader.http("GET", "/status")
            let status = try JSONSerialization.jsonObject(with: answer.body) as? [String: Any]
            return ((status?["log"] as? [String: Any])?["first_lsn"] as? Int ?? 0) > 1
        }
        let writers = CommitWriters(leader, clients: clients)
        try writers.start()
        defer { writers.stop() }
        let quiet = try writers.measure { Thread.sleep(forTimeInterval: 10) }

        progress("a third node joins")
        let joining = try cluster.addNode()
        var peakMB = 0.0
        let ours = try writers.measure {
            try joining.start(.join(leader.address))
            try cluster.waitUntilComplete(within: .seconds(3_600), allowingLag: true)
            peakMB = cluster.nodes.compactMap(\.agentPID).map(ProcessUsage.peakResidentMB).max() ?? 0
        }
        progress("the same by hand")
        let donor = cluster.nodes[1]
        let byHand = try writers.measure { try copyByHand(donor, to: cluster.folder + "/by-hand") }
        writers.stop()
        try cluster.waitUntilApplied(within: .seconds(600))

        let figures: [(String, Double)] = [
            ("join_s", ours.seconds), ("by_hand_s", byHand.seconds), ("ratio", ours.seconds / byHand.seconds),
            ("agent_peak_mb", peakMB), ("commit_max_ms", ours.maxMilliseconds),
            ("commit_p999_ms", ours.p999Milliseconds),
            ("quiet_commit_max_ms", quiet.maxMilliseconds), ("by_hand_commit_max_ms", byHand.maxMilliseconds),
        ]
        try printFigures(figures, json: json)
    }

    private func copyByHand(_ donor: LabNode, to folder: String) throws {
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        let options = "\(donor.dataDirectory)/run/backup.cnf"
        try Lab.run(
            "bash",
            [
                "-c",
                """
                set -o pipefail
                # As the agent does it: below everything that answers clients.
                nice -n 10 mariadb-backup --defaults-file='\(options)' --backup --stream=mbstream --target-dir='\(folder)' \
                    2>'\(folder).log' | zstd -1 -c | zstd -dc | mbstream -x -C '\(folder)'
                mariadb-backup --no-defaults --prepare --use-memory=128M --target-dir='\(folder)' 2>>'\(folder).log'
                """,
            ])
    }
}

/// Clients that commit one row after the other, and how long each commit took.
private final class CommitWriters: @unchecked Sendable {
    struct Figures {
        var seconds: Double
        var maxMilliseconds: Double
        var p999Milliseconds: Double
    }

    private let node: LabNode
    private let clients: Int
    private let lock = NSLock()
    private var took: [Double] = []
    private var isStopping = false

    init(_ node: LabNode, clients: Int) {
        self.node = node
        self.clients = clients
    }

    func start() throws {
        try node.client().query("CREATE TABLE commits (id BIGINT AUTO_INCREMENT PRIMARY KEY, v INT)")
        for _ in 0..<clients {
            let session = try node.client()
            Thread.detachNewThread { [self] in
                while !lock.withLock({ isStopping }) {
                    let begin = ContinuousClock.now
                    do { try session.query("INSERT INTO commits (v) VALUES (1)") } catch { return progress("\(error)") }
                    lock.withLock { took.append((ContinuousClock.now - begin) / .milliseconds(1)) }
                }
            }
        }
    }

    func stop() { lock.withLock { isStopping = true } }

    func measure(_ body: () throws -> Void) throws -> Figures {
        lock.withLock { took = [] }
        let begin = ContinuousClock.now
        try body()
        let seconds = (ContinuousClock.now - begin) / .seconds(1)
        let all = lock.withLock { took }
        guard let longest = all.max() else { throw LabError("no client has written anything") }
        return Figures(seconds: seconds, maxMilliseconds: longest, p999Milliseconds: all.percentile(0.999))
    }
}
