import ClusterCore
import Probes

/// Distinguishes a replica channel that stopped once from one that keeps stopping at the same transaction.
struct RepeatedReplicaErrorTracker {
    private var last: (position: GTIDPosition, count: Int, reason: String)?

    /// How many errors at one position count as persistent. A certification conflict, or a node that leaves its
    /// cluster, stops the applier only once.
    private static let errorsMax = 2
    /// How many stops without an error count as persistent. An administrator's `STOP SLAVE` causes such a stop too.
    private static let silentStopsMax = 3

    /// - Returns: why the channel stopped, and whether starting it again is useless.
    mutating func record(
        _ channel: ReplicaStatusRow, of seen: GaleraObservation, at node: String, hasBacklog: Bool
    ) -> (reason: String, isPersistent: Bool) {
        let count = (last?.position == seen.slavePosition ? last?.count ?? 0 : 0) + 1
        let place = "\(node), after \(seen.slavePosition)"
        var stop = (reason: "\(node): it was stopped", isPersistent: false)
        if let failure = channel.sqlFailure, !channel.isApplying {
            stop = ("\(place), error \(failure.errno): \(failure.message)", count >= Self.errorsMax)
        } else if let failure = channel.ioFailure {
            stop.reason = "\(node): error \(failure.errno): \(failure.message)"
        } else if !hasBacklog {
            return stop
        } else if !channel.isApplying, count >= Self.silentStopsMax {
            stop = ("\(place): \(Self.writeSetLimits(seen))", true)
        }
        last = (seen.slavePosition, count, stop.reason)
        return stop
    }

    /// Why the channel stopped, if it has applied nothing since.
    func unresolved(at position: GTIDPosition) -> String? { last?.position == position ? last?.reason : nil }

    /// Galera reports nothing in `SHOW SLAVE STATUS` when it refuses a write set.
    private static func writeSetLimits(_ seen: GaleraObservation) -> String {
        let rows = seen.writeSetRowsMax > 0 ? " or wsrep_max_ws_rows (\(seen.writeSetRowsMax))" : ""
        return "the applier stops at the next transaction without an error. That happens when a transaction exceeds "
            + "wsrep_max_ws_size (\(seen.writeSetBytesMax) bytes)\(rows). Raise the limit on all nodes of this site "
            + "above the primary site's value; the node's error log has details"
    }
}
