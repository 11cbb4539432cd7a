import ClusterCore

/// Decides when one server's rows are checked, and how much of the log each round may cover. (decision 73)
///
/// A server earns time for checks as time passes. While that covers all changes, all are checked. Otherwise only the
/// newest are: their pages are still in memory, and no later change has to be decoded. A few changes are always
/// checked, so that a stall or a busy host does not leave a quiet site unchecked.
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
    /// How many entries routine rounds have checked and the server has applied, with a weight that fades in about a minute.
    private var recent: (checked: Double, applied: Double) = (0, 0)
    /// How many applied entries wait for the credit of a round.
    private var deferred: Double = 0
    private var appliedAt: Instant = .zero
    /// When the last recorded round began.
    private var roundAt: Instant = .zero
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
    /// Up to this load, a round needs no credit. The allowance accumulates for at most `pause`.
    private static let quiet: (entriesPerSecond: Double, bytesPerSecond: Double, pause: Duration) = (
        100, 128e3, .seconds(30)
    )
    /// The same while the site is behind, as it also is for a moment after the agent was stalled.
    private static let backlogPauseMax: Duration = .seconds(5)
    /// A shorter round would spend its time on the snapshot.
    private static let roundMin: Duration = .milliseconds(20)
    private static let reviewInterval: Duration = .seconds(15)
    private static let shareMemory: Duration = .seconds(60)
    /// A smaller round says little about the rate.
    private static let measuredBytesMin: Int = 32 << 10

    package init() {}

    /// The share of the last minute's changes that were checked; nil if there were none.
    package var share: Double? { recent.applied + deferred > 0 ? recent.checked / (recent.applied + deferred) : nil }

    package mutating func noteBreak() { owesWindow = true }

    /// - Parameters:
    ///   - applied: The last entry that the site has applied.
    ///   - hasBacklog: Whether the site is behind, so that its applier needs all the time that it can get.
    /// - Returns: Nil if no round is due.
    package mutating func nextRound(at now: Instant, applied: LSN, hasBacklog: Bool) -> Round? {
        let elapsed: Duration = now - (exchange(&creditedAt, with: now) ?? now)
        let isHeavy: Bool = hasBacklog || isOverloaded
        credit = min(Self.creditMax, credit + elapsed * (isHeavy ? Self.heavyShare : Self.lightShare))
        let fading: Double = now - appliedAt > Self.shareMemory ? 0 : max(0, 1.0 - (elapsed / Self.shareMemory))
        recent = (recent.checked * fading, recent.applied * fading)
        guard !owesWindow, let checkedThrough else { return .window(lastChecked: checkedThrough) }
        if applied <= checkedThrough { isOverloaded = false }
        // What was saved under light load is not spent while the applier is behind.
        if hasBacklog { credit = min(credit, Self.roundMin * 2) }

        var first: LSN = checkedThrough.next
        var time: Duration = max(credit, .zero)
        var quietTime: Duration = min(now - roundAt, hasBacklog ? Self.backlogPauseMax : Self.quiet.pause)
        if now >= reviewAt {
            reviewAt = now + Self.reviewInterval
            let isQuiet: Bool = Self.isQuiet(applied - reviewed.older, in: Self.quiet.pause)
            if !hasBacklog, isQuiet || !isOverloaded && credit > Self.creditMax / 2 {
                first = min(first, reviewed.older.next)
                time /= 2
                quietTime = Self.quiet.pause
            }
            reviewed = (reviewed.newer, checkedThrough)
        }
        guard first <= max(applied, checkedThrough) else { return nil }
        let bytes: Double = bytesPerSecond * (time / .seconds(1))
        if Self.isQuiet(applied.next - first, in: quietTime) {
            let allowance: Double = Self.quiet.bytesPerSecond * (quietTime / .seconds(1))
            return .routine(first: first, bytesMax: Int(max(bytes, allowance)), timeMax: Self.creditMax)
        }
        if credit >= Self.roundMin { return .routine(first: first, bytesMax: Int(bytes), timeMax: credit) }
        deferred = Double(applied - checkedThrough)
        return nil
    }

    private static func isQuiet(_ entries: UInt64, in time: Duration) -> Bool {
        Double(entries) <= quiet.entriesPerSecond * (time / .seconds(1))
    }

    package mutating func record(_ coverage: Coverage, of round: Round, from begun: Instant, to ended: Instant) {
        deferred = 0
        let time: Duration = ended - begun
        let elapsed: Duration = begun - exchange(&roundAt, with: begun)
        guard case .routine = round, let earlier = checkedThrough else {
            owesWindow = false
            checkedThrough = coverage.applied
            reviewed = (coverage.applied, coverage.applied)
            return
        }
        // A round may have been stalled with its server, so the debt is bounded.
        credit = max(credit - time, .zero - Self.creditMax / 4)
        if coverage.bytes >= Self.measuredBytesMin, time > .zero {
            bytesPerSecond = (bytesPerSecond + Double(coverage.bytes) / (time / .seconds(1))) / 2
        }
        let applied: Double = Double(coverage.applied - earlier)
        let read: Double = coverage.entries.map { Double($0.upperBound - max($0.lowerBound.previous, earlier)) } ?? 0
        isOverloaded = read < applied && time * (applied / max(read, 1)) > elapsed * Self.lightShare
        if applied > 0 { appliedAt = ended }
        recent = (recent.checked + read * coverage.provenShare, recent.applied + applied)
        checkedThrough = max(earlier, coverage.applied)
    }
}
