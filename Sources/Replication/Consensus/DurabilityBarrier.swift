import ClusterCore
import Platform

/// Returns a server that skips syncs to full durability, before the capture or the relay passes on a transaction that
/// InnoDB's redo log does not cover. See ``DurabilityMachine``.
@NodeLoop
package protocol DurabilityBarrier: AnyObject, Sendable {
    /// Whether such a transaction, which ends at `lsn` at the latest, may pass now. If not, this starts the barrier.
    func admits(through lsn: LSN) -> Bool
    /// Waits until it is worth calling ``admits(through:)`` again. Throws if the barrier has failed.
    func waitForBarrier() async throws
}
