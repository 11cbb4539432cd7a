/// Keeps the agent from repairing the same thing every second when that does not help.
struct RepairBackoff: Sendable {
    private(set) var reason: String?
    private var attempts = 0
    private var notBefore = ContinuousClock.now
    private static let pauseMax = 30

    init() {}

    /// Attempts that did not last.
    var isFailing: Bool { attempts > 3 }

    mutating func mayTry(_ reason: String) -> Bool {
        if reason != self.reason { (self.reason, attempts, notBefore) = (reason, 0, .now) }
        guard ContinuousClock.now >= notBefore else { return false }
        attempts += 1
        if attempts > 2 { notBefore = .now + .seconds(min(Self.pauseMax, 1 << min(attempts, 5))) }
        return true
    }

    /// Everything was as it must be. Whoever changes it again at once is still the same.
    mutating func succeeded() {
        if reason != nil, ContinuousClock.now >= notBefore + .seconds(10) { self = RepairBackoff() }
    }
}
