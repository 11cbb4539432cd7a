import ClusterCore
import Probes

/// Compares a dump connection's place in the binlog with the end of that binlog. (I18)
///
/// GTIDs cannot show that a stream has stopped. After `RESET MASTER`, the server uses old GTIDs again, and its dump
/// thread may wait at the end of a deleted file and send heartbeats. Offsets also leave no doubt about writes that are
/// not shipped: those are either in the stream, or not in the binlog.
struct BinlogStreamProgress {
    /// Why a stream that has stopped will not continue.
    enum Fault: Equatable {
        /// The binlog ends before the place that the stream has reached.
        case binlogReset
        /// The server reports that it has sent everything, although its binlog has more.
        case eventsWithheld
    }

    private struct Stall {
        let since: Instant
        let heartbeats: UInt64
        var hasBinlogShrunk: Bool = false
    }

    private var position: NodeBinlogOffset?
    private var stall: Stall?
    /// Nil while the stream may still continue, as when the server is searching a large binlog.
    private(set) var fault: Fault?

    /// Two heartbeats arrive in this time, and each gives the stream's exact position.
    private static let confirmationTime: Duration = .seconds(1)

    /// Whether the stream has not moved between two probes, although it is not at the end of the binlog.
    var isStalled: Bool { stall != nil }

    /// Call this after each probe of the node, which has found `binlogEnd`.
    mutating func probed(binlogEnd: NodeBinlogOffset, stream: NodeBinlogOffset, heartbeats: UInt64, now: Instant) {
        // A stream that has moved since the previous probe may be further than this probe has seen.
        guard exchange(&position, with: stream) == stream, stream != binlogEnd else {
            stall = nil
            fault = nil
            return
        }
        var current: Stall = stall ?? Stall(since: now, heartbeats: heartbeats)
        if binlogEnd < stream { current.hasBinlogShrunk = true }
        stall = current
        guard now - current.since >= Self.confirmationTime else { return }
        fault = current.hasBinlogShrunk ? .binlogReset : heartbeats >= current.heartbeats + 2 ? .eventsWithheld : nil
    }
}
