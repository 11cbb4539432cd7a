import ClusterCore
import MariaDBClient
import Probes

/// Resets a replica's binary log to a known position.
extension DatabaseControl {
    /// Tells a server that has lost its history where it stands.
    func setPosition(_ position: GTIDPosition) async throws {
        try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
            try session.query("STOP SLAVE")
            try Self.setPosition(position, session)
        }
    }

    private static func setPosition(_ position: GTIDPosition, _ session: SQLSession) throws(SQLError) {
        try session.query("RESET MASTER")
        try session.query("SET GLOBAL gtid_slave_pos = '\(position)'")
        try session.query("SET GLOBAL gtid_binlog_state = '\(position)'")
    }

    /// Stops the replica channel, and says what the binary log holds then.
    func stopApplying() async throws -> GTIDState {
        try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
            try session.query("STOP SLAVE")
            return try DatabaseProbe.observe(session).binlogState
        }
    }

    /// Resets a stopped replica's binary log to the position that it has applied.
    /// - Parameter held: what it has at least. `gtid_slave_pos` lacks what it wrote as a primary until it follows again.
    /// - Returns: that position; nil, with nothing changed, if somebody has written since ``stopApplying()``.
    func forgetOwnTransactions(holding held: GTIDPosition, ifStill known: GTIDState) async throws -> GTIDPosition? {
        try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
            let seen = try DatabaseProbe.observe(session)
            guard seen.binlogState == known else { return nil }
            var position = held
            position.advance(to: seen.slavePosition)
            do throws(SQLError) { try Self.setPosition(position, session) } catch {
                // The next inspection finds what was logged right after RESET MASTER.
                guard Self.binlogIsNotEmpty.contains(error.errno) else { throw error }
            }
            return position
        }
    }

    /// ER_MASTER_GTID_POS_CONFLICTS_WITH_BINLOG, ER_MASTER_GTID_POS_MISSING_DOMAIN and ER_BINLOG_MUST_BE_EMPTY.
    private static let binlogIsNotEmpty: Set<UInt32> = [1947, 1948, 1956]
}
