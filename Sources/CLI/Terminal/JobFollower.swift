import Foundation
import Platform

/// Follows a job that an agent runs, until it ends. It prints the progress when that changes, and waits through a
/// short outage of the agent.
struct JobFollower {
    /// What one poll says about the job. A poll that shows a failure throws instead.
    enum Progress<Outcome> {
        /// The job continues. The text, if any, describes its current step.
        case running(String?)
        /// The agent does not report this job, for example because it has just restarted. The error is thrown if that
        /// lasts.
        case missing(CLIError)
        case ended(Outcome)
    }

    var interval: Duration = .milliseconds(500)
    /// How long the agent may be unreachable, or the job missing. Nil waits for ever.
    var outageMax: Duration? = .seconds(60)
    /// Delays the first poll, for a job whose status comes from another member and may still show an earlier failure.
    var skipsStaleReport: Bool = false
    /// Prints a line of progress.
    var show: (String) -> Void

    /// - Parameter poll: Asks the agent. Its errors count as an outage.
    /// - Parameter assess: Interprets the answer. Its errors end the command.
    func follow<Answer, Outcome>(
        poll: () async throws -> Answer, assess: (Answer) throws -> Progress<Outcome>
    ) async throws -> Outcome {
        var shown: String?
        var outageStart: ContinuousClock.Instant?
        func tolerate(_ error: any Error) throws {
            let start: ContinuousClock.Instant = outageStart ?? .now
            outageStart = start
            if let outageMax, .now - start >= outageMax { throw error }
        }
        if skipsStaleReport { try await Task.sleep(for: interval) }
        while true {
            var line: String?
            var answer: Answer?
            do { answer = try await poll() } catch {
                try Task.checkCancellation()
                try tolerate(error)
                line = "waiting: \(error)"
            }
            if let answer {
                switch try assess(answer) {
                case .ended(let outcome): return outcome
                case .missing(let error): try tolerate(error)
                case .running(let step):
                    outageStart = nil
                    line = step
                }
            }
            if let line, !line.isEmpty, line != shown {
                show(line)
                shown = line
            }
            try await Task.sleep(for: interval)
        }
    }
}

extension JobFollower {
    /// - Parameter isQuiet: Prints nothing, as `--json` requires.
    init(isQuiet: Bool, interval: Duration = .milliseconds(500), skipsStaleReport: Bool = false) {
        self.init(interval: interval, skipsStaleReport: skipsStaleReport) { line in
            guard !isQuiet else { return }
            print(line.escapingControlCharacters())
            fflush(nil)
        }
    }
}

extension JobFollower.Progress: Equatable where Outcome: Equatable {}
