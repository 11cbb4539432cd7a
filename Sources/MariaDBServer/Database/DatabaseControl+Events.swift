import Foundation
import Logging
import MariaDBClient
import Reconciler

/// `CREATE EVENT`: the events of the cluster run on the leader alone.
extension DatabaseControl {
    /// A replica notes all of the leader's events as `SLAVESIDE_DISABLED`. A new leader enables them, and the followers hear of it through
    /// the log.
    ///
    /// - Parameter disabled: Those that somebody had switched off, as `schema.name`.
    package func enableEvents(except disabled: Set<String>) async throws {
        let failures = try await runner.run(deadline: .seconds(60)) { session throws(SQLError) in
            try EventScheduler.enableEvents(session) { $1 == "SLAVESIDE_DISABLED" && !disabled.contains($0) }
        }
        for failure in failures { logger.warning("\(failure)") }
    }

    /// Of a primary: what ``enableEvents(except:)`` must leave as it is after the next failover. Those that it left so itself still say
    /// `SLAVESIDE_DISABLED`.
    static func disabledEvents(_ session: SQLSession) throws(SQLError) -> [String] {
        try session.query("SELECT CONCAT(db, '.', name) FROM mysql.event WHERE status <> 'ENABLED' ORDER BY 1").rows
            .compactMap { $0[0] }
    }
}
