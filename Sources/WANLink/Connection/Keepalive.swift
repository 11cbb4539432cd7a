import NIOCore

/// Detects a dead connection by counting timer ticks. There are four ticks per timeout, each with a ping. The
/// connection is dead after one to 1.25 timeouts without incoming bytes.
struct Keepalive: Equatable {
    static let ticksPerTimeout = 4

    private var receivedSinceTick = true
    private var silentTicks = 0
    /// The bytes that the socket had accepted at the last tick, if it was full then.
    private var writtenWhenFull: UInt64?

    enum Action: Equatable { case ping, dead }

    /// Records incoming traffic. Any byte counts, because a large frame may take long to arrive.
    mutating func recordTraffic() { receivedSinceTick = true }

    /// Counts a full socket that has drained since the last tick as proof that the peer is alive. On a slow link a pong
    /// can queue behind bulk data for longer than the timeout.
    mutating func recordSendProgress(bytesOut: UInt64, unsentBytes: UInt64) {
        let written = bytesOut - min(bytesOut, unsentBytes)
        if let writtenWhenFull, written > writtenWhenFull { recordTraffic() }
        writtenWhenFull = unsentBytes > 0 ? written : nil
    }

    mutating func tick() -> Action {
        if receivedSinceTick {
            receivedSinceTick = false
            silentTicks = 0
            return .ping
        }
        silentTicks += 1
        return silentTicks > Keepalive.ticksPerTimeout - 1 ? .dead : .ping
    }

    /// How often to tick for a given timeout; not more than once a millisecond.
    static func interval(timeout: TimeAmount) -> TimeAmount {
        .nanoseconds(max(1_000_000, timeout.nanoseconds / Int64(ticksPerTimeout)))
    }
}

/// A connection's round-trip time: smoothed as in TCP (RFC 6298), and the minimum of the recent samples, which CPU load
/// does not inflate.
struct RoundTripEstimate: Equatable {
    private static let samplesMax = 8

    private(set) var smoothedNanoseconds: UInt64
    private var latest: [UInt64]

    init(previous: RoundTripEstimate?, sampleNanoseconds sample: UInt64) {
        let sample = min(sample, UInt64(1) << 56)
        guard let previous else {
            smoothedNanoseconds = sample
            latest = [sample]
            return
        }
        latest = previous.latest.suffix(RoundTripEstimate.samplesMax - 1) + [sample]
        smoothedNanoseconds = previous.smoothedNanoseconds - previous.smoothedNanoseconds / 8 + sample / 8
    }

    var duration: Duration { .nanoseconds(Int64(smoothedNanoseconds)) }
    var shortest: TimeAmount { .nanoseconds(Int64(latest.min() ?? smoothedNanoseconds)) }
}
