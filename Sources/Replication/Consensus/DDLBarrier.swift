import ClusterCore
import Platform

/// Keeps the relay from sending row changes while DDL before them is still running somewhere.
@NodeLoop
package protocol DDLBarrier: AnyObject, Sendable {
    /// Whether all DDL that was sent has finished. When this becomes true, the barrier calls ``BinlogRelay/resume()``.
    var isOpen: Bool { get }
    func didSend(ddl: GTID)
}
