import ClusterCore
import Foundation
import Platform

/// The steps of a long operation. The ``SiteOperationRunner`` decides when they run.
@NodeLoop
protocol SiteOperationSteps: AnyObject, Sendable {
    var operation: SiteOperation { get }
    var progress: OperationProgress { get }
    /// After this many consecutive failures, the operation has failed.
    var attemptsMax: Int { get }
    /// When the operation must wind down; nil if it has no time limit.
    var deadline: Date? { get }

    /// One attempt. It continues where an earlier one has failed or was interrupted.
    func run() async throws
    func didFail(_ error: any Error)
    /// Unblocks the threads of the attempt in flight, whose task is being cancelled.
    func interrupt()
    /// Makes the next attempt skip to the last steps.
    func windDown(because reason: String) throws
    /// Removes what the operation would leave behind. No attempt is in flight, and this is repeated until it succeeds.
    func abandon(because reason: String) async throws
}

extension SiteOperationSteps {
    var deadline: Date? { nil }
    func interrupt() {}
    func windDown(because reason: String) { preconditionFailure("only a drill winds down, not \(operation)") }
}
