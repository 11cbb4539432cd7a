import Dispatch
import MariaDBClient

/// A compound statement that runs on a server beside this process, and releases what the process holds there.
///
/// The statement outlives its client, so it acts even if this process is killed, frozen or cut off. It learns of that
/// from a second session, which this process pings, and which the server disconnects when the pings stop.
package final class GuardStatement: Sendable {
    /// How long a guard lets an application's statement wait. No write may wait 20 seconds for the agent.
    package static let waitSecondsMax: Int = 10
    /// How long a process may be frozen or cut off before it loses what it holds, if nobody waits for that.
    package static let silenceSecondsMax: Int = 30

    private let threadID: UInt
    private let login: SQLConfiguration
    private let running: OneShotThread<String>
    private let ended: DispatchSemaphore = DispatchSemaphore(value: 0)

    private static let pingInterval: DispatchTimeInterval = .seconds(1)
    private static let answerSecondsMax: Int = 30
    /// A guard must run while its Galera node is stalled, which is when it is needed.
    private static let withoutSyncWait: SQL = """
        BEGIN NOT ATOMIC \
        DECLARE CONTINUE HANDLER FOR 1193 BEGIN END; \
        EXECUTE IMMEDIATE 'SET SESSION wsrep_sync_wait = 0, wsrep_dirty_reads = ON'; \
        END
        """

    /// Returns when the statement has reached its first `SLEEP`.
    ///
    /// - Parameters:
    ///   - silenceSeconds: How long after the last ping the server disconnects the pinged session.
    ///   - didEnd: Called on another thread when the statement has ended, for any reason.
    ///   - statement: Gets the connection ID of the pinged session. It may select a text, which becomes ``outcome``.
    package init(
        at server: SQLConfiguration, silenceSeconds: Int = silenceSecondsMax,
        didEnd: @escaping @Sendable () -> Void = {},
        statement: (_ pinged: UInt) -> SQL
    ) throws(SQLError) {
        var login: SQLConfiguration = server
        login.initStatements = [
            """
            SET SESSION sql_mode = 0, max_statement_time = 0, sql_select_limit = 18446744073709551615, \
            sql_big_selects = 1, wait_timeout = \(silenceSeconds)
            """, Self.withoutSyncWait,
        ]
        login.readTimeout = nil
        let session: SQLSession = try SQLSession(login)
        login.readTimeout = .seconds(Self.answerSecondsMax)
        let pinged: SQLSession = try SQLSession(login)
        let text: SQL = statement(pinged.threadID)
        self.login = login
        threadID = session.threadID
        running = OneShotThread("guard") {
            defer {
                session.close()
                didEnd()
            }
            do throws(SQLError) { return try session.query(text).scalar ?? "" } catch {
                return "its guard has failed: \(error.message)"
            }
        }
        let isSleeping: SQL =
            "SELECT 1 FROM information_schema.PROCESSLIST WHERE ID = \(threadID) AND STATE = 'User sleep'"
        while try pinged.query(isSleeping).scalar == nil {
            guard running.isFinished(within: .milliseconds(2)), let reason = try? running.join() else { continue }
            throw SQLError(kind: .client, message: reason.isEmpty ? "its guard has ended early" : reason)
        }
        OneShotThread("guard") { [ended, running] in
            var isConnected: Bool = true
            while ended.wait(timeout: .now() + Self.pingInterval) == .timedOut {
                if isConnected { isConnected = (try? pinged.ping()) != nil }
            }
            pinged.close()
            // If the server does not answer, the statement ends without being waited for.
            if !running.isFinished(within: .seconds(Self.answerSecondsMax)) { session.interrupt() }
        }
    }

    deinit { end() }

    /// What the statement has selected, or why it has failed; nil if it has selected no text, or still runs after `limit`.
    package func outcome(within limit: DispatchTimeInterval = .seconds(0)) -> String? {
        guard running.isFinished(within: limit), let text = try? running.join(), !text.isEmpty else { return nil }
        return text
    }

    /// Closes the pinged session, as if this process had ended. Returns at once.
    package func end() { ended.signal() }

    /// Calls ``end()``, and blocks until the statement has ended, or the server has failed to answer.
    package func endAndWait() {
        end()
        _ = running.isFinished(within: .seconds(Self.answerSecondsMax))
    }

    /// Ends the statement without letting it act. Blocks.
    package func kill() throws(SQLError) {
        defer { end() }
        if running.isFinished() { return }
        let session: SQLSession = try SQLSession(login)
        defer { session.close() }
        try session.query("KILL QUERY \(threadID)")
    }

    /// A part of a compound statement that disconnects a session, unless it has ended already.
    package static func disconnecting(_ id: SQL) -> SQL {
        "BEGIN DECLARE CONTINUE HANDLER FOR 1094 BEGIN END; KILL CONNECTION \(id); END;"
    }
}
