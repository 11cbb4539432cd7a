import NIOCore
import Synchronization

/// Enforces `api.rate_limit_per_second` with a token bucket per caller (an API token's name or an IP address). The
/// burst size is one second's worth of requests.
final class RateLimiter: Sendable {
    /// The maximum number of callers tracked. Further callers share one bucket.
    static let callersMax = 10_000

    private struct Bucket {
        var tokens: Double
        var filledAt: NIODeadline
    }
    private struct State {
        var buckets: [String: Bucket] = [:]
        var sweptAt = NIODeadline.uptimeNanoseconds(0)
    }

    private let state = Mutex(State())
    private let perSecond: Double

    /// - Parameter perSecond: The requests allowed per caller and second. Must be positive.
    init(perSecond: Int) {
        precondition(perSecond > 0, "a limit of nothing would let nobody in")
        self.perSecond = Double(perSecond)
    }

    /// Charges one request to the caller's bucket.
    /// - Returns: Nil if the request is allowed, otherwise the whole seconds until a retry is.
    func secondsToWait(_ caller: String, now: NIODeadline = .now()) -> Int? {
        state.withLock { state in
            let key = place(for: caller, &state, now)
            var bucket = state.buckets[key] ?? Bucket(tokens: perSecond, filledAt: now)
            let passed = max(0, Double((now - bucket.filledAt).nanoseconds) / 1e9)
            bucket.tokens = min(perSecond, bucket.tokens + passed * perSecond)
            bucket.filledAt = now
            let isGranted = bucket.tokens >= 1
            if isGranted { bucket.tokens -= 1 }
            state.buckets[key] = bucket
            return isGranted ? nil : max(1, Int(((1 - bucket.tokens) / perSecond).rounded(.up)))
        }
    }

    var callerCount: Int { state.withLock { $0.buckets.count } }

    /// Picks the caller's bucket. If the table is full, evicts callers idle for a second, whose buckets have refilled.
    private func place(for caller: String, _ state: inout State, _ now: NIODeadline) -> String {
        guard state.buckets.count >= Self.callersMax, state.buckets[caller] == nil else { return caller }
        if now - state.sweptAt >= .seconds(1) {
            state.sweptAt = now
            state.buckets = state.buckets.filter { now - $0.value.filledAt < .seconds(1) }
        }
        return state.buckets.count < Self.callersMax ? caller : ""
    }
}
