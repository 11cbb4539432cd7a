import ClusterCore
import Foundation

/// How much of a bridge's writes a failover would lose, as the primary site's agent has last measured it.
///
/// All members store the newest measurement and pass it on. The primary site takes writes only while it reaches a majority,
/// so every majority that could elect another site includes a member that has the last one. (Decision 75)
package struct FailoverLoss: Codable, Equatable, Sendable {
    /// The primary site's member.
    package var member: NodeNumber
    package var term: Term
    /// When the loss was measured, on that member's clock.
    package var time: Date
    /// The time from the site's oldest write that no majority has until the site last took writes.
    package var seconds: Double

    package init(member: NodeNumber, term: Term, time: Date, seconds: Double) {
        self.member = member
        self.term = term
        self.time = time
        self.seconds = seconds
    }

    func isNewer(than other: FailoverLoss) -> Bool { (term, time) > (other.term, other.time) }

    /// Whether the stored measurement is too old or too different to stand for this one after a restart.
    func outdates(stored: FailoverLoss) -> Bool {
        term != stored.term || abs(seconds - stored.seconds) >= 2 + stored.seconds / 20
            || abs(time.timeIntervalSince(stored.time)) >= 60
    }
}
