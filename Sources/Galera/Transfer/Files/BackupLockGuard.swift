import DataTransfer
import Dispatch
import MariaDBClient

/// Lets a donor end the backup lock of a physical copy without the agent.
///
/// In its last phase, `mariadb-backup` blocks the donor's commits until the agent has taken the rest of the stream. The
/// guard disconnects it, which fails the copy, once a client has waited too long, or that phase is long and the agent
/// is silent.
struct BackupLockGuard: Sendable {
    private let statement: GuardStatement

    /// A request reaches its donor within this time, or never. `garbd` continues while the agent is frozen.
    private static let requestSecondsMax: Int = 60
    /// Shorter than ``GuardStatement/waitSecondsMax``, because the donor refuses DDL while it is locked.
    private static let silenceSeconds: Int = 8

    private static let clientHasWaited: String = """
        a client had waited \(GuardStatement.waitSecondsMax) s for a lock or a commit. If this repeats, convert large \
        tables to InnoDB, because all others are copied under a lock
        """

    /// The server does not show who holds the backup lock. These sessions may be `mariadb-backup`'s: they are local,
    /// have connected since the request, use no schema, and have an account that may take the lock.
    private static let backupSessions: SQL = """
        SELECT ID FROM information_schema.PROCESSLIST AS p
        WHERE ID > CONNECTION_ID() AND DB IS NULL
          AND (COMMAND = 'Sleep' OR INFO LIKE 'BACKUP %')
          AND (HOST = 'localhost'
            OR HOST RLIKE '^(localhost|127[.]0[.]0[.]1):' AND USER <> SUBSTRING_INDEX(USER(), '@', 1))
          AND EXISTS (SELECT 1 FROM mysql.user AS u
            WHERE BINARY u.User = BINARY p.USER AND (Reload_priv = 'Y' OR default_role <> ''))
        """

    /// A paused Galera node shows a waiting write as being in its commit.
    private static let isClientWaiting: SQL = """
        EXISTS (SELECT 1 \(ClientSessions.all) AND TIME >= \(GuardStatement.waitSecondsMax)
          AND STATE IN ('Commit', 'Waiting for backup lock', 'Waiting for table metadata lock')
          AND INFO NOT LIKE 'BACKUP %')
        """

    /// Call this before the request. Blocks.
    init(at donor: SQLConfiguration) throws(SQLError) {
        let seconds: Int = GuardStatement.waitSecondsMax
        let stages: SQL = Self.status("COM_BACKUP")
        // The first BACKUP STAGE statement blocks no commit, and the later ones do.
        statement = try GuardStatement(at: donor, silenceSeconds: Self.silenceSeconds) { pinged in
            """
            BEGIN NOT ATOMIC /* wolfscale backup lock guard */
              DECLARE stages BIGINT DEFAULT \(stages);
              DECLARE polls BIGINT DEFAULT 0;
              DECLARE locked_at DOUBLE;
              DECLARE is_donor, was_donor, has_agent BOOL DEFAULT FALSE;
              DECLARE reason TEXT;
              SET SESSION time_zone = '+00:00';
              REPEAT
                DO SLEEP(0.25);
                SET polls = polls + 1, is_donor = \(Self.status("WSREP_LOCAL_STATE")) = 2,
                  was_donor = was_donor OR is_donor,
                  has_agent = EXISTS (SELECT 1 FROM information_schema.PROCESSLIST WHERE ID = \(pinged));
                IF locked_at IS NULL AND is_donor AND \(stages) >= stages + 2 THEN
                  SET locked_at = UNIX_TIMESTAMP(SYSDATE(6));
                END IF;
                IF is_donor AND (\(Self.isClientWaiting)
                    OR NOT has_agent AND UNIX_TIMESTAMP(SYSDATE(6)) - locked_at >= \(seconds)) THEN
                  FOR backup_session IN (\(Self.backupSessions)) DO
                    \(GuardStatement.disconnecting("backup_session.ID"))
                    SET reason = IF(has_agent, \(literal: Self.clientHasWaited),
                      'the agent was frozen or cut off while it held its backup lock');
                  END FOR;
                END IF;
              UNTIL reason IS NOT NULL
                OR NOT is_donor AND (was_donor OR NOT has_agent AND polls > \(Self.requestSecondsMax * 4))
              END REPEAT;
              SELECT reason;
            END
            """
        }
    }

    /// Why the guard has ended the copy, or has failed; nil if it has done neither.
    var outcome: String? { statement.outcome() }

    /// Call this when the donor can no longer send, so that the guard never meets a joining node's state transfer.
    func end() {
        // If this fails, the guard ends with the donor's state.
        try? statement.kill()
    }

    private static func status(_ name: String) -> SQL {
        "(SELECT VARIABLE_VALUE FROM information_schema.GLOBAL_STATUS WHERE VARIABLE_NAME = \(literal: name))"
    }
}
