import Foundation
import MariaDBClient
import Synchronization

/// An application that writes on every node of the primary site, and fails if a write waits too long or is refused.
final class TimedApplication: Sendable {
    private struct State {
        var isStopped: Bool = false
        var failure: String?
        var longestSeconds: Double = 0
    }

    static let innoDBTable: String = "large"
    static let myISAMTable: String = "legacy"
    /// With 4 KB a row, a table exceeds the buffers of a socket, so that a server must wait for a frozen reader.
    private static let rows: Int = 8_000
    private static let waitSecondsMax: Double = 20

    private let cluster: GaleraCluster
    private let state: Mutex<State> = Mutex(State())
    private let writers: DispatchGroup = DispatchGroup()

    /// Creates the tables. Call this before the bridge exists.
    init(_ cluster: GaleraCluster) throws {
        self.cluster = cluster
        let rows: String = "SELECT seq, 0, RANDOM_BYTES(1000), REPEAT('x', 3000) FROM seq_1_to_\(Self.rows)"
        let columns: String = "(id INT PRIMARY KEY, n INT, noise BLOB, filler TEXT)"
        try cluster.nodes[0].execute(
            "USE shop", "CREATE TABLE events (id INT AUTO_INCREMENT PRIMARY KEY)",
            "CREATE TABLE \(Self.myISAMTable) \(columns) ENGINE = MyISAM",
            "CREATE TABLE \(Self.innoDBTable) \(columns)",
            "INSERT INTO \(Self.innoDBTable) \(rows)")
        for node in cluster.nodes {
            let session: SQLSession = try node.administrator()
            defer { session.close() }
            try session.query("SET SESSION wsrep_sync_wait = 1")
            try session.query("SELECT COUNT(*) FROM shop.events")
            try session.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
            try session.query("USE shop")
            try session.query(
                "INSERT INTO \(identifier: Self.myISAMTable) SELECT * FROM \(identifier: Self.innoDBTable)")
            // `mariadb-backup` copies a log table while it blocks commits.
            try session.query("SET GLOBAL log_output = 'TABLE', GLOBAL general_log = ON")
            let text: String = (0..<28_000).map { _ in UUID().uuidString }.joined()
            for _ in 0..<40 { try session.query("DO \(literal: text)") }
            try session.query("SET GLOBAL general_log = OFF")
        }
    }

    func start() {
        for (index, node) in cluster.nodes.enumerated() {
            writers.enter()
            Thread.detachNewThread { [self] in
                defer { writers.leave() }
                var session: SQLSession?
                while state.withLock({ !$0.isStopped && $0.failure == nil }) {
                    write("INSERT INTO events VALUES ()", at: node, &session)
                    write("UPDATE \(Self.innoDBTable) SET n = n + 1 WHERE id = \(index + 1)", at: node, &session)
                    usleep(100_000)
                }
            }
        }
    }

    func stop() {
        state.withLock { $0.isStopped = true }
        writers.wait()
    }

    /// Alters each table that an operation reads, and then writes, on every node.
    func runDDL() {
        for node in cluster.nodes {
            var session: SQLSession?
            for table in [Self.innoDBTable, Self.myISAMTable] {
                write("ALTER TABLE \(table) COMMENT '\(UInt32.random(in: 0 ... .max))'", at: node, &session)
            }
            write("INSERT INTO events VALUES ()", at: node, &session)
        }
    }

    /// The longest wait since the last call, in seconds. Throws if a write has failed.
    func takeLongestWait() throws -> Double {
        try state.withLock { state in
            if let failure = state.failure { throw LabError(failure) }
            return exchange(&state.longestSeconds, with: 0)
        }
    }

    /// Repeats a statement after a conflict with the application's own DDL, and DDL while a donor is paused, as it is in
    /// any `mariadb-backup`. All attempts count as one wait.
    private func write(_ statement: String, at node: GaleraNode, _ session: inout SQLSession?) {
        let begun: Double = Workload.now
        var failure: String?
        while state.withLock({ $0.failure == nil }) {
            do {
                session = try session ?? node.client(readTimeout: .seconds(Self.waitSecondsMax + 1))
                try session?.query(SQL(unchecked: statement))
                break
            } catch let error as SQLError
                where (error.isTransactionConflict || error.message.contains("Replication paused"))
                && Workload.now - begun <= Self.waitSecondsMax
            {
                usleep(50_000)
            } catch {
                failure = "\(error)"
                break
            }
        }
        let seconds: Double = Workload.now - begun
        if seconds > Self.waitSecondsMax { failure = "it has waited \(Int(seconds)) s" }
        state.withLock { state in
            state.longestSeconds = max(state.longestSeconds, seconds)
            if let failure, state.failure == nil { state.failure = "`\(statement)` at \(node.name): \(failure)" }
        }
    }
}
