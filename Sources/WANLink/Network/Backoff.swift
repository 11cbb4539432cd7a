import NIOCore

/// Exponential reconnect backoff from 50 ms to 1 s, with jitter so that nodes do not redial in step. After a stable
/// connection the first retry is immediate, to detect quickly that the peer's process has exited.
struct Backoff {
    static let first: TimeAmount = .milliseconds(50)
    static let longest: TimeAmount = .seconds(1)

    private var failures = 0
    private var wasUp = false

    mutating func next(using generator: inout some RandomNumberGenerator) -> TimeAmount {
        if wasUp {
            wasUp = false
            return .milliseconds(1)
        }
        let doubled = Backoff.first.nanoseconds << min(failures, 5)
        failures += 1
        let whole = min(doubled, Backoff.longest.nanoseconds)
        return .nanoseconds(Int64.random(in: whole / 2...whole, using: &generator))
    }

    /// Resets the backoff if the connection lasted at least the longest delay.
    mutating func wasUp(for time: TimeAmount) {
        guard time >= Backoff.longest else { return }
        failures = 0
        wasUp = true
    }
}
