/// Why the agent can't start or go on. The text says what to do.
struct AgentError: Error, CustomStringConvertible {
    var description: String
    init(_ description: String) { self.description = description }
}

/// Why a command did not do what it was asked, for the person at the terminal. The command exits with status 1.
struct CommandFailure: Error, Equatable, CustomStringConvertible {
    var description: String
    init(_ description: String) { self.description = description }
}

/// One thing that was looked at.
struct Check: Encodable, Equatable {
    enum Result: String, Encodable {
        case ok
        case warning
        case failed
    }

    /// A word for programs.
    var name: String
    var result: Result
    /// A sentence with the remedy when there is something to fix.
    var message: String

    init(_ name: String, _ result: Result, _ message: String) {
        self.name = name
        self.result = result
        self.message = message
    }
}
