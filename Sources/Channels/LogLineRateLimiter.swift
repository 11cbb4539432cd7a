import Logging
import NIOCore

/// Passes one log line per interval and counts the others, so that a scanner or a broken peer cannot fill the log.
public struct LogLineRateLimiter: Sendable {
    private let interval: TimeAmount
    private var last: NIODeadline?
    private var suppressed = 0

    public init(interval: TimeAmount = .seconds(10)) { self.interval = interval }

    /// - Returns: The logged line; nil if the rate limit suppressed it.
    @discardableResult
    public mutating func warn(
        _ logger: Logger, _ message: @autoclosure () -> String, now: NIODeadline = .now()
    ) -> String? {
        if let last, now - last < interval {
            suppressed += 1
            return nil
        }
        let line = message() + (suppressed == 0 ? "" : " (and \(suppressed) more like it)")
        logger.warning("\(line)")
        last = now
        suppressed = 0
        return line
    }
}
