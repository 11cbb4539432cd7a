import ClusterCore
import MariaDBWire
import Platform
import Probes

/// Why a node's binlog does not continue the log.
struct BinlogDefect: Error, Equatable, CustomStringConvertible {
    enum Kind {
        case purged
        /// The node has crashed since the end of the log.
        case crash
        /// The node has not logged the log's last transaction.
        case behind
        /// The node has another transaction under the GTID of the log's last one.
        case otherHistory
        /// The node is in step with its cluster, but its GTIDs repeat, jump or are shifted.
        case misnumbered
        /// `RESET MASTER` has deleted the node's binlogs, perhaps with transactions that the log lacks.
        case reset
    }

    let kind: Kind
    let description: String

    init(_ kind: Kind, _ description: String) { (self.kind, self.description) = (kind, description) }

    /// Nil if the error does not concern the contents of the binlog.
    init?(_ error: BinlogClientError) {
        if error.isDamagedEvent {
            self.init(.crash, "its binary log is damaged: \(error)")
        } else if [.positionPurged, .positionUnknown, .positionDiverged].contains(error.code) {
            self.init(error.code == .positionPurged ? .purged : .otherHistory, "\(error)")
        } else {
            return nil
        }
    }

    static let crash: BinlogDefect = BinlogDefect(.crash, "it did not stop cleanly, so its binary log may have a hole")
    static let reset: BinlogDefect = BinlogDefect(.reset, "its binary log was reset (RESET MASTER)")
}

/// Where one node's binlog meets the end of the log, and how far it can be read from there. (Decision 58)
struct BinlogResumePoint {
    let seen: GaleraObservation
    let end: LogEnd
    /// The node's sync point, if that precedes the end of the log.
    let syncPoint: BinlogSyncPoint?
    /// The transaction with which the stream must begin; nil if it begins after the end of the log.
    let anchor: LoggedTransaction?
    /// The sequence number after which the stream begins.
    private let start: UInt64
    /// Whether the binlog is too new to show a crash of the cluster, as after a state transfer.
    var mayHideCrash: Bool = false
    /// Whether the node has other binlogs than at its sync point although it has not restarted. Only a state transfer
    /// and `RESET MASTER` have that effect; a restore from a backup does not.
    let hasReplacedBinlogs: Bool

    init(_ seen: GaleraObservation, syncPoint: BinlogSyncPoint?, to end: LogEnd) {
        hasReplacedBinlogs = syncPoint.map { $0.nodeID == seen.nodeID && !$0.describes(seen) } ?? false
        let syncPoint = syncPoint.flatMap { $0.sequence <= end.sequence && $0.describes(seen) ? $0 : nil }
        let oldest = seen.binlogStart?.sequence(in: end.domain) ?? 0
        (self.seen, self.end, self.syncPoint) = (seen, end, syncPoint)
        anchor = end.anchor.flatMap { $0.gtid.sequence > max(oldest, syncPoint?.sequence ?? 0) ? $0 : nil }
        if let anchor {
            start = anchor.gtid.sequence - 1
        } else if let syncPoint, syncPoint.sequence == end.sequence {
            start = syncPoint.nodeSequence
        } else {
            start = end.sequence
        }
    }

    /// Whether there is more evidence than a GTID that the binlog meets the log.
    var hasEvidence: Bool { syncPoint != nil || anchor.map { seen.binlogState.position.covers($0.gtid) } == true }

    /// What the node synced both before and after its restarts.
    var syncing: GaleraObservation.Syncing {
        .init(
            binlog: seen.syncing.binlog && syncPoint?.syncing.binlog == true,
            engine: seen.syncing.engine && syncPoint?.syncing.engine == true)
    }
    var isUpSinceSyncPoint: Bool { syncPoint?.isCurrent(seen) == true }

    /// Whether a node whose counter has gone back has logged anything under it.
    func hasWrittenSinceEnd(_ now: GaleraObservation) -> Bool {
        if let syncPoint, syncPoint.sequence == end.sequence { return now.lastLogged != syncPoint.nodeSequence }
        return now.restarts.last.map(now.logged(since:))?.contains { $0.domain == end.domain } == true
    }

    private var restartsSinceSyncPoint: [BinlogRestart] { seen.restarts.filter { $0.file > syncPoint?.file ?? 0 } }
    /// The node's crashes since it was last compared with the log.
    var crashes: [BinlogRestart] { restartsSinceSyncPoint.filter { $0.cause == .crash } }

    /// The restarts that the stream would cross.
    var restartsAhead: [BinlogRestart] {
        if anchor == nil, syncPoint != nil { return restartsSinceSyncPoint }
        return restartsSinceSyncPoint.filter {
            $0.cause != .unknown && $0.state.position.sequence(in: end.domain) >= anchor?.gtid.sequence ?? end.sequence
        }
    }

    var crashAhead: BinlogRestart? { restartsAhead.first { $0.cause == .crash } }
    /// The last sequence number that the node logged before ``crashAhead``.
    var lastBeforeCrash: UInt64? { crashAhead?.state.position.sequence(in: end.domain) }

    /// What is known to be wrong before the stream is read. ``BinlogStreamCheck`` finds the rest.
    var defect: BinlogDefect? {
        // An ordinary server takes its GTID counter from its binlog, so its GTIDs prove nothing after a reset.
        if hasReplacedBinlogs, seen.isOrdinaryServer { return .reset }
        let need = BinlogRangeNeededByReader(after: end.position, domains: [end.domain])
        if let missing = need.missing(whenLogsBeginAfter: seen.binlogStart) { return BinlogDefect(.purged, missing) }
        if crashAhead != nil { return .crash }
        // A cluster that was created from a copy has the log's last transaction without having logged it.
        let held = crashes.isEmpty ? seen.position : seen.binlogState.position
        guard held.sequence(in: end.domain) < (anchor == nil ? start : end.sequence) else { return nil }
        return crashes.isEmpty ? BinlogDefect(.behind, "its binary log ends before the agent's log") : .crash
    }

    /// The position at which the stream is opened. Other domains are not shipped, and are read from their end.
    var startPosition: GTIDPosition {
        var position = seen.binlogPosition.excluding(end.domain)
        guard var own = anchor?.gtid ?? end.position[end.domain], start > 0 else { return position }
        own.sequence = min(start, seen.binlogState.position.sequence(in: end.domain))
        // After a renumbering with mixed server ids, several GTIDs have one sequence number. The newest is meant.
        let last = seen.binlogPosition[end.domain]
        if own.sequence == last?.sequence, let last { own = last }
        if let named = seen.binlogState.name(of: own) { position.advance(to: named) }
        return position
    }
}

extension BinlogClientError {
    /// Whether the server cannot read its own binlog any further, as where a power cut has torn an event.
    var isDamagedEvent: Bool { server?.code == 1236 && [.serverError, .eventTooLarge, .corruptEvent].contains(code) }
}
