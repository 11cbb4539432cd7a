import APIModel
import Foundation

/// What a member with orphans asks of the leader. JSON on the wire.
package enum OrphanTransfer: Codable, Sendable {
    /// Apply the transactions that this chunk completes.
    case apply(OrphanChunk)
    /// Which of these orphans were applied before?
    case findApplied(digests: [String])

    package enum Answer: Codable, Sendable {
        case outcomes([OrphanOutcome])
        case applied(digests: [String])
    }
}

/// A piece of the binlog events of an export. It may end inside an event.
package struct OrphanChunk: Codable, Sendable {
    /// The same for all chunks of one run.
    package var job: String
    package var isDryRun: Bool
    /// How many bytes the earlier chunks had.
    package var offset = 0
    package var events = Data()

    package init(job: String, isDryRun: Bool) {
        self.job = job
        self.isDryRun = isDryRun
    }
}
