import ClusterCore
import MariaDBWire
import Orphans
import Probes

/// Checks each of a site's transactions in a binlog stream, so that none is missed or dropped as a duplicate. (I23)
struct BinlogStreamCheck {
    /// The transaction that must come first; nil once it has.
    private(set) var anchor: LoggedTransaction?
    /// The node's restarts that the stream has yet to cross.
    private(set) var restarts: ArraySlice<BinlogRestart>
    private let logged: UInt64
    private let comparesRows: Bool
    private var last: UInt64
    /// Whether the stream begins at a renumbering, whose markers all have the same sequence number.
    private var isAtMarkers: Bool

    init(_ resumePoint: BinlogResumePoint) {
        (anchor, restarts) = (resumePoint.anchor, resumePoint.restartsAhead[...])
        (logged, last) = (
            resumePoint.end.sequence, resumePoint.anchor.map { $0.gtid.sequence - 1 } ?? resumePoint.end.sequence
        )
        // A bootstrap can give a lost transaction's seqno and GTID to another one.
        comparesRows = !resumePoint.isUpSinceSyncPoint
        isAtMarkers = last == resumePoint.end.floor
    }

    /// Returns whether the log lacks the transaction.
    mutating func admit(_ transaction: CapturedTransaction) throws(BinlogDefect) -> Bool {
        guard transaction.part != .abandoned, transaction.part != .incident else { return true }
        let gtid = transaction.gtid
        if isAtMarkers, gtid.sequence == last, Self.isMarker(transaction) { return false }
        isAtMarkers = false
        while let restart = restarts.first, restart.file <= NodeBinlogOffset(name: transaction.file, offset: 0).file {
            if restart.cause == .crash { throw .crash }
            // A node that runs without its GTID settings counts its cluster's writes, but logs them in another domain.
            guard gtid.sequence <= last + 1 else {
                throw BinlogDefect(
                    .misnumbered, "after a restart, its binary log lacks the transactions before \(gtid)")
            }
            restarts.removeFirst()
        }
        if let anchor { try match(transaction, with: anchor) }
        guard gtid.sequence > last else {
            throw BinlogDefect(.misnumbered, "it logged \(gtid) after the sequence number \(last)")
        }
        if transaction.part.endsTransaction { (last, anchor) = (gtid.sequence, nil) }
        return gtid.sequence > logged
    }

    private func match(_ transaction: CapturedTransaction, with anchor: LoggedTransaction) throws(BinlogDefect) {
        let other = BinlogDefect(
            .otherHistory, "its binary log does not have the transaction \(anchor.gtid) of the log")
        guard transaction.gtid.sequence == anchor.gtid.sequence else { throw other }
        guard transaction.part.endsTransaction else { return }
        let read = LoggedTransaction(
            transaction.gtid, endingWith: transaction.events, isWhole: transaction.part == .whole)
        guard read.seqno == anchor.seqno else { throw other }
        guard comparesRows, let ours = anchor.events, let theirs = read.events else { return }
        guard DecodedBinlogTransaction(ours).digest == DecodedBinlogTransaction(theirs).digest else { throw other }
    }

    private static func isMarker(_ transaction: CapturedTransaction) -> Bool {
        let decoded: DecodedBinlogTransaction = DecodedBinlogTransaction(transaction.events)
        return !decoded.changes.isEmpty && decoded.applicationChanges.isEmpty
    }
}
