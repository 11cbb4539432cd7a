/// Decides when a bridge sends its next batch: at once on an idle link, and at a steady pace under load, because larger
/// batches compress better. It is a token bucket.
public struct BridgeBatchPacer: Sendable {
    private let spacing: Duration
    /// When the token bucket will be full again.
    private var idleAt = Instant.zero

    private static let spacingMax = Duration.milliseconds(15)
    /// How many batches may follow each other without a pause. A web request often commits several times.
    private static let burst = 4

    /// - Parameter delayMax: `wal.flush_interval_ms`
    public init(delayMax: Duration) { spacing = min(delayMax, Self.spacingMax) }

    /// How long a transaction that arrives now waits for others to join its batch.
    public func delay(now: Instant) -> Duration {
        min(spacing, max(.zero, idleAt.duration(since: now) - spacing * (Self.burst - 1)))
    }

    public mutating func sent(now: Instant) { idleAt = max(idleAt, now) + spacing }
}
