import ClusterCore

/// Tells a replica channel that goes on after a restart from one that stops again and again at the same transaction.
struct ChannelFailures: Sendable, Equatable {
    private(set) var position = GTIDPosition()
    private(set) var reason = ""
    private var failures = 0
    /// So many attempts, about a second apart.
    private static let attemptsMax = 4

    private static let shortages = ["No space left on device", "Disk full", "Disk quota exceeded"]

    init() {}

    var isLasting: Bool { failures >= Self.attemptsMax }

    /// Rows are not as the leader's were: one is missing, or there already. If all followers say so, the leader may be the one that differs.
    /// Of accounts, routines and the like the leader's state counts, since clients have seen it.
    var isAboutRows: Bool {
        Self.rowErrors.contains { reason.hasPrefix("error \($0):") }
    }

    private static let rowErrors = [1032, 1062, 1451, 1452, 1761, 1762]

    /// - Parameter position: what the database had applied.
    mutating func stopped(at position: GTIDPosition, _ reason: String) {
        // It goes on when there is room again. A copy would need more of it.
        if Self.shortages.contains(where: reason.contains) { return }
        if position != self.position { failures = 0 }
        self.position = position
        self.reason = reason
        failures += 1
    }

    mutating func applied(_ position: GTIDPosition) {
        if failures > 0, position != self.position { self = ChannelFailures() }
    }
}
