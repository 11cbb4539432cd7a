import ClusterCore
import Logging
import MariaDBClient
import Platform
import Synchronization

/// Gets the agent's sessions into a node whose connections are all taken by applications.
///
/// MariaDB admits one administrator beyond `max_connections`. So a session that is already open raises the limit to
/// the number of connected clients for a moment: that frees the administrator's slot again, and no other.
final class ConnectionReserve: Sendable {
    private struct State {
        var runners: [SQLRunner] = []
        var openedAt: ClusterCore.Instant?
        var warnedAt: ClusterCore.Instant?
    }

    private let state: Mutex<State> = Mutex(State())
    private let node: String
    private let clock: any NodeClock
    private let logger: Logger

    /// Two statements must not overlap, or the second would restore the limit that the first has raised.
    private static let pause: Duration = .milliseconds(250)
    private static let warningInterval: Duration = .seconds(60)

    init(at node: String, clock: any NodeClock, logger: Logger) {
        (self.node, self.clock, self.logger) = (node, clock, logger)
    }

    var handler: FullServerHandler { FullServerHandler { [weak self] in self?.makeRoom() } }

    /// Sets the sessions that may be borrowed, the least urgent first.
    func use(_ runners: [SQLRunner]) { state.withLock { $0.runners = runners } }

    private func makeRoom() {
        let now: ClusterCore.Instant = clock.now
        state.withLock { state in
            guard state.openedAt.map({ now - $0 >= Self.pause }) ?? true,
                state.runners.contains(where: { $0.startIfIdle(Self.statement) })
            else { return }
            state.openedAt = now
            guard state.warnedAt.map({ now - $0 >= Self.warningInterval }) ?? true else { return }
            state.warnedAt = now
            logger.warning(
                """
                \(node) has reached max_connections, so the agent raises that limit for 0.1 s to open its own \
                sessions. Applications are being refused: raise max_connections, or shrink their pools
                """)
        }
    }

    /// Restores the limit even if the agent ends meanwhile, but not over a value that an administrator has just set.
    ///
    /// If `tmpdir` is full, only the status counter is left, which also counts the clients that are logging in.
    private static let statement: SQL = """
        BEGIN NOT ATOMIC
          DECLARE configured, raised INT DEFAULT @@GLOBAL.max_connections;
          DECLARE steps, clients INT DEFAULT 0;
          DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
          WHILE steps < 8 AND @@GLOBAL.max_connections = raised DO
            BEGIN
              DECLARE EXIT HANDLER FOR SQLEXCEPTION SET clients = (SELECT VARIABLE_VALUE
                FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME = 'THREADS_CONNECTED');
              SET clients = (SELECT COUNT(*) FROM information_schema.PROCESSLIST
                WHERE USER NOT IN ('system user', 'event_scheduler', 'unauthenticated user'));
            END;
            SET raised = LEAST(configured + 16, GREATEST(configured, IFNULL(clients, 0)));
            SET GLOBAL max_connections = raised;
            SET steps = steps + 1;
            DO SLEEP(0.01);
          END WHILE;
          IF @@GLOBAL.max_connections = raised THEN SET GLOBAL max_connections = configured; END IF;
        END
        """
}
