import ClusterCore
import MariaDBClient

/// Controls MariaDB's event scheduler. Scheduled events run on the primary only.
package enum EventSchedulerControl {
    package static func switchEvents(on: Bool, _ session: SQLSession) throws(SQLError) {
        // With `event_scheduler = DISABLED` in the option file, the scheduler is off and cannot be changed.
        try session.attempt("SET GLOBAL event_scheduler = \(on ? "ON" : "OFF")", tolerating: optionPreventsStatement)
    }

    private static let optionPreventsStatement: UInt32 = 1290

    /// Enables the events that `isWanted` selects by `schema.name` and status. Returns a message for each failure.
    package static func enableEvents(
        _ session: SQLSession, where isWanted: (ExactText, String) -> Bool
    ) throws(SQLError) -> [String] {
        // Under PAD_CHAR_TO_FULL_LENGTH, the names come with trailing spaces.
        let events = try session.query(
            """
            SELECT RTRIM(db), RTRIM(name), RTRIM(definer), status, RTRIM(character_set_client), \
            RTRIM(collation_connection) FROM mysql.event
            """
        ).rows
        var failures: [String] = []
        for event in events {
            guard let schema = event[0], let name = event[1], let definer = event[2], let status = event[3],
                let (user, host) = definer.cut(atLast: "@"), isWanted("\(schema).\(name)", status)
            else { continue }
            // `ALTER EVENT` makes the current user the definer, unless the statement names one.
            // A role has no host, and an empty one would mean `%`.
            let account: SQL = host.isEmpty ? "\(identifier: user)" : "\(identifier: user)@\(identifier: host)"
            do throws(SQLError) {
                let quoted: SQL = TableName(schema: schema, name: name).quoted
                try run(
                    "ALTER DEFINER = \(account) EVENT \(quoted) ENABLE", characterSet: event[4] ?? "utf8mb4",
                    collation: event[5] ?? "utf8mb4_general_ci", session)
            } catch {
                failures.append(
                    "the event \(schema).\(name) does not run on this leader: \(error.message). Run ALTER EVENT … ENABLE"
                )
            }
        }
        return failures
    }

    /// `ALTER EVENT` stores the session's character set and collation, in which the server then reads the event's body.
    /// The statement goes through a variable, so that the server converts its names to that character set.
    private static func run(_ statement: SQL, characterSet: String, collation: String, _ session: SQLSession)
        throws(SQLError)
    {
        try session.query(
            """
            SET @wolfscale_client = @@character_set_client, @wolfscale_collation = @@collation_connection, \
            @wolfscale_statement = \(value: statement.text)
            """)
        var failure: SQLError?
        do throws(SQLError) {
            try session.query(
                "SET character_set_client = \(literal: characterSet), collation_connection = \(literal: collation)")
            try session.query("EXECUTE IMMEDIATE @wolfscale_statement")
        } catch { failure = error }
        try session.query("SET character_set_client = @wolfscale_client, collation_connection = @wolfscale_collation")
        if let failure { throw failure }
    }
}
