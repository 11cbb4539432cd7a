import ClusterCore
import MariaDBClient
import Platform
import Synchronization

/// Session settings for copying and comparing, which must not depend on a server's global settings.
package enum DataCopySessionSettings {
    /// No limits on statements or idle time, UTC, and the plain SQL dialect. (Under `EMPTY_STRING_IS_NULL`, `sql_mode = ''`
    /// is an error.) A session that keeps a transaction open needs a ``SnapshotGuard``, or an idle timeout of its own.
    package static let statement: SQL = """
        SET SESSION sql_mode = 0, time_zone = '+00:00', sql_quote_show_create = 1, \
        sql_select_limit = 18446744073709551615, sql_big_selects = 1, sql_safe_updates = 0, max_statement_time = 0, \
        wait_timeout = 2000000, idle_transaction_timeout = 0, idle_readonly_transaction_timeout = 0
        """

    /// The settings for creating another server's tables, in a copy, a restore or an import. That server may hold
    /// definitions that this one's `sql_mode` or `innodb_strict_mode` rejects.
    package static let definitions: SQL = """
        SET NAMES utf8mb4, SESSION sql_mode = 'NO_ENGINE_SUBSTITUTION,ALLOW_INVALID_DATES', time_zone = '+00:00', \
        foreign_key_checks = 0, innodb_strict_mode = 0, lock_wait_timeout = 60 \
        /*M!101000 , explicit_defaults_for_timestamp = 1 */
        """
}

extension SQLSession {
    /// Opens a session, applies `settings`, and starts a transaction with a consistent snapshot.
    package static func snapshot(_ login: SQLConfiguration, settings: [SQL]) throws(SQLError) -> SQLSession {
        var login = login
        login.initStatements += settings
        login.initStatements += [
            "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ", "START TRANSACTION WITH CONSISTENT SNAPSHOT",
        ]
        return try SQLSession(login)
    }

    /// Runs `body` between two statements. `cleanup` also runs if `body` throws, unless the connection is lost.
    package func between(_ setup: SQL, and cleanup: SQL, _ body: () throws(SQLError) -> Void) throws(SQLError) {
        try query(setup)
        do throws(SQLError) { try body() } catch {
            if !isLost { try query(cleanup) }
            throw error
        }
        try query(cleanup)
    }
}

