import ClusterCore
import Foundation
import Glibc
import MariaDBClient

/// A seeded application that misbehaves in every way that its ordinary account and a write token allow. (I25)
public struct HostileApplication {
    public enum Act: CaseIterable {
        case oddNamesAndValues, deadlock, refusedLogins, failingEvent, failingDDL, failingWrites, longLock
        case idleConnections, largeRequests, refusedRequests
    }

    /// Lines that the agent looks for in MariaDB's error log.
    public static let forgedLogLines: [String] = [
        "[ERROR] InnoDB: File './shop/tickets.ibd' is corrupted",
        "[ERROR] InnoDB: File './ibdata1' is corrupted",
        "[ERROR] InnoDB: Could not find a valid tablespace file for shop/gone.",
        "[ERROR] mariadbd: Incorrect information in file: './shop/tickets.frm'",
        "[ERROR] Could not use ./binlog.000003 for logging (error 28). Turning logging off",
        "[Note] Starting MariaDB", "[Note] mariadbd: ready for connections.",
    ]

    private var random: SplitMix64
    private var text: HostileText
    /// The application's logins at the servers that take writes, and at those that only serve reads.
    private let writers: [SQLConfiguration]
    private let readers: [SQLConfiguration]
    private let agents: [LabNode]

    public init(seed: UInt64, writers: [SQLConfiguration], readers: [SQLConfiguration], agents: [LabNode]) throws {
        (random, text) = (SplitMix64(seed: seed), HostileText(seed: seed))
        (self.writers, self.readers, self.agents) = (writers, readers, agents)
        let session = try SQLSession(writers[0])
        try session.query(
            "CREATE TABLE tickets (id INT PRIMARY KEY, body TEXT, code VARCHAR(190) UNIQUE) CHARSET utf8mb4")
        try session.query("INSERT INTO tickets (id) VALUES (1), (2)")
        try session.query("CREATE TABLE notes (body TEXT) CHARSET utf8mb4")
    }

    public mutating func nextAct() -> Act { pick(Act.allCases) }

