import MariaDBClient

/// Statements about the connections that applications have open at a node.
enum ClientSessions {
    /// The FROM and WHERE clauses that select them. The agent's own connections and those of replicas do not count.
    static let all: SQL = """
        FROM information_schema.PROCESSLIST WHERE USER NOT IN ('system user', 'event_scheduler') \
        AND USER <> SUBSTRING_INDEX(CURRENT_USER(), '@', 1) AND COMMAND NOT LIKE 'Binlog Dump%'
        """

    /// A part of a compound statement that disconnects them, which rolls their transactions back.
    static let kill: SQL = """
        FOR client IN (SELECT ID \(all)) DO
          BEGIN
            DECLARE CONTINUE HANDLER FOR 1094 BEGIN END;
            KILL client.ID;
          END;
        END FOR;
        """
}
