/// An error that keeps the agent from starting or continuing. The text includes the remedy.
package struct AgentError: Error, CustomStringConvertible {
    package var description: String
    package init(_ description: String) { self.description = description }
}

/// The failure of a CLI command, as a message for the user. The command exits with status 1.
package struct CLIError: Error, Equatable, CustomStringConvertible {
    package var description: String
    /// True if the request may have taken effect despite the error.
    package var isOutcomeUnknown: Bool

    /// True if the agent did nothing, and has asked for the request to be repeated shortly.
    package var isTemporary: Bool

    package init(_ description: String, isOutcomeUnknown: Bool = false, isTemporary: Bool = false) {
        self.description = description
        self.isOutcomeUnknown = isOutcomeUnknown
        self.isTemporary = isTemporary
    }
}

extension String {
    /// This message followed by `remedy`, for a message that quotes another error. If that error already names a
    /// command or a manual page, its remedy is the more specific one, and the message stays as it is.
    package func addingRemedy(_ remedy: String) -> String {
        if contains("`wolfscale ") || contains("/usr/share/doc/") { return self }
        return hasSuffix(".") ? "\(self) \(remedy)" : "\(self). \(remedy)"
    }
}

/// The outcome of one check, such as those of `wolfscale validate`.
package struct DiagnosticCheck: Encodable, Equatable {
    package enum Result: String, Encodable {
        case ok
        case warning
        case failed
        /// The check does not apply, or could not run. The message says what was skipped, and why.
        case skipped
    }

    /// The check's machine-readable identifier.
    package var name: String
    package var result: Result
    /// The finding as a sentence, with the remedy if something needs fixing.
    package var message: String

    package init(_ name: String, _ result: Result, _ message: String) {
        self.name = name
        self.result = result
        self.message = message
    }
}

/// A failure to start, stop or reconfigure a MariaDB server. The text includes the remedy.
package enum ServerControlError: Error, CustomStringConvertible, Equatable {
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
