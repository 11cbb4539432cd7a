import APIModel
import Foundation
import Platform

/// Tells the verification that a command has started from earlier and later ones. A follower's status lags
/// behind the leader's.
struct VerificationRun {
    let started: DataVerificationStatus
    var hasBegun: Bool = false

    mutating func progress(in status: DataVerificationStatus?) throws(CLIError)
        -> JobFollower.Progress<DataVerificationStatus>
    {
        let lost: CLIError = CLIError(
            "the agent has no result of this comparison, because it was restarted or another one has begun; run "
                + "`wolfscale verify` again")
        guard let status else { return .missing(lost) }
        if let id = status.id, let own = started.id, id != own {
            guard hasBegun else { return .missing(lost) }
            throw CLIError(
                "another comparison has replaced this one; run `wolfscale verify` again when it has ended")
        }
        if let table = status.table {
            hasBegun = true
            return .running(
                table.isEmpty ? nil : "comparing \(table)" + TransferEstimate.suffix(status.secondsLeft))
        }
        let hasFinished: Bool = status.finishedAt != nil && status.finishedAt != started.finishedAt
        return hasFinished || status.failure != nil ? .ended(status) : .missing(lost)
    }
}

extension DataVerificationStatus {
    var findings: [String] {
        func keys(_ one: RowDifference) -> String {
            one.keys.isEmpty ? "" : ", at the keys: " + one.keys.joined(separator: " ")
        }
        let left: String? = nodesLeft.map {
            "compared the definitions, but not the rows, of \($0.joined(separator: ", ")); add --all-nodes for those"
        }
        var lines: [String] = skipped.map { "not compared: \($0)" } + [left].compactMap(\.self)
        lines += (definitions ?? []).map(\.text)
        lines += (repaired ?? []).map { "repaired \($0.table) at \($0.place)\(keys($0))" }
        return lines + differences.map { "\($0.place) differs in \($0.table)\(keys($0))" }
    }
}
