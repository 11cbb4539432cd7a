import DataTransfer
import Dispatch
import MariaDBClient

/// Disconnects a reading session that Galera has aborted in favour of a DDL statement.
///
/// While the server waits for a stalled client to take more rows, it keeps the table's metadata lock despite the abort.
/// The DDL statement waits for that lock, and all of the cluster's commits wait for the DDL statement.
struct AbortedReadWatchdog {
    private let stopped: DispatchSemaphore = DispatchSemaphore(value: 0)

    private static let interval: DispatchTimeInterval = .milliseconds(250)

    init(_ reader: SQLSession, login: SQLConfiguration) {
        let id = reader.threadID
        let query: SQL = "SELECT COMMAND FROM information_schema.PROCESSLIST WHERE ID = \(id)"
        OneShotThread("copy-watchdog") { [stopped] in
            // The reader must not continue unwatched.
            defer { reader.interrupt() }
            let session = try SQLSession(login)
            while stopped.wait(timeout: .now() + Self.interval) == .timedOut {
                // Closing this end of the socket would not wake the server while the receive buffer is full.
                if try session.query(query).scalar == "Killed" { try session.query("KILL CONNECTION \(id)") }
            }
        }
    }

    /// Call this after closing the reader.
    func stop() { stopped.signal() }
}
