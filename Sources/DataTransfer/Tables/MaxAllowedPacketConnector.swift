import Foundation
import MariaDBClient

/// Opens sessions with the largest `max_allowed_packet` that MariaDB supports.
///
/// A session takes its limit from the global variable when it connects, so that variable is raised for the duration of one login.
package enum MaxAllowedPacketConnector {
    package static let packetBytesMax = 1 << 30

    /// Serialises logins. Otherwise one call could save, and later restore, the limit that another has raised.
    private static let lock = NSLock()

    package static func open(_ login: SQLConfiguration) throws(SQLError) -> SQLSession {
        lock.lock()
        defer { lock.unlock() }
        let session: SQLSession = try SQLSession(login)
        if try session.query("SELECT @@session.max_allowed_packet >= \(packetBytesMax) LIMIT 1").scalar == "1" {
            return session
        }
        session.close()
        let raised: GlobalVariableOverride = try GlobalVariableOverride(
            "max_allowed_packet", value: "\(packetBytesMax)", at: login)
        defer { raised.end() }
        return try SQLSession(login)
    }
}
