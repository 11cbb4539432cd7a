import MariaDBClient

/// Statements about the connections that applications have open at a node.
enum ClientSessions {
    /// The FROM and WHERE clauses that select them. The agent's own connections and those of replicas do not count.
    static let all: SQL = """
        FROM information_schema.PROCESSLIST WHERE USER NOT IN ('system user', 'event_scheduler') \
        AND USER <> SUBSTRING_INDEX(CURRENT_USER(), '@', 1) AND COMMAND NOT LIKE 'Binlog Dump%'
        """

    /// A part of a compound statement that disconnects them, which rolls their transactions back.
    ///
    /// If `tmpdir` is full, the process list cannot be read. It then disconnects each other user, including replicas.
    /// An error leaves that loop, which would never end under the enclosing statement's CONTINUE handler.
    static let kill: SQL = """
        BEGIN
          DECLARE name VARCHAR(128) CHARACTER SET utf8mb3 COLLATE utf8mb3_bin DEFAULT '';
          DECLARE EXIT HANDLER FOR SQLEXCEPTION
            BEGIN
              DECLARE EXIT HANDLER FOR SQLEXCEPTION RESIGNAL;
              WHILE name IS NOT NULL DO
                SET name = (SELECT RTRIM(MIN(User)) FROM mysql.global_priv WHERE User > name);
                IF name <> SUBSTRING_INDEX(CURRENT_USER(), '@', 1) THEN
                  EXECUTE IMMEDIATE CONCAT('KILL USER ', QUOTE(name));
                END IF;
              END WHILE;
            END;
          FOR client IN (SELECT ID \(all)) DO
            BEGIN
              DECLARE CONTINUE HANDLER FOR 1094 BEGIN END;
              KILL client.ID;
            END;
          END FOR;
        END;
        """
}
