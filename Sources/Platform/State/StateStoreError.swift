package enum StateStoreError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The file is another application's SQLite database, or no database at all.
    case notOurs(path: String)
    /// The file was written by a newer version of the agent.
    case newer(path: String)
    /// An SQLite call failed with this result code and message.
    case sqlite(path: String, code: Int32, message: String)
    /// The stored data is invalid.
    case nonsense(path: String, what: String)

    package var description: String {
        switch self {
        case .notOurs(let path): "\(path) is not this agent's state: move it away or choose another node.data_dir"
        case .newer(let path): "\(path) was written by a newer version of the agent: install that one"
        case .sqlite(let path, let code, let message):
            SQLite.Failure(code: code, message: message).isDiskFull
                ? "\(path): the file system is full (\(message)). Free or add space there and restart the agent"
                : "\(path): SQLite says: \(message) (code \(code))"
        case .nonsense(let path, let what):
            "\(path): \(what). Restore the file from a backup or provision the node again"
        }
    }

    /// Whether the error means that the state file is corrupt.
    var isDamage: Bool {
        switch self {
        case .notOurs, .nonsense: true
        case .sqlite(_, let code, let message): SQLite.Failure(code: code, message: message).isCorruption
        case .newer: false
        }
    }

    init(_ error: any Error, path: String) {
        switch error {
        case let error as StateStoreError: self = error
        case let error as SQLite.Failure where error.isNoDatabase: self = .notOurs(path: path)
        case let error as SQLite.Failure: self = .sqlite(path: path, code: error.code, message: error.message)
        default: self = .nonsense(path: path, what: "\(error)")
        }
    }
}
