import MariaDBClient

/// The statement that keeps a fenced node read-only without its agent, by undoing each `SET GLOBAL read_only = OFF`.
/// It outlives its connection, and runs until it is killed or the server stops. (Decision 62)
enum FenceGuardStatements {
    /// The variable of ``loop``, which the enclosing compound statement must declare.
    static let declaration: SQL = "DECLARE restores INT DEFAULT 0;"

    /// Lets ``loop`` wait for running writes. It must precede the loop.
    static let preparation: SQL = "SET SESSION lock_wait_timeout = 60;"

    /// The process list shows only the text of the innermost statement. So its digit tells the agent of restores: 0
    /// before the first, and then 1 and 2 in turn.
    static let loop: SQL = """
        LOOP
          CASE restores
            WHEN 0 THEN DO 'wolfscale fence 0', SLEEP(0.05);
            WHEN 1 THEN DO 'wolfscale fence 1', SLEEP(0.05);
            ELSE DO 'wolfscale fence 2', SLEEP(0.05);
          END CASE;
          IF NOT \(SQLSession.isReadOnly) THEN
            SET GLOBAL read_only = ON;
            SET restores = restores % 2 + 1;
          END IF;
        END LOOP;
        """

    /// Ends all guards, also those that a replaced agent has started under another account, and turns `read_only` off.
    ///
    /// The second pass finds a guard that has started during the first. One that starts later sees a writable node.
    static let release: SQL = """
        FOR pass IN 1..2 DO
          \(kill(where: "\(isSleeping) OR \(isBetweenStatements)"))
          SET GLOBAL read_only = OFF;
        END FOR;
        """

    /// One pass of ``release`` that needs no `tmpdir`. It cannot avoid the moment at which a guard wakes up.
    static func release(among threads: [ServerThread]) -> SQL {
        let guards: [ServerThread] = threads.filter {
            $0.statement.hasPrefix(sleep) || $0.statement.hasPrefix(opening.text)
        }
        let kills: [SQL] = guards.map { "BEGIN DECLARE CONTINUE HANDLER FOR 1094 BEGIN END; KILL \($0.id); END;" }
        return "\(kills.joined(separator: " ")) SET GLOBAL read_only = OFF;"
    }

    /// Replaces any guard by a new one. A statement that arrives late leaves a writable node alone.
    ///
    /// It kills only sleeping guards, because two that start together would otherwise kill each other. Its last check
    /// comes right before the loop, so that ``release`` can find it at any time after that check.
    static let start: SQL = """
        \(opening)
          \(declaration)
          DECLARE CONTINUE HANDLER FOR SQLEXCEPTION BEGIN END;
          IF \(SQLSession.isReadOnly) THEN
            \(kill(where: isSleeping))
            \(preparation)
            IF \(SQLSession.isReadOnly) THEN \(loop) END IF;
          END IF;
        END
        """

    /// Returns the connection id and the digit of each of this account's guards. Blocks.
    static func status(_ session: SQLSession) throws(SQLError) -> [[String?]] {
        try ServerThread.own(session).filter { $0.statement.hasPrefix(sleep) }.map {
            [String($0.id), String($0.statement.dropFirst(sleep.count).prefix(1))]
        }
    }

    /// Between two of its statements, the process list shows the whole compound statement, which begins like this.
    private static let opening: SQL = "BEGIN NOT ATOMIC /* wolfscale fence */"
    private static let isBetweenStatements: SQL = "INFO LIKE '\(opening)%'"
    private static let sleep: String = "DO 'wolfscale fence "
    private static let isSleeping: SQL = "INFO LIKE \(literal: sleep + "%")"
    private static let running: SQL = "FROM information_schema.PROCESSLIST WHERE COMMAND = 'Query'"

    /// A KILL that meets `SLEEP()` as it wakes up stalls for two seconds, and so do the node's probes. So a guard near
    /// the end of its 50 ms is killed after that.
    private static func kill(where condition: SQL) -> SQL {
        """
        FOR guard IN (SELECT ID, TIME_MS \(running) AND (\(condition))) DO
          BEGIN
            DECLARE CONTINUE HANDLER FOR 1094 BEGIN END;
            IF guard.TIME_MS > 35 THEN DO SLEEP((55 - LEAST(guard.TIME_MS, 50)) / 1000); END IF;
            KILL guard.ID;
          END;
        END FOR;
        """
    }
}
