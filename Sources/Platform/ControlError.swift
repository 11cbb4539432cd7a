/// A failure to start, stop or reconfigure a MariaDB server. The text includes the remedy.
package enum ControlError: Error, CustomStringConvertible, Equatable {
    case cannotStart(String)
    /// The server refuses to start in the role of a replica (MDEV-33465: the tail of its binlog can't be undone).
    case refusesReplicaRole(String)
    case portInUse(String)
    /// The server's data files are damaged, so it will never start again.
    case damaged(String)
    case commandFailed(String)
    case unresponsive(String)
    case wrongState(String)

    package var description: String {
        switch self {
        case .cannotStart(let text), .refusesReplicaRole(let text), .portInUse(let text), .damaged(let text),
            .commandFailed(let text),
            .unresponsive(let text), .wrongState(let text):
            text
        }
    }
}