/// One or more sessions that see all rows as of one transaction, until they are closed, or their ``SnapshotGuard`` ends
/// them.
package final class ConsistentReadSession: Sendable {
    package let position: GTIDPosition
    private let runners: [SQLRunner]
    /// The runners without a call, and the calls that wait for one.
    private let pool: Mutex<(idle: [SQLRunner], waiting: [CheckedContinuation<SQLRunner, Never>])>
    private let login: SQLConfiguration
    private let snapshotGuard: SnapshotGuard

    package var sessionCount: Int { runners.count }

    /// - Parameter sessions: How many reads may run at once. A server that is busy, or short of connections, gets fewer.
    package init(_ login: SQLConfiguration, sessions: Int = 1) async throws(SQLError) {
        var login = login
        login.initStatements += [
            DataCopySessionSettings.statement,
            "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
        ]
        let all: [SQLRunner] = (0..<sessions).map { _ in
            SQLRunner(login, deadline: .seconds(60), name: "snapshot", keepsTransactions: true)
        }
        var used: [Int] = []
        defer { for index in all.indices where !used.contains(index) { all[index].close() } }
        var opened: [SQLSession] = [try await all[0].run { $0 }]
        while opened.count < sessions, let session = try? await all[opened.count].run({ $0 }) { opened.append(session) }
        // The other runners are idle, so the first one's thread may use their sessions.
        (used, position, snapshotGuard) = try await all[0].run { [opened] _ throws(SQLError) in try Self.begin(opened) }
        runners = used.map { all[$0] }
        pool = Mutex((runners, []))
        self.login = login
    }

    private static func begin(_ sessions: [SQLSession]) throws(SQLError) -> ([Int], GTIDPosition, SnapshotGuard) {
        let used: [Int] = try SharedSnapshot.begin(in: sessions)
        let snapshotGuard: SnapshotGuard = try SnapshotGuard(used.map { sessions[$0] })
        for index in used { try sessions[index].query("SET @wolfscale_snapshot = 1") }
        guard let position = try position(of: sessions[used[0]], mayRaisePacketLimit: true) else {
            throw SQLError(
                kind: .client,
                message: "the server does not report its binlog position; check that log_bin is on there")
        }
        return (used, position, snapshotGuard)
    }

    package func close() {
        for runner in runners { runner.close() }
        snapshotGuard.end()
    }

    /// Runs queries in the snapshot, in the next session that is idle. Throws if its transaction has ended, which a
    /// DDL statement can cause.
    package func read<Value: Sendable>(
        _ body: @escaping @Sendable (SQLSession) throws(SQLError) -> Value
    ) async throws(SQLError) -> Value {
        let runner: SQLRunner = await withCheckedContinuation { call in
            pool.withLock { pool in
                if let idle = pool.idle.popLast() { call.resume(returning: idle) } else { pool.waiting.append(call) }
            }
        }
        defer {
            pool.withLock { pool in
                if pool.waiting.isEmpty {
                    pool.idle.append(runner)
                } else {
                    pool.waiting.removeFirst().resume(returning: runner)
                }
            }
        }
        return try await read(on: runner, body)
    }

    private func read<Value: Sendable>(
        on runner: SQLRunner, _ body: @escaping @Sendable (SQLSession) throws(SQLError) -> Value
    ) async throws(SQLError) -> Value {
        try await runner.run { [snapshotGuard] session throws(SQLError) in
            let value: Value
            do throws(SQLError) { value = try body(session) } catch { throw snapshotGuard.explaining(error) }
            // The runner opens a lost session again, and a transaction can be aborted between two statements.
            guard try session.query("SELECT @wolfscale_snapshot = 1 AND @@in_transaction = 1").scalar == "1" else {
                throw snapshotGuard.explaining(
                    SQLError(kind: .lost, message: "the snapshot has ended before all tables were read"))
            }
            return value
        }
    }

    /// Runs a checksum query of ``TableChecksumQueries`` in the snapshot.
    package func checksums(_ query: SQL) async throws(SQLError) -> [ChecksumResult] {
        try await read { session throws(SQLError) in try session.query(query).rows.map(ChecksumResult.init) }
    }

    /// Computes the checksum of a whole table in the snapshot, as a ``YieldingScan``.
    package func wholeChecksum(of table: TableChecksumQueries, clock: any NodeClock) async throws -> [ChecksumResult] {
        let rows: [[String?]] = try await YieldingScan.run(
            table.wholeChecksum, on: runners[0], login: login, clock: clock
        )
        .rows
        return try await read(on: runners[0]) { _ in rows.map { ChecksumResult([""] + $0) } }
    }

    /// The GTID position of a session's consistent snapshot.
    ///
    /// - Parameter mayRaisePacketLimit: Whether a ``MaxAllowedPacketConnector`` may be used. `BINLOG_GTID_POS` returns NULL if the file holds
    ///   an event above the session's `max_allowed_packet`.
    package static func position(of session: SQLSession, mayRaisePacketLimit: Bool = false) throws(SQLError)
        -> GTIDPosition?
    {
        var values: [String: String] = [:]
        for row in try SharedSnapshot.binlogStatus(of: session) {
            if let name = row[0]?.lowercased() { values[name] = row[1] }
        }
        guard let file = values["binlog_snapshot_file"],
            let offset = values["binlog_snapshot_position"].flatMap({ UInt64($0) }), !file.isEmpty
        else { return nil }
        let query: SQL = "SELECT BINLOG_GTID_POS(\(value: file), \(offset))"
        if let text = try session.query(query).scalar { return GTIDPosition(text) }
        guard mayRaisePacketLimit else { return nil }
        var login = session.configuration
        login.initStatements = [DataCopySessionSettings.statement]
        let larger = try MaxAllowedPacketConnector.open(login)
        defer { larger.close() }
        return try larger.query(query).scalar.flatMap { GTIDPosition($0) }
    }
}
