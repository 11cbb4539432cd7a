import Channels
import Logging
import NIOCore

/// Logs failed logins and delays their responses, to slow password guessing. Correct passwords are never delayed,
/// because many clients may share a load balancer's address.
struct WrongLogins {
    static let freePerMinute = 10
    static let delay = TimeAmount.seconds(2)
    private static let addressesMax = 10_000

    private var limiter = LogLimiter()
    private var counts: [String: Int] = [:]
    private var minute = NIODeadline.uptimeNanoseconds(0)

    /// - Returns: How long to delay the error response, and the line for the event history unless it is rate-limited.
    mutating func count(
        from address: String, _ logger: Logger, _ message: String, now: NIODeadline
    ) -> (delay: TimeAmount, line: String?) {
        let line = limiter.warn(logger, "the proxy refused a login: \(message)", now: now)
        if now - minute > .minutes(1) || counts.count >= Self.addressesMax { (counts, minute) = ([:], now) }
        counts[address, default: 0] += 1
        return (counts[address, default: 0] > Self.freePerMinute ? Self.delay : .zero, line)
    }
}