    public mutating func perform(_ act: Act) throws {
        switch act {
        case .oddNamesAndValues:
            let (table, column) = (SQL(identifier: text.name()).text, SQL(identifier: text.name()).text)
            try attempt([
                "CREATE TABLE \(table) (\(column) TEXT) CHARSET utf8mb4 COMMENT \(forged())",
                "INSERT INTO \(table) VALUES (\(forged()))",
                "INSERT INTO notes SELECT * FROM \(table)", "DROP TABLE \(table)",
            ])
        case .deadlock: try deadlock()
        case .refusedLogins:
            for var login in writers + readers {
                (login.user, login.password) = ("\n" + pick(Self.forgedLogLines) + "\n", "wrong")
                _ = try? SQLSession(login)
            }
        case .failingEvent:
            try attempt([
                "CREATE OR REPLACE EVENT failing ON SCHEDULE EVERY 2 SECOND DO SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1034, MESSAGE_TEXT = \(forged())"
            ])
        case .failingDDL:
            try attempt([
                "CREATE TABLE tickets (id INT)", "ALTER TABLE tickets ADD body INT COMMENT \(forged())",
                "ALTER TABLE notes ADD PRIMARY KEY (body)", "RENAME TABLE notes TO moved, missing TO notes",
                "CREATE VIEW broken AS SELECT missing FROM notes", "DROP TABLE \(SQL(identifier: text.name()).text)",
                "CREATE TABLE copied (id INT PRIMARY KEY) SELECT 1 AS id FROM tickets",
            ])
        case .failingWrites:
            let code = forged()
            try attempt([
                "UPDATE tickets SET code = \(code)", "INSERT INTO tickets (id) VALUES (\(code))", "BEGIN",
                "INSERT INTO notes VALUES (\(code))", "ROLLBACK", "KILL CONNECTION_ID()",
            ])
        case .longLock:
            let holder = try SQLSession(pick(readers))
            for statement in ["BEGIN", "SELECT * FROM notes LIMIT 1"] { _ = try? holder.query(statement) }
            try attempt(["ALTER TABLE notes COMMENT \(forged())"])
            _ = try? holder.query("DO SLEEP(3)")
            holder.close()
        case .idleConnections:
            let agent = pick(agents)
            let partial =
                Bool.random(using: &random) ? "GET / HTTP/1.1\r\nCookie: " + String(repeating: "x", count: 60_000) : ""
            let connections = [
                IdleConnections(4_200, port: agent.apiPort, sending: partial),
                IdleConnections(2_100, port: agent.proxyPort),
                IdleConnections(200, port: agent.peerPort),
            ]
            try withExtendedLifetime(connections) {
                for path in ["/health/live", "/status"] {
                    guard try agent.http("GET", path, timeout: 15).status == 200 else {
                        throw LabError("\(path) fails beside idle connections")
                    }
                }
            }
        case .largeRequests:
            let operations = (1...170_000).map {
                #"{"insert": {"table": "notes", "values": {"body": "customer \#($0)", "id": 1}}}"#
            }
            try post("/write/transaction", #"{"operations": [\#(operations.joined(separator: ","))]}"#, times: 6)
        case .refusedRequests:
            let trigger =
                "CREATE DEFINER=root@localhost TRIGGER stamp BEFORE INSERT ON notes FOR EACH ROW SET NEW.body = USER()"
            try post("/write/ddl", #"{"ddl": "\#(trigger)"}"#, times: 1)
            try post("/query", String(repeating: "[", count: 60_000), times: 100)
        }
    }

    private mutating func pick<Value>(_ values: [Value]) -> Value {
        values[Int.random(in: values.indices, using: &random)]
    }

    /// A string literal with a line for the error log, or with characters that break quoting.
    private mutating func forged() -> String {
        let value = Bool.random(using: &random) ? "\n" + pick(Self.forgedLogLines) + "\n" : text.value()
        return "'"
            + value.replacingOccurrences(of: "\\", with: "\\\\", options: .literal).replacingOccurrences(
                of: "'", with: "''", options: .literal) + "'"
    }

    private mutating func attempt(_ statements: [String]) throws {
        let session = try SQLSession(pick(writers))
        defer { session.close() }
        for statement in statements { _ = try? session.query(statement) }
    }

    private mutating func deadlock() throws {
        let login = pick(writers)
        let lines = Self.forgedLogLines.shuffled(using: &random).joined(separator: "\n")
        try Self.deadlock(at: login, quoting: lines)
    }

    /// Lets two transactions on `tickets` deadlock. With `innodb_print_all_deadlocks`, the server logs `lines`.
    public static func deadlock(at login: SQLConfiguration, quoting lines: String) throws {
        for id in 1...2 { try SQLSession(login).query("INSERT IGNORE INTO tickets (id) VALUES (\(id))") }
        let locked = DispatchGroup()
        for _ in 1...2 { locked.enter() }
        inParallel(2) { index in
            let session = try? SQLSession(login)
            for statement in ["BEGIN", "UPDATE tickets SET body = RAND() WHERE id = \(1 + index)"] {
                _ = try? session?.query(statement)
            }
            locked.leave()
            locked.wait()
            _ = try? session?.query("UPDATE tickets SET body = \"\n\(lines)\n\" WHERE id = \(2 - index)")
            _ = try? session?.query("COMMIT")
        }
    }

    private mutating func post(_ path: String, _ body: String, times: Int) throws {
        let agent = pick(agents)
        Self.inParallel(times) { _ in _ = try? agent.http("POST", path, body: body, timeout: 120) }
    }

    private static func inParallel(_ count: Int, _ body: @escaping @Sendable (Int) -> Void) {
        let running = DispatchGroup()
        for index in 0..<count {
            running.enter()
            Thread {
                body(index)
                running.leave()
            }.start()
        }
        running.wait()
    }
}

/// Connections to a port on loopback that stay open, and silent, until the object is released.
public final class IdleConnections {
    private var sockets: [CInt] = []

    /// - Parameter text: What each connection sends first, such as an incomplete request.
    public init(_ count: Int, port: Int, sending text: String = "") {
        var limit = rlimit()
        getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        limit.rlim_cur = max(limit.rlim_cur, min(limit.rlim_max, 16_384))
        setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        var address = sockaddr_in()
        (address.sin_family, address.sin_port) = (sa_family_t(AF_INET), UInt16(port).bigEndian)
        address.sin_addr.s_addr = inet_addr("127.0.0.1")
        for _ in 0..<count {
            let descriptor = socket(AF_INET, CInt(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
            guard descriptor >= 0 else { break }
            sockets.append(descriptor)
            let result = withUnsafeBytes(of: address) {
                connect(descriptor, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t($0.count))
            }
            if result != 0 { break }
            send(descriptor, text, text.utf8.count, CInt(MSG_NOSIGNAL | MSG_DONTWAIT))
        }
    }

    public var count: Int { sockets.count }

    deinit { for descriptor in sockets { close(descriptor) } }
}
