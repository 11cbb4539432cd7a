import ClusterCore

/// Finds out by trial whether batches or the node's parallel appliers apply a long backlog faster. (decision 65)
struct ApplyModeSelector {
    enum Mode {
        /// One applier takes merged transactions, and the agent prefetches their pages.
        case batched
        /// The node's `slave_parallel_threads` take single transactions, as from a native channel.
        case parallel

        fileprivate var name: String { self == .batched ? "batches" : "parallel appliers" }
    }

    private(set) var mode: Mode = .batched
    /// The rate of the mode that the running trial has replaced; nil outside a trial.
    private var rateToBeat: Double?
    private var nextTrial: Instant = .zero
    private var trialPause: Duration = trialPauses.lowerBound
    private var farBehindAt: Instant = .zero
    private var warmAt: Instant = .zero
    private var lastApplied: LSN?
    private var lastRate: Double?
    /// Where the current measurement began. It begins and ends with a commit, because a batch can take seconds.
    private var start: (applied: LSN, at: Instant)?

    /// Prefetching needs this long to reach its full rate.
    private static let warmUp: Duration = .seconds(2)
    private static let measurement: Duration = .seconds(5)
    private static let stall: Duration = .seconds(2)
    /// A shorter backlog would be gone before a trial had paid for itself.
    private static let backlogSecondsMin: Double = 20
    /// Parallel appliers must be this much faster, so that noise does not choose them.
    private static let margin: Double = 1.1
    /// Each trial that loses doubles the pause before the next.
    private static let trialPauses: ClosedRange<Duration> = .seconds(60) ... .seconds(960)
    private static let parallelWithoutBacklogMax: Duration = .seconds(900)

    mutating func channelStarted(at now: Instant) {
        (warmAt, lastApplied, lastRate, start) = (now + Self.warmUp, nil, nil, nil)
    }

    /// Rules parallel appliers out for the longest pause.
    mutating func returnToBatches(at now: Instant) {
        if mode == .parallel { nextTrial = now + Self.trialPauses.upperBound }
        (mode, rateToBeat) = (.batched, nil)
    }

    /// - Parameter mayStartTrial: A running trial ends regardless, unless it has caught up.
    /// - Returns: Why the channel must restart in the new ``mode``; nil if the mode stays.
    mutating func observe(applied: LSN, committed: LSN, at now: Instant, mayStartTrial: Bool) -> String? {
        // Batches absorb a burst of small transactions much better, so they are the mode to wait in.
        if mode == .parallel, mayStartTrial, now - farBehindAt > Self.parallelWithoutBacklogMax {
            (mode, rateToBeat) = (.batched, nil)
            return "the channel returns to batches, because it is no longer far behind"
        }
        guard applied < committed else {
            // From now on, the rate only shows how much is written.
            defer { (start, lastRate, rateToBeat) = (nil, nil, nil) }
            guard mode == .parallel, mayStartTrial, let former = rateToBeat else { return nil }
            if let latest = rateSinceStart(applied, at: now), latest > former * Self.margin { return nil }
            mode = .batched
            return "the channel returns to batches, because the backlog ended before parallel appliers proved faster"
        }
        guard let (latest, wasStalled) = measure(applied, at: now) else { return nil }
        // The better of two measurements counts, so that one long statement neither starts a trial nor decides it.
        let rate: Double? = exchange(&lastRate, with: latest).map { max($0, latest) }
        if let former = rateToBeat {
            return rate == nil && wasStalled ? nil : endTrial(rate: rate ?? latest, former: former, at: now)
        }
        guard let rate, Double(committed - applied) > rate * Self.backlogSecondsMin else { return nil }
        farBehindAt = now
        guard mayStartTrial, now >= nextTrial else { return nil }
        let former: Mode = switchMode()
        rateToBeat = rate
        return "the channel restarts to try \(mode.name), because it is far behind and \(former.name) apply "
            + "\(Int(rate)) transactions a second"
    }

    /// - Returns: The entries applied per second, each time that a measurement ends, and whether it ended seconds late.
    private mutating func measure(_ applied: LSN, at now: Instant) -> (rate: Double, wasStalled: Bool)? {
        guard let last = exchange(&lastApplied, with: applied), applied > last, now >= warmAt else { return nil }
        guard let start, start.applied <= last else {
            start = (applied, now)
            return nil
        }
        guard now - start.at >= Self.measurement, let rate = rateSinceStart(applied, at: now) else { return nil }
        self.start = (applied, now)
        return (rate, now - start.at >= Self.measurement + Self.stall)
    }

    private func rateSinceStart(_ applied: LSN, at now: Instant) -> Double? {
        guard let start, start.applied <= applied, start.at < now else { return nil }
        return Double(applied - start.applied) / ((now - start.at) / .seconds(1))
    }

    private mutating func endTrial(rate: Double, former: Double, at now: Instant) -> String? {
        rateToBeat = nil
        let hasWon: Bool = mode == .parallel ? rate > former * Self.margin : rate * Self.margin >= former
        if hasWon { trialPause = Self.trialPauses.lowerBound }
        nextTrial = now + trialPause
        if hasWon { return nil }
        trialPause = min(trialPause * 2, Self.trialPauses.upperBound)
        let tried: Mode = switchMode()
        return "the channel returns to \(mode.name), which applied \(Int(former)) transactions a second against "
            + "\(Int(rate)) with \(tried.name)"
    }

    /// - Returns: The former mode.
    private mutating func switchMode() -> Mode { exchange(&mode, with: mode == .batched ? .parallel : .batched) }
}
