import ClusterCore

/// Decides when one server's rows are checked, and how much of the log each round may cover. (decision 73)
///
/// A server earns time for checks as time passes. While that covers all changes, all are checked. Otherwise only the
/// newest are: their pages are still in memory, and no later change has to be decoded.
package struct RowCheckSchedule: Sendable {
    package enum Round: Sendable, Equatable {
        /// Checks the window after a break in full. `lastChecked` is the last entry that was checked before the break.
        case window(lastChecked: LSN?)
        /// Checks as many of the newest entries from `first` on as the limits allow.
        case routine(first: LSN, bytesMax: Int, timeMax: Duration)
    }

    /// What a round has covered.
    package struct Coverage: Sendable, Equatable {
        /// The last entry that the server had applied.
        package var applied: LSN
        /// The entries whose rows were read; nil if there are none.
        package var entries: ClosedRange<LSN>?
        package var bytes: Int = 0
        /// The share of those entries' row changes that could be checked.
        package var provenShare: Double = 1
    }

    /// The last entry that a round has checked or skipped; nil before the first round.
    package private(set) var checkedThrough: LSN?
    package private(set) var owesWindow: Bool = true
    /// How many entries routine rounds have checked, and how many the server has applied meanwhile.
    package private(set) var totals: (checked: Double, applied: Double) = (0, 0)
    /// The same, with a weight that fades in about a minute.
    private var recent: (checked: Double, applied: Double) = (0, 0)
    private var credit: Duration = creditMax
    private var creditedAt: Instant?
    private var bytesPerSecond: Double = 4e6
    /// Whether the last round had to skip entries, and would have had to with ``lightShare`` too.
    private var isOverloaded: Bool = false
    /// Where the last two reviews ended. A review reads recent rows again, to notice what changed them afterwards.
    private var reviewed: (older: LSN, newer: LSN) = (.zero, .zero)
    private var reviewAt: Instant = .zero

    package static let interval: Duration = .seconds(1)
    /// The share of time that checks may take while they can cover all changes, and while they cannot.
    private static let lightShare: Double = 0.1
    private static let heavyShare: Double = 0.008
    private static let creditMax: Duration = .seconds(2)
    /// A shorter round would spend its time on the snapshot.
    private static let roundMin: Duration = .milliseconds(20)
    private static let reviewInterval: Duration = .seconds(15)
    private static let shareMemory: Duration = .seconds(60)
    /// A smaller round says little about the rate.
    private static let measuredBytesMin: Int = 32 << 10

    package init() {}

    /// The share of the recently applied changes that were checked.
    package var share: Double { recent.applied > 0 ? recent.checked / recent.applied : 1 }

    package mutating func noteBreak() { owesWindow = true }

    /// - Parameters:
    ///   - applied: The last entry that the site has applied.
    ///   - hasBacklog: Whether the site is behind, so that its applier needs all the time that it can get.
    /// - Returns: Nil if no round is due.
    package mutating func nextRound(at now: Instant, applied: LSN, hasBacklog: Bool) -> Round? {
        let elapsed: Duration = now - (exchange(&creditedAt, with: now) ?? now)
        let isHeavy: Bool = hasBacklog || isOverloaded
        credit = min(Self.creditMax, credit + elapsed * (isHeavy ? Self.heavyShare : Self.lightShare))
        let fading: Double = max(0, 1.0 - (elapsed / Self.shareMemory))
        recent = (recent.checked * fading, recent.applied * fading)
        guard !owesWindow, let checkedThrough else { return .window(lastChecked: checkedThrough) }
        if applied <= checkedThrough { isOverloaded = false }
        guard credit >= Self.roundMin else { return nil }
        // What was saved under light load is not spent while the applier is behind.
        if hasBacklog { credit = min(credit, Self.roundMin * 2) }

        var first: LSN = checkedThrough.next
        var time: Duration = credit
        if now >= reviewAt {
            reviewAt = now + Self.reviewInterval
            if !isHeavy, credit > Self.creditMax / 2 {
                first = min(first, reviewed.older.next)
                time = credit / 2
            }
            reviewed = (reviewed.newer, checkedThrough)
        }
        guard first <= max(applied, checkedThrough) else { return nil }
        return .routine(first: first, bytesMax: Int(bytesPerSecond * (time / .seconds(1))), timeMax: credit)
    }

    /// - Parameter elapsed: The time since the previous round.
    package mutating func record(_ coverage: Coverage, of round: Round, took time: Duration, elapsed: Duration) {
        guard case .routine = round, let earlier = checkedThrough else {
            owesWindow = false
            checkedThrough = coverage.applied
            reviewed = (coverage.applied, coverage.applied)
            return
        }
        credit -= time
        if coverage.bytes >= Self.measuredBytesMin, time > .zero {
            bytesPerSecond = (bytesPerSecond + Double(coverage.bytes) / (time / .seconds(1))) / 2
        }
        let applied: Double = Double(coverage.applied - earlier)
        let read: Double = coverage.entries.map { Double($0.upperBound - max($0.lowerBound.previous, earlier)) } ?? 0
        isOverloaded = read < applied && time * (applied / max(read, 1)) > elapsed * Self.lightShare
        totals = (totals.checked + read * coverage.provenShare, totals.applied + applied)
        recent = (recent.checked + read * coverage.provenShare, recent.applied + applied)
        checkedThrough = max(earlier, coverage.applied)
    }
}
