import Foundation
import Logging
import MariaDBClient

/// `CREATE EVENT`: the events of the cluster run on the leader alone.
extension DatabaseControl {
    static func switchEvents(on: Bool, _ session: SQLSession) throws(SQLError) {
        do throws(SQLError) { try session.query("SET GLOBAL event_scheduler = \(on ? "ON" : "OFF")") } catch {
            // The option file says DISABLED: nobody can switch it on, and it is off.
            if error.errno != Self.optionPreventsStatement { throw error }
        }
    }

    private static let optionPreventsStatement: UInt32 = 1290

    /// A replica notes all of the leader's events as `SLAVESIDE_DISABLED`. A new leader enables them, and the followers hear of it through
    /// the log.
    ///
    /// - Parameter disabled: Those that somebody had switched off, as `schema.name`.
    package func enableEvents(except disabled: Set<String>) async throws {
        let failures = try await runner.run(deadline: .seconds(60)) { session throws(SQLError) in
            try Self.enableEvents(session) { $1 == "SLAVESIDE_DISABLED" && !disabled.contains($0) }
        }
        for failure in failures { logger.warning("\(failure)") }
    }

    /// - Parameter isWanted: Asked about `schema.name`, and its status.
    /// - Returns: What does not run here, and why.
    static func enableEvents(
        _ session: SQLSession, where isWanted: (String, String) -> Bool
    ) throws(SQLError) -> [String] {
        let events = try session.query("SELECT db, name, definer, status FROM mysql.event").rows
        var failures: [String] = []
        for event in events {
            guard let schema = event[0], let name = event[1], let definer = event[2], let status = event[3],
                let at = definer.lastIndex(of: "@"), isWanted("\(schema).\(name)", status)
            else { continue }
            // Whoever alters an event becomes its definer, unless the statement names one.
            let host = definer[definer.index(after: at)...]
            let account = SQLSession.quoted(definer[..<at]) + "@" + SQLSession.quoted(host)
            do throws(SQLError) {
                let event = SQLSession.quoted(schema) + "." + SQLSession.quoted(name)
                try session.query("ALTER DEFINER = \(account) EVENT \(event) ENABLE")
            } catch {
                failures.append(
                    "the event \(schema).\(name) does not run on this leader: \(error.message). Run ALTER EVENT … ENABLE"
                )
            }
        }
        return failures
    }

    /// Of a primary: what ``enableEvents(except:)`` must leave as it is after the next failover. Those that it left so itself still say
    /// `SLAVESIDE_DISABLED`.
    static func disabledEvents(_ session: SQLSession) throws(SQLError) -> [String] {
        try session.query("SELECT CONCAT(db, '.', name) FROM mysql.event WHERE status <> 'ENABLED' ORDER BY 1").rows
            .compactMap { $0[0] }
    }
}
