import Foundation
import MariaDBClient
import Synchronization

/// Executes INSERT statements in several sessions at once, in any order.
package final class ParallelRowWriter: @unchecked Sendable {
    private let sessions: [BulkInsertSession]
    private let condition = NSCondition()
    // Guarded by `condition`:
    private var queue: [[UInt8]] = []
    private var busy = 0
    private var failure: (any Error)?
    private var isOver = false
    private var rows: UInt64 = 0

    private static let count = 4
    private static let queuedMax = 8

    package init(_ login: SQLConfiguration, writeOversizedRow: BulkInsertSession.OversizedRowWriter? = nil)
        throws(SQLError)
    {
        sessions = try (0..<Self.count).map { _ throws(SQLError) in
            try BulkInsertSession(login, writeOversizedRow: writeOversizedRow)
        }
        for session in sessions { OneShotThread("rows") { [self] in work(session) } }
    }

    /// Queues an INSERT. Blocks while the queue is full.
    package func write(_ statement: [UInt8]) throws {
        condition.lock()
        defer { condition.unlock() }
        while queue.count >= Self.queuedMax, failure == nil, !isOver { condition.wait() }
        try check()
        queue.append(statement)
        condition.broadcast()
    }

    /// Waits for all queued statements, and returns the total number of rows written.
    @discardableResult
    package func finish() throws -> UInt64 {
        condition.lock()
        defer { condition.unlock() }
        while !queue.isEmpty || busy > 0, failure == nil, !isOver { condition.wait() }
        try check()
        return rows
    }

    /// Aborts all writes. May be called from any thread.
    package func close() {
        condition.withLock { isOver = true }
        condition.broadcast()
        for session in sessions { session.interrupt() }
    }

    private func check() throws {
        if let failure { throw failure }
        if isOver { throw CancellationError() }
    }

    private func work(_ session: BulkInsertSession) {
        while let statement = next() {
            let written = Result { try session.write(statement) }
            condition.withLock {
                busy -= 1
                do { rows += try written.get() } catch { failure = failure ?? error }
            }
            condition.broadcast()
        }
        session.close()
    }

    private func next() -> [UInt8]? {
        condition.lock()
        defer { condition.unlock() }
        while queue.isEmpty, !isOver, failure == nil { condition.wait() }
        guard !isOver, failure == nil else { return nil }
        busy += 1
        condition.broadcast()
        return queue.removeFirst()
    }
}

/// A session that executes the INSERT statements of ``TableRowDumper``, and splits those that exceed a limit of the server.
///
/// It has one user at a time. Only ``interrupt()`` may be called from any thread.
package final class BulkInsertSession: @unchecked Sendable {
    /// The fallback for writing a single row that exceeds Galera's write set limit.
    package typealias OversizedRowWriter = @Sendable (_ statement: [UInt8]) throws -> Void

    private let login: SQLConfiguration
    private let session: Mutex<SQLSession>
    private let writeOversizedRow: OversizedRowWriter?
    /// The session's `max_allowed_packet`.
    private var packetBytesMax: Int
    /// Lowered when Galera refuses a write set, so that later statements are split without a failed attempt.
    private var batchBytesMax = Int.max
    private let attemptsMax: Int

    private static let packetOverheadBytes = 16

    /// Connects, and applies the session settings that ``TableRowDumper`` needs after the login's own initial statements.
    package init(_ login: SQLConfiguration, attemptsMax: Int = 60, writeOversizedRow: OversizedRowWriter? = nil)
        throws(SQLError)
    {
        self.attemptsMax = attemptsMax
        var login = login
        login.initStatements += Self.settings
        let session = try SQLSession(login)
        let limit = try session.query("SELECT @@session.max_allowed_packet").scalar
        self.login = login
        self.writeOversizedRow = writeOversizedRow
        self.session = Mutex(session)
        packetBytesMax = limit.flatMap { Int($0) } ?? .max
    }

    /// The source may hold rows that were written under another `sql_mode`, or with checks disabled.
    private static let settings: [SQL] = [
        "SET NAMES binary", DataCopySessionSettings.statement,
        """
        SET SESSION sql_mode = 'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES', foreign_key_checks = 0, \
        check_constraint_checks = 0 /*M!101100 , system_versioning_insert_history = 1 */
        """,
    ]

    /// - Returns: the number of rows written.
    @discardableResult
    package func write(_ statement: [UInt8]) throws -> UInt64 {
        let fitsPacket = statement.count + Self.packetOverheadBytes <= packetBytesMax
        if !fitsPacket || statement.count > batchBytesMax, let (first, second) = InsertBuilder.halves(of: statement) {
            return try write(first) + write(second)
        }
        if !fitsPacket { try raisePacketLimit(for: statement) }
        let refusal: SQLError
        do throws(SQLError) { return try execute(statement) } catch { refusal = error }
        guard Self.exceedsWriteSet(refusal) else { throw refusal }
        if let (first, second) = InsertBuilder.halves(of: statement) {
            batchBytesMax = statement.count * 3 / 4
            return try write(first) + write(second)
        }
        guard let writeOversizedRow else { throw refusal }
        try writeOversizedRow(statement)
        return 1
    }

    package func interrupt() { session.withLock { $0.interrupt() } }

    package func close() { session.withLock { $0 }.close() }

    private func raisePacketLimit(for statement: [UInt8]) throws(SQLError) {
        guard statement.count + Self.packetOverheadBytes <= MaxAllowedPacketConnector.packetBytesMax else {
            let head = String(decoding: statement.prefix(300).prefix { $0 != UInt8(ascii: "(") }, as: UTF8.self)
            throw SQLError(kind: .client, message: "a row exceeds MariaDB's limit of 1 GiB for a statement: \(head)")
        }
        let larger = try MaxAllowedPacketConnector.open(login)
        close()
        session.withLock { $0 = larger }
        packetBytesMax = MaxAllowedPacketConnector.packetBytesMax
    }

    /// `wsrep_max_ws_size` and `wsrep_max_ws_rows` have no error numbers of their own.
    private static func exceedsWriteSet(_ error: SQLError) -> Bool {
        error.kind == .server && (error.message.contains("writeset size") || error.message.contains("wsrep_max_ws_"))
    }

    /// Executes a statement, retrying after lock conflicts and while Galera refuses queries during a membership change.
    private func execute(_ statement: [UInt8]) throws(SQLError) -> UInt64 {
        let session = session.withLock { $0 }
        var attempt = 1
        while true {
            do throws(SQLError) { return try session.query(unchecked: statement).affectedRows } catch {
                guard error.isTransactionConflict || error.errno == 1047, attempt < attemptsMax else { throw error }
                usleep(attempt < 5 ? 10_000 : 500_000)
                attempt += 1
            }
        }
    }
}
