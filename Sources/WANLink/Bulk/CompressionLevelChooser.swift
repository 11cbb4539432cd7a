import NIOCore

/// Adapts the zstd level to measurements: raises it while the ratio improves and compression is busy for less than half
/// of the time. It measures wall time, so other load on the machine also lowers the level.
///
/// A higher level can compress worse (level 3 did on sysbench rows), so each is tried and dropped if it gains nothing.
struct CompressionLevelChooser: Equatable, Sendable {
    static let ladder = [1, 3, 7, 9]
    /// The minimum time between level changes, each of which resets the zstd stream's history.
    static let dwell: TimeAmount = .seconds(2)
    static let retryAfter: TimeAmount = .seconds(60)
    /// The minimum sample size for a meaningful compression ratio.
    static let sampleRawBytesMin = 1 << 20
    static let busyMax = 0.5
    /// The busy fraction below which a higher level is tried. Each step costs about three times the CPU.
    static let busyForRaise = 0.15
    static let gainMin = 1.02
    /// Below this compression ratio the data is random or already compressed, so higher levels are not tried.
    static let ratioMinForTrial = 1.05

    private var step = 0
    /// The index in `ladder` of the next level to try.
    private var trial = 1
    private var trialNotBefore: NIODeadline?
    private var ratios: [Double?] = Array(repeating: nil, count: ladder.count)
    private var since: NIODeadline?
    private var rawBytes = 0
    private var wireBytes = 0
    private var busyNanoseconds: Int64 = 0

    var level: Int { Self.ladder[step] }

    /// Records a compression job, and reconsiders the level once the sample is large enough.
    ///
    /// - Parameter receiverLimits: Whether the receiver is the bottleneck, so that a better ratio would gain nothing.
    mutating func note(
        rawBytes: Int, wireBytes: Int, busy: TimeAmount, now: NIODeadline, receiverLimits: Bool
    ) {
        let begin = since ?? (now - busy)
        since = begin
        self.rawBytes += rawBytes
        self.wireBytes += wireBytes
        busyNanoseconds += busy.nanoseconds
        let elapsed = now - begin
        guard elapsed >= Self.dwell, self.rawBytes >= Self.sampleRawBytesMin,
            self.wireBytes > 0
        else {
            return
        }
        let busyShare = Double(busyNanoseconds) / Double(elapsed.nanoseconds)
        let ratio = Double(self.rawBytes) / Double(self.wireBytes)
        ratios[step] = ratio
        decide(busyShare: busyShare, ratio: ratio, now: now, receiverLimits: receiverLimits)
        since = nil
        self.rawBytes = 0
        self.wireBytes = 0
        busyNanoseconds = 0
    }

    private mutating func decide(busyShare: Double, ratio: Double, now: NIODeadline, receiverLimits: Bool) {
        if busyShare > Self.busyMax {
            if step > 0 { step -= 1 }
            return pauseTrials(now)
        }
        if let better = bestBelow(), let other = ratios[better], other * Self.gainMin > ratio {
            trial = step + 1
            step = better
            if trial >= Self.ladder.count { pauseTrials(now) }
            return
        }
        guard busyShare < Self.busyForRaise, !receiverLimits,
            trialNotBefore.map({ now >= $0 }) ?? true
        else {
            return
        }
        guard ratio >= Self.ratioMinForTrial else { return }
        let next = max(trial, step + 1)
        guard next < Self.ladder.count else { return pauseTrials(now) }
        step = next
        trial = next + 1
    }

    private mutating func pauseTrials(_ now: NIODeadline) {
        trialNotBefore = now + Self.retryAfter
        trial = step + 1
    }

    /// The index of the lower compression level with the best measured ratio.
    private func bestBelow() -> Int? {
        (0..<step).filter { ratios[$0] != nil }.max { (ratios[$0] ?? 0) < (ratios[$1] ?? 0) }
    }
}
