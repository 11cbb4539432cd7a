import ClusterCore

/// Decides when the channel does without parallel appliers. On a Galera node, they rewind the relay log at a
/// `CREATE TABLE … SELECT`, and so repeat its rows. (decision 70)
struct CreateSelectSchedule {
    /// The statement for which the channel has one applier, and the earliest end of that.
    private var current: (statement: GTID, until: Instant)?
    private var returnedAt: Instant?
    private var hold: Duration = .zero

    /// Two restarts for each statement would cost more than parallel appliers gain, if the next one follows this soon.
    private static let frequent: Duration = .seconds(60)
    private static let holds: ClosedRange<Duration> = .seconds(10) ... .seconds(960)

    var allowsParallel: Bool { current == nil }

    /// - Parameter held: The statement that the relay holds back, once all before it is applied.
    /// - Returns: Why the channel must restart; nil if it need not.
    mutating func observe(held: GTID?, applied: GTIDPosition, at now: Instant) -> String? {
        if let current {
            guard applied.covers(current.statement), now >= current.until else { return nil }
            self.current = nil
            returnedAt = now
            return "the channel returns to parallel appliers after a CREATE TABLE … SELECT"
        }
        guard let held else { return nil }
        let isFrequent: Bool = returnedAt.map { now - $0 < Self.frequent } ?? false
        hold = isFrequent ? min(max(hold * 2, Self.holds.lowerBound), Self.holds.upperBound) : .zero
        current = (held, now + hold)
        return "the channel restarts with one applier, for the CREATE TABLE … SELECT \(held)"
    }
}
