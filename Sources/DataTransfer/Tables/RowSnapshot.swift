import ClusterCore
import MariaDBClient

/// A session that sees all rows as of one transaction, until it is closed.
package final class RowSnapshot: Sendable {
    /// The GTID position of the snapshot.
    package let position: GTIDPosition
    private let runner: SQLRunner

    package init(_ login: SQLConfiguration) async throws(SQLError) {
        var login = login
        login.initStatements += [
            SessionDefaults.statement,
            "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
        ]
        let runner = SQLRunner(login, deadline: .seconds(60), name: "snapshot", keepsTransactions: true)
        do throws(SQLError) {
            position = try await runner.run { session throws(SQLError) in
                try session.query("START TRANSACTION WITH CONSISTENT SNAPSHOT")
                try session.query("SET @wolfscale_snapshot = 1")
                guard let position = try Self.position(of: session, mayRaisePacketLimit: true) else {
                    throw SQLError(kind: .client, message: "the server does not say where its binary log stands")
                }
                return position
            }
        } catch {
            runner.close()
            throw error
        }
        self.runner = runner
    }

    package func close() { runner.close() }

    /// Runs queries in the snapshot. Throws if its transaction has ended, which a DDL statement can cause.
    package func read<Value: Sendable>(
        _ body: @escaping @Sendable (SQLSession) throws(SQLError) -> Value
    ) async throws(SQLError) -> Value {
        try await runner.run { session throws(SQLError) in
            let value = try body(session)
            // The runner opens a lost session again, and a transaction can be aborted between two statements.
            guard try session.query("SELECT @wolfscale_snapshot = 1 AND @@in_transaction = 1").scalar == "1" else {
                throw SQLError(kind: .lost, message: "the snapshot has ended")
            }
            return value
        }
    }

    /// Where in the binary log a session stands that has begun a transaction with a consistent snapshot.
    ///
    /// - Parameter mayRaisePacketLimit: Whether a ``LargePacketSession`` may be used. `BINLOG_GTID_POS` returns NULL if the file holds
    ///   an event above the session's `max_allowed_packet`.
    package static func position(of session: SQLSession, mayRaisePacketLimit: Bool = false) throws(SQLError)
        -> GTIDPosition?
    {
        var values: [String: String] = [:]
        for row in try session.query("SHOW STATUS LIKE 'binlog_snapshot_%'").rows {
            if let name = row[0]?.lowercased() { values[name] = row[1] }
        }
        guard let file = values["binlog_snapshot_file"], let offset = values["binlog_snapshot_position"], !file.isEmpty
        else { return nil }
        let query = "SELECT BINLOG_GTID_POS('\(file)', \(offset))"
        if let text = try session.query(query).scalar { return GTIDPosition(text) }
        guard mayRaisePacketLimit else { return nil }
        var login = session.configuration
        login.initStatements = [SessionDefaults.statement]
        let larger = try LargePacketSession.open(login)
        defer { larger.close() }
        return try larger.query(query).scalar.flatMap { GTIDPosition($0) }
    }
}
