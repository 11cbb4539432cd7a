import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import MariaDBWire
import NIOCore
import Platform
import Reconciler
import ReplicatedLog

/// Replays from the log what a server may have lost in a crash. Binary logging is off: the binlog already has it.
struct CrashRepairReplay: Sendable {
    let server: SQLConfiguration
    let log: Log
    /// The LSN at which each transaction begins.
    let places: [GTID: LSN]
    /// A directory for temporary files, which is deleted after the replay.
    let directory: String

    private static let groupMax = 1_000

    /// A transaction to replay, in whole or in part.
    private struct ReplayedTransaction {
        var gtid: GTID
        /// Replay only the row changes of these tables; nil replays the whole transaction.
        var tables: Set<TableName>?
    }

    /// Runs each repair separately, and continues after one that the server refuses. Blocks.
    ///
    /// - Returns: The server's errors.
    func runBestEffort(_ repairs: [CrashRepairPlanner.Repair]) throws -> [SQLError] {
        try repairs.compactMap { repair in
            do { try run([repair]) } catch let error as SQLError where error.kind == .server { return error }
            return nil
        }
    }

    /// Runs the repairs in order, and stops at the first error. Blocks.
    func run(_ repairs: [CrashRepairPlanner.Repair]) throws {
        var group: [ReplayedTransaction] = []
        for repair in repairs {
            switch repair {
            case .apply(let gtid): group.append(ReplayedTransaction(gtid: gtid))
            case .moveSequences(let gtid, let sequences):
                group.append(ReplayedTransaction(gtid: gtid, tables: sequences))
            case .prepare(let gtid):
                try apply(group)
                // XA PREPARE makes its session unusable, so it gets its own. The branch outlives it.
                try apply([ReplayedTransaction(gtid: gtid)])
                group = []
            case .end(let branch, let commits):
                try apply(group)
                try withSession { session in
                    try session.query("XA \(commits ? "COMMIT" : "ROLLBACK") \(SQL(unchecked: branch))")
                }
                group = []
            }
            if group.count == Self.groupMax {
                try apply(group)
                group = []
            }
        }
        try apply(group)
    }

    private func withSession(_ body: (SQLSession) throws -> Void) throws {
        let session = try SQLSession(server)
        defer { session.close() }
        try session.query("SET SESSION sql_log_bin = 0")
        try body(session)
    }

    /// Writes the transactions as a binary log file.
    private func write(_ parts: [ReplayedTransaction], to path: String) throws {
        try DurableFile.write("", to: path)
        guard let file = FileHandle(forWritingAtPath: path)
        else { throw ServerControlError.commandFailed("cannot write \(path)") }
        try file.write(contentsOf: Array(buffer: BinlogFileBuilder.bytes(of: [])))
        for part in parts {
            let gtid = part.gtid
            guard var next = places[gtid] else { throw ServerControlError.wrongState("the log has no \(gtid)") }
            var isWhole = false
            while !isWhole {
                guard let batch = try log.read(from: next, bytesMax: 1).first else {
                    throw ServerControlError.wrongState("the log ends within \(gtid)")
                }
                for entry in try batch.entries() where entry.gtid == gtid {
                    let events =
                        if let tables = part.tables {
                            RowsEventExtractor.of(tables, in: entry.body)?.events ?? ByteBuffer()
                        } else if entry.kind == .transaction {
                            FollowerDDLRewriter.adapted(entry.body) ?? entry.body
                        } else { entry.body }
                    try file.write(contentsOf: Array(buffer: events))
                    isWhole = entry.kind == .transaction || entry.part == .last
                }
                next = batch.last.next
            }
        }
        try file.close()
    }

    /// Converts the transactions to SQL with `mariadb-binlog`, and executes them in one session.
    private func apply(_ parts: [ReplayedTransaction]) throws {
        if parts.isEmpty { return }
        let files = FileManager.default
        try DurableFile.makeDirectory(directory)
        defer { try? files.removeItem(atPath: directory) }
        let (binlog, text) = (directory + "/binlog.000001", directory + "/statements.sql")
        try write(parts, to: binlog)
        try MariaDBExecutable.run(
            try MariaDBExecutable.require("mariadb-binlog"), ["--no-defaults", binlog], output: text)
        guard let input = FileHandle(forReadingAtPath: text) else {
            throw ServerControlError.commandFailed("cannot read \(text)")
        }
        try withSession { session in
            var parser = BinlogTextParser()
            while let piece = try input.read(upToCount: 1 << 20), !piece.isEmpty {
                parser.feed([UInt8](piece))
                while let step = parser.next() {
                    try run(step, session)
                    // After XA PREPARE, the session accepts no further statements.
                    if case .statement(let text) = step, text.starts(with: "XA PREPARE ".utf8) { return }
                }
            }
            if session.isInTransaction { try session.query("COMMIT") }
        }
    }

    private func run(_ step: BinlogTextParser.Step, _ session: SQLSession) throws(SQLError) {
        switch step {
        case .begin, .undone: break
        case .rows(let text, _):
            // Apply the rows of a `CREATE TABLE … SELECT` atomically. The rows of an XA branch are already in a
            // transaction.
            if !session.isInTransaction { try session.query("START TRANSACTION") }
            try session.query(unchecked: text)
        case .setting(let text), .use(_, let text): try session.query(unchecked: text)
        case .statement(let text):
            do throws(SQLError) { try session.query(unchecked: text) } catch {
                // Ignore a statement whose target object a later statement has dropped.
                guard Self.missing.contains(error.errno) else { throw error }
            }
        case .end:
            // `XA END` and `XA PREPARE` leave nothing to commit.
            try session.attempt("COMMIT", tolerating: MariaDBErrno.wrongXAState)
        }
    }

    /// Errors of statements about a schema, account, grant, role, table or routine that does not exist.
    private static let missing: Set<UInt32> = [1049, 1133, 1141, 1146, 1147, 1269, 1305, 1396, 1403, 1477, 1959, 1976]
}
