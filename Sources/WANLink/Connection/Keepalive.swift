import NIOCore

/// Detects a dead connection by counting timer ticks. There are four ticks per timeout, each with a ping. The
/// connection is dead after one to 1.25 timeouts without incoming bytes.
struct Keepalive: Equatable {
    static let ticksPerTimeout = 4

    private var heardSinceTick = true
    private var silentTicks = 0
    /// The bytes that the socket had accepted at the last tick, if it was full then.
    private var writtenWhenFull: UInt64?

    enum Action: Equatable { case ping, dead }

    /// Records incoming traffic. Any byte counts, because a large frame may take long to arrive.
    mutating func heard() { heardSinceTick = true }

    /// Counts a full socket that has drained since the last tick as proof that the peer is alive. On a slow link a pong
    /// can queue behind bulk data for longer than the timeout.
    mutating func recordSendProgress(bytesOut: UInt64, unsentBytes: UInt64) {
        let written = bytesOut - min(bytesOut, unsentBytes)
        if let writtenWhenFull, written > writtenWhenFull { heard() }
        writtenWhenFull = unsentBytes > 0 ? written : nil
    }

    mutating func tick() -> Action {
        if heardSinceTick {
            heardSinceTick = false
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
