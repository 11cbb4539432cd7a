import NIOCore

/// A connection's round-trip time: smoothed as in TCP (RFC 6298), and the minimum of the recent samples, which CPU load
/// does not inflate.
struct RoundTrip: Equatable {
    private static let samplesMax = 8

    private(set) var smoothedNanoseconds: UInt64
    private var latest: [UInt64]

    init(previous: RoundTrip?, sampleNanoseconds sample: UInt64) {
        let sample = min(sample, UInt64(1) << 56)
        guard let previous else {
            smoothedNanoseconds = sample
            latest = [sample]
            return
        }
        latest = previous.latest.suffix(RoundTrip.samplesMax - 1) + [sample]
        smoothedNanoseconds = previous.smoothedNanoseconds - previous.smoothedNanoseconds / 8 + sample / 8
    }

    var duration: Duration { .nanoseconds(Int64(smoothedNanoseconds)) }
    var shortest: TimeAmount { .nanoseconds(Int64(latest.min() ?? smoothedNanoseconds)) }
}
