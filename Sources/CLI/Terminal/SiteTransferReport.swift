import APIModel
import Foundation
import Platform

/// Follows a reload or a resynchronisation.
enum SiteTransferReport {
    /// What a finished reload or resynchronisation reports.
    static func findings(of status: SiteDataReloadStatus) -> [String] {
        let resync: [Substring] = status.resync?.text(receivedBytes: status.receivedBytes).split(separator: "\n") ?? []
        return status.leftOut.map { "not taken over: \($0)" }
            + (status.serviceAccounts ?? []).map { "kept with this site's password and privileges: account \($0)" }
            + resync.map(String.init)
            + (status.orphans.map { ["the writes that only this site had are in \($0)"] } ?? [])
    }

    static func progress(of started: SiteDataReloadStatus, in status: SiteDataReloadStatus) throws(CLIError)
        -> JobFollower.Progress<SiteDataReloadStatus>
    {
        switch status.state {
        case .none:
            let restart: CLIError = CLIError(
                "the agent was restarted during the copy; see `wolfscale status` for whether it continues")
            // Without an id, a job that resumes cannot be told from another one.
            guard started.id != nil else { throw restart }
            return .missing(restart)
        case _ where status.id != started.id:
            throw CLIError(
                "another reload or resynchronisation has begun, so the result of this one is unknown; see `wolfscale status`"
            )
        case .failed where status.abandoned == true:
            throw CLIError(
                (status.failure ?? "the copy was abandoned").addingRemedy(
                    "`wolfscale status` shows what this site needs now"))
        case .failed:
            throw CLIError(
                (status.failure ?? "the copy failed").addingRemedy(
                    "It is safe to run this command again. The error logs of the nodes and "
                        + "`journalctl -u wolfscale` at both sites have the details"))
        case .finished: return .ended(status)
        case .running: return .running(status.description + (status.failure.map { " (tried again: \($0))" } ?? ""))
        }
    }
}

extension SiteResyncProgress {
    fileprivate func text(receivedBytes: UInt64) -> String {
        "rows removed: \(removedRows), rows written: \(writtenRows), tables copied whole: \(copiedTables), "
            + "over the link: \(ByteCount.text(sentBytes + receivedBytes))"
            + (replaced.map { "\nthe replaced rows and definitions are saved in \($0)" } ?? "")
    }
}

extension SiteReloadPreview.Contents {
    var text: String {
        guard tables > 0 else { return "no tables" }
        return
            "\(tables) \(tables == 1 ? "table" : "tables") in \(databases.joined(separator: ", ")), about \(ByteCount.text(bytes))"
    }
}
