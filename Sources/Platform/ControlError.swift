/// Why a server could not be brought to do what it should. The text says what to do next.
package enum ControlError: Error, CustomStringConvertible, Equatable {
    case cannotStart(String)
    /// The server refuses to start in the role of a replica (MDEV-33465: the tail of its binlog can't be undone).
    case refusesReplicaRole(String)
    case portInUse(String)
    /// The files are damaged, so it will never start again.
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
