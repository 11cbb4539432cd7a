import ClusterCore
import Foundation
import LabSupport
import Logging
import MariaDBClient
import MariaDBWire
import NIOCore
import ReplicatedLog
import Testing

@testable import RowCheck

/// A real server, and a log that is filled from its binlog. The server plays a standby node that has applied that log.
final class LoggedServer {
    let session: SQLSession
    private let server: MariaDBServer
    private(set) var log: Log

    init(_ server: MariaDBServer) throws {
        self.server = server
        session = try SQLSession(server.login())
        log = try Self.openLog(in: server)
    }

    deinit { log.close() }

    private static func openLog(in server: MariaDBServer) throws -> Log {
        let folder = server.directory + "/wal-\(UUID())"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        return try Log.open(directory: folder, options: Log.Options(), committed: .zero, logger: Logger(label: "log")) {
            _ in
        }.0
    }

    /// Starts with an empty schema `s` and an empty log, after statements that the log does not get.
    func reset(_ setup: [String]) throws {
        log.close()
        log = try Self.openLog(in: server)
        try run(["SET binlog_row_image = FULL, time_zone = DEFAULT, sql_mode = DEFAULT, foreign_key_checks = 0"])
        try run(["CREATE OR REPLACE DATABASE s CHARACTER SET utf8mb4", "USE s", "SET foreign_key_checks = 1"] + setup)
    }

    /// Runs statements, and appends their transactions to the log. Those over 100 KB are fragmented.
    ///
    /// - Returns: The server's position afterwards.
    @discardableResult
    func apply(_ statements: [String]) throws -> GTIDPosition {
        try run(["FLUSH BINARY LOGS"])
        let file = try #require(try session.query("SHOW MASTER STATUS").scalar)
        try run(statements)
        var splitter = BinlogTransactionSplitter()
        for var events in try splitter.append(ByteBuffer(bytes: server.binlog(file).dropFirst(4))) {
            let gtid = try #require(GTIDEvent(events)).gtid
            var entries: [RaftLogEntry] = []
            while events.readableBytes > 100_000, let piece = events.readSlice(length: 100_000) {
                entries.append(.fragment(entries.isEmpty ? .first : .middle, of: gtid, events: piece))
            }
            entries.append(
                entries.isEmpty ? .transaction(gtid, events: events) : .fragment(.last, of: gtid, events: events))
            for entry in entries {
                try log.append(LogBatch.encode([entry], first: log.last.next, term: Term(1), codec: .none))
            }
        }
        return try position
    }

    /// Changes the server behind the log's back.
    func tamper(_ statement: String) throws {
        try run([
            "SET sql_log_bin = 0, foreign_key_checks = 0", statement, "SET sql_log_bin = 1, foreign_key_checks = 1",
        ])
    }

    /// - Parameter held: The position that the snapshot shows; the server's own if nil.
    func check(_ round: RowCheckSchedule.Round = .window(lastChecked: nil), at held: GTIDPosition? = nil) async throws
        -> ServerRowChecker.Outcome
    {
        let checker = makeChecker()
        defer { checker.close() }
        let position = try held ?? self.position
        return try await checker.run(round) { _ in position }
    }

    func makeChecker() -> ServerRowChecker { ServerRowChecker(server.login(), log: log, ownDomain: 99) }

    private var position: GTIDPosition {
        get throws { try #require(GTIDPosition(session.query("SELECT @@gtid_binlog_pos").scalar ?? "")) }
    }

    private func run(_ statements: [String]) throws { for statement in statements { try session.query(statement) } }
}
