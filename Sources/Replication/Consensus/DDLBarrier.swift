import ClusterCore
import MariaDBWire
import Platform

/// Keeps the relay from sending row changes while DDL before them is still running somewhere, and from sending DDL that
/// would damage a state transfer.
@NodeLoop
package protocol DDLBarrier: AnyObject, Sendable {
    /// Whether all DDL that was sent has finished. When this becomes true, the barrier calls ``BinlogRelay/resume()``.
    var isOpen: Bool { get }
    /// Whether DDL may be sent now. If not, the barrier calls ``BinlogRelay/resume()`` when it may.
    func admitsDDL() -> Bool
    /// - Parameter statement: Nil unless the transaction is one DDL statement that has succeeded.
    func didSend(ddl: GTID, _ statement: BinlogDDLStatement?)
}

package enum GaleraDDLOrder {
    /// Whether a later write can overtake this DDL on a Galera node. `ALTER TABLE` is certified with the table's foreign
    /// key parents, so their writes wait for it. Any other statement or spelling counts as unsafe. (decision 64)
    package static func canBeOvertaken(_ statement: String) -> Bool {
        statement.split(maxSplits: 2, whereSeparator: \.isWhitespace).prefix(2).map { $0.lowercased() }
            != ["alter", "table"]
    }
}
