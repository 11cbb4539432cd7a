/// Why the agent can't start or go on. The text says what to do.
package struct AgentError: Error, CustomStringConvertible {
    package var description: String
    package init(_ description: String) { self.description = description }
}

/// Why a command did not do what it was asked, for the person at the terminal. The command exits with status 1.
package struct CommandFailure: Error, Equatable, CustomStringConvertible {
    package var description: String
    /// The request may have been carried out all the same.
    package var isOutcomeUnknown: Bool

    package init(_ description: String, isOutcomeUnknown: Bool = false) {
        self.description = description
        self.isOutcomeUnknown = isOutcomeUnknown
    }
}

/// One thing that was looked at.
package struct Check: Encodable, Equatable {
    package enum Result: String, Encodable {
        case ok
        case warning
        case failed
    }

    /// A word for programs.
    var name: String
    package var result: Result
    /// A sentence with the remedy when there is something to fix.
    package var message: String

    package init(_ name: String, _ result: Result, _ message: String) {
        self.name = name
        self.result = result
        self.message = message
    }
}
