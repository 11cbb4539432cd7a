/// Distinguishes a stalled operation from a slow one, by periodic checks.
///
/// It counts checks, not time, so a host that was suspended as a whole finds no stall when it resumes.
public struct OperationStallDetector: Sendable {
    private var operation: UInt64?
    /// The consecutive checks that found the same operation in flight, and no progress of any other.
    public private(set) var idleChecks = 0

    public init() {}

    /// - Parameters:
    ///   - operation: Identifies the oldest operation in flight; nil if there is none.
    ///   - hasProgressed: Whether other work on the same resource has completed since the last check.
    public mutating func check(inFlight operation: UInt64?, hasProgressed: Bool) {
        idleChecks = operation != nil && operation == self.operation && !hasProgressed ? idleChecks + 1 : 0
        self.operation = operation
    }
}
