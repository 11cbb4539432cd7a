import Foundation
import MariaDBClient
import Synchronization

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

    package func write(_ statement: [UInt8]) throws {
        let fitsPacket = statement.count + Self.packetOverheadBytes <= packetBytesMax
        if !fitsPacket || statement.count > batchBytesMax, let (first, second) = InsertBuilder.halves(of: statement) {
            return try [first, second].forEach(write)
        }
        if !fitsPacket { try raisePacketLimit(for: statement) }
        let refusal: SQLError
        do throws(SQLError) { return try execute(statement) } catch { refusal = error }
        guard Self.exceedsWriteSet(refusal) else { throw refusal }
        if let (first, second) = InsertBuilder.halves(of: statement) {
            batchBytesMax = statement.count * 3 / 4
            return try [first, second].forEach(write)
        }
        guard let writeOversizedRow else { throw refusal }
        try writeOversizedRow(statement)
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
    private func execute(_ statement: [UInt8]) throws(SQLError) {
        let session = session.withLock { $0 }
        var attempt = 1
        while true {
            do throws(SQLError) {
                try session.query(unchecked: statement)
                return
            } catch {
                guard error.isTransactionConflict || error.errno == 1047, attempt < attemptsMax else { throw error }
                usleep(attempt < 5 ? 10_000 : 500_000)
                attempt += 1
            }
        }
    }
}
