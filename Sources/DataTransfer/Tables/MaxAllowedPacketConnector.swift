import Foundation
import MariaDBClient

/// Opens sessions with the largest `max_allowed_packet` that MariaDB supports.
///
/// A session takes its limit from the global variable when it connects, so that variable is raised for the duration of one login.
/// A single compound statement on the server both raises and restores it. The statement outlives its client, so the setting is
/// restored even if this process is killed or loses its connection.
package enum MaxAllowedPacketConnector {
    package static let packetBytesMax = 1 << 30

    /// Serialises logins. Otherwise one call could save, and later restore, the limit that another has raised.
    private static let lock = NSLock()

    package static func open(_ login: SQLConfiguration) throws(SQLError) -> SQLSession {
        lock.lock()
        defer { lock.unlock() }
        var control = login
        // The timeout ends the session of a process that is frozen or cut off.
        control.initStatements = ["SET SESSION sql_mode = 0, max_statement_time = 0, wait_timeout = 30"]
        let holder = try SQLSession(control)
        defer { holder.close() }
        if try isRaised(holder) { return try SQLSession(login) }

        let statement = raise(
            whileConnected: try holder.query("SELECT CONNECTION_ID()").scalar.flatMap { UInt64($0) } ?? 0)
        let raiser = try SQLSession(control)
        let raising = OneShotThread<String>("packet-limit") {
            defer { raiser.close() }
            do throws(SQLError) { try raiser.query(statement) } catch { return error.message }
            return "the statement ended early"
        }
        defer {
            holder.close()
            // If the server does not answer, it restores the setting without being waited for.
            if !raising.isFinished(within: .seconds(30)) { raiser.interrupt() }
        }
        while try !isRaised(holder) {
            guard raising.isFinished(within: .milliseconds(2)), let reason = try? raising.join() else { continue }
            throw SQLError(kind: .client, message: "cannot raise max_allowed_packet: \(reason)")
        }
        return try SQLSession(login)
    }

    private static func isRaised(_ session: SQLSession) throws(SQLError) -> Bool {
        try session.query("SELECT @@global.max_allowed_packet >= \(packetBytesMax)").scalar == "1"
    }

    private static func raise(whileConnected id: UInt64) -> SQL {
        """
        BEGIN NOT ATOMIC \
        DECLARE saved BIGINT UNSIGNED DEFAULT @@global.max_allowed_packet; \
        DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN SET GLOBAL max_allowed_packet = saved; RESIGNAL; END; \
        SET GLOBAL max_allowed_packet = \(packetBytesMax); \
        WHILE EXISTS (SELECT 1 FROM information_schema.PROCESSLIST WHERE ID = \(id)) DO DO SLEEP(0.005); END WHILE; \
        SET GLOBAL max_allowed_packet = saved; \
        END
        """
    }
}
