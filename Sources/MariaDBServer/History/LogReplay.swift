import ClusterCore
import Foundation
import MariaDBClient
import MariaDBWire
import NIOCore
import Platform
import ReplicatedLog

/// Runs transactions of the log once more on a server that may lack them. They leave no trace in its binary log, which names them already.
struct LogReplay: Sendable {
    let server: SQLConfiguration
    let log: Log
    /// Where the transactions begin.
    let places: [GTID: LSN]
    /// For files that are removed in the end.
    let directory: String

    private static let groupMax = 1_000

    /// What to run of a transaction.
    private struct Part {
        var gtid: GTID
        /// Only its rows of these tables; nil for everything.
        var tables: Set<TableName>?
    }

    /// Runs each repair by itself, and continues after one that the server refuses. Blocks.
    ///
    /// - Returns: the refusals.
    func runWhatIsPossible(_ repairs: [LostChanges.Repair]) throws -> [SQLError] {
        try repairs.compactMap { repair in
            do { try run([repair]) } catch let error as SQLError where error.kind == .server { return error }
            return nil
        }
    }

    /// Blocks.
    func run(_ repairs: [LostChanges.Repair]) throws {
        var group: [Part] = []
        for repair in repairs {
            switch repair {
            case .apply(let gtid): group.append(Part(gtid: gtid))
            case .moveSequences(let gtid, let sequences): group.append(Part(gtid: gtid, tables: sequences))
            case .prepare(let gtid):
                try apply(group)
                // The branch stays when its session ends, and that session can do nothing else.
                try apply([Part(gtid: gtid)])
                group = []
            case .end(let branch, let commits):
                try apply(group)
                try withSession { session in try session.query("XA \(commits ? "COMMIT" : "ROLLBACK") \(branch)") }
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
    private func write(_ parts: [Part], to path: String) throws {
        try DurableFile.write("", to: path)
        guard let file = FileHandle(forWritingAtPath: path)
        else { throw ControlError.commandFailed("cannot write \(path)") }
        try file.write(contentsOf: Array(buffer: BinlogFile.bytes(of: [])))
        for part in parts {
            let gtid = part.gtid
            guard var next = places[gtid] else { throw ControlError.wrongState("the log has no \(gtid)") }
            var isWhole = false
            while !isWhole {
                guard let batch = try log.read(from: next, bytesMax: 1).first else {
                    throw ControlError.wrongState("the log ends within \(gtid)")
                }
                for entry in try batch.entries() where entry.gtid == gtid {
                    let events =
                        if let tables = part.tables {
                            RowsOfTables.of(tables, in: entry.body)?.events ?? ByteBuffer()
                        } else if entry.kind == .transaction {
                            IdempotentDefinitions.adapted(entry.body) ?? entry.body
                        } else { entry.body }
                    try file.write(contentsOf: Array(buffer: events))
                    isWhole = entry.kind == .transaction || entry.part == .last
                }
                next = batch.last.next
            }
        }
        try file.close()
    }

    /// MariaDB's own tool knows how to write events as statements.
    private func apply(_ parts: [Part]) throws {
        if parts.isEmpty { return }
        let files = FileManager.default
        try DurableFile.makeDirectory(directory)
        defer { try? files.removeItem(atPath: directory) }
        let (binlog, text) = (directory + "/binlog.000001", directory + "/statements.sql")
        try write(parts, to: binlog)
        try ServerProgram.run(try ServerProgram.require("mariadb-binlog"), ["--no-defaults", binlog], output: text)
        guard let input = FileHandle(forReadingAtPath: text) else {
            throw ControlError.commandFailed("cannot read \(text)")
        }
        try withSession { session in
            var parser = SourceLogParser()
            while let piece = try input.read(upToCount: 1 << 20), !piece.isEmpty {
                parser.feed([UInt8](piece))
                while let step = parser.next() {
                    try run(step, session)
                    // The session can do nothing else any more.
                    if case .statement(let text) = step, text.starts(with: "XA PREPARE ".utf8) { return }
                }
            }
            if session.isInTransaction { try session.query("COMMIT") }
        }
    }

    private func run(_ step: SourceLogParser.Step, _ session: SQLSession) throws(SQLError) {
        switch step {
        case .begin, .undone: break
        case .rows(let text, _):
            // Of `CREATE TABLE … SELECT`: all of them or none. Those of an XA transaction are in one already.
            if !session.isInTransaction { try session.query("START TRANSACTION") }
            try session.query(bytes: text)
        case .setting(let text), .use(_, let text): try session.query(bytes: text)
        case .statement(let text):
            do throws(SQLError) { try session.query(bytes: text) } catch {
                // It changed something that a later statement removed.
                guard Self.missing.contains(error.errno) else { throw error }
            }
        case .end:
            // `XA END` and `XA PREPARE` leave nothing to commit.
            try session.attempt("COMMIT", tolerating: ServerErrno.wrongXAState)
        }
    }

    /// Errors of statements about a schema, account, grant, role, table or routine that does not exist.
    private static let missing: Set<UInt32> = [1049, 1133, 1141, 1146, 1147, 1269, 1305, 1396, 1403, 1477, 1959, 1976]
}
