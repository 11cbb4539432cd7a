import ArgumentParser
import Foundation
import LabSupport
import MariaDBClient

struct StarvedHost: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "chaos-starved",
        abstract:
            "A cluster on a machine whose processors and disk are busy, with long statements and locks. Nothing may fail over."
    )

    @Option(help: "How long it runs.") var minutes = 60.0
    @Option(help: "Processes that keep the processors busy.") var burners = 6

    /// What looks like a stall, and is none. Each runs in a session of its own at the leader.
    private static let nuisances = [
        ["SELECT SLEEP(20)"],
        ["START TRANSACTION", "SELECT * FROM accounts FOR UPDATE", "DO SLEEP(15)", "COMMIT"],
        ["LOCK TABLES appends WRITE, transfers WRITE", "DO SLEEP(15)", "UNLOCK TABLES"],
        ["FLUSH TABLES WITH READ LOCK", "DO SLEEP(15)", "UNLOCK TABLES"],
        [
            "CREATE OR REPLACE TABLE large (id INT PRIMARY KEY, body TEXT)",
            "INSERT INTO large SELECT seq, REPEAT(MD5(seq), 30) FROM seq_1_to_150000",
        ],
        ["ALTER TABLE large ADD INDEX (body(100)), FORCE, ALGORITHM = COPY"],
        ["SET SESSION binlog_format = STATEMENT", "UPDATE large SET body = SLEEP(20) WHERE id = 1"],
        ["DELETE FROM large", "FLUSH BINARY LOGS"],
    ]

    func run() throws {
        let cluster = try LabCluster(name: "starved", settings: LabCluster.proxy)
        progress("folder \(cluster.folder)")
        var failed = true
        defer {
            if failed { cluster.printLogs() }
            cluster.remove(keep: failed)
        }
        try cluster.start(3)
        try Workload.prepare(cluster)
        let leader = try cluster.leader()
        let (term, servers) = (try leader.status().raft.term, cluster.nodes.map(\.databasePID))

        let flood =
            "while dd if=/dev/zero of=\(cluster.folder)/flood bs=1M count=300 conv=fsync status=none; do :; done"
        let load = try (Array(repeating: "while :; do :; done", count: burners) + [flood]).map {
            try Child(["sh", "-c", $0])
        }
        defer { for process in load { process.endGroup() } }
        let workload = Workload(cluster: cluster, clients: 4, route: .proxies, restMicroseconds: 50_000)
        workload.start()

        let end = ContinuousClock.now + .seconds(minutes * 60)
        var count = 0
        while .now < end {
            let statements = Self.nuisances[count % Self.nuisances.count]
            let start = ContinuousClock.now
            var login = try leader.administrator(database: LabNode.schema).configuration
            login.readTimeout = nil
            let session = try SQLSession(login)
            for statement in statements { try session.query(statement) }
            session.close()
            count += 1
            guard try leader.status().raft.term == term else {
                throw ValidationError("a failover during \(statements)")
            }
            guard cluster.nodes.map(\.databasePID) == servers else {
                throw ValidationError("a server was killed during \(statements)")
            }
            printLine(
                "\(count): \(statements[0].prefix(40)) took \((ContinuousClock.now - start).components.seconds) s; \(workload.acknowledgedCount) writes"
            )
        }
        for process in load { process.endGroup() }
        workload.stop()
        try cluster.requireEqual()
        let verdict = try workload.check(leader)
        guard verdict.isClean else { throw ValidationError("\(verdict)") }
        failed = false
        printLine(
            "\(Int(minutes)) minutes, \(count) long statements and locks: no failover, no server killed; \(verdict)")
    }
}
