import ClusterCore
import NIOCore
import Probes
import ReplicatedLog

/// Which of its own transactions in the log a site has, according to the seqno that InnoDB recovered. (I23)
struct RecoveredState: Sendable {
    /// The last row transactions that the site has, oldest first.
    private(set) var kept: [LoggedTransaction] = []
    /// How many of the newest of them follow each other without a statement, which may have changed their tables.
    private(set) var comparableCount: Int = 0
    /// The oldest transaction that the site has lost; nil if it has all.
    private(set) var firstLost: LoggedTransaction?
    private(set) var lostCount: Int = 0
    /// The lost transactions, newest first; nil if they are too large to hold.
    private(set) var lost: [LoggedTransaction]? = []
    private var lostBytes: Int = 0
    /// Whether a transaction without a seqno is lost, or may be. It can have taken effect all the same.
    private(set) var isNearStatement: Bool = false
    /// Whether InnoDB is past every seqno that is accounted for, so that it may have transactions that the log lacks.
    private(set) var isAhead: Bool = false
    /// Whether older transactions than ``kept`` were left out, which a crash can have taken too.
    private var hasOlder: Bool = false

    /// How many seqnos the bootstraps and joins after a crash are assumed to use up.
    static let membershipChangesMax: UInt64 = 16
    static let keptMax: Int = 4_096
    static let keptBytesMax: Int = 16 << 20

    /// Reads the log, and so blocks.
    ///
    /// - Parameter idle: A moment at which the log had all of the site's writes.
    init(seqno: UInt64, idle: NumberedSeqno?, _ end: LogEnd, _ log: Log) throws {
        let reached = idle.flatMap { $0.seqno <= seqno && $0.sequence <= end.sequence ? $0 : nil }
        var tail = try end.tail(of: log)
        var unplaced: [LoggedTransaction] = []
        var next = try tail.next()
        while let transaction = next, transaction.gtid.sequence > reached?.sequence ?? 0,
            transaction.seqno.map({ $0 > seqno }) ?? true
        {
            unplaced.append(transaction)
            isNearStatement = isNearStatement || transaction.seqno == nil || transaction.isStatement
            if transaction.seqno != nil { lose(exchange(&unplaced, with: [])) }
            next = try tail.next()
        }
        // Each statement has taken one seqno.
        let placed = min(seqno, max(next?.seqno ?? 0, reached?.seqno ?? 0))
        lose(unplaced.dropLast(Int(clamping: seqno - placed)))
        isAhead = firstLost == nil && seqno > max(placed, idle?.sequence == end.sequence ? idle?.seqno ?? 0 : 0)
        var (bytes, isPastStatement) = (0, false)
        while let transaction = next, let events = transaction.events, kept.count < Self.keptMax,
            bytes < Self.keptBytesMax
        {
            if transaction.seqno == nil || transaction.isStatement {
                isPastStatement = true
            } else {
                kept.insert(transaction, at: 0)
                if !isPastStatement { comparableCount += 1 }
            }
            bytes += events.readableBytes
            next = try tail.next()
        }
        hasOlder = next != nil
    }

    /// Whether the loss reaches back as far as the rows were compared, so that nothing shows where it begins.
    var isLossUnbounded: Bool { firstLost != nil && kept.isEmpty && hasOlder }

    /// Corrects the state, because the rows show that the site lacks the last `count` of ``kept`` too.
    mutating func loseLast(_ count: Int) {
        lose(kept.suffix(count).reversed())
        kept.removeLast(count)
    }

    /// Corrects the state, because the rows show that the site has the oldest `count` of ``lost``.
    mutating func regainFirst(_ count: Int) {
        lost?.removeLast(count)
        (firstLost, lostCount) = (lost?.last, lostCount - count)
    }

    private mutating func lose(_ newestFirst: [LoggedTransaction]) {
        firstLost = newestFirst.last ?? firstLost
        lostCount += newestFirst.count
        for transaction in newestFirst { lostBytes += transaction.events?.readableBytes ?? Self.keptBytesMax }
        if lostBytes < Self.keptBytesMax { lost?.append(contentsOf: newestFirst) } else { lost = nil }
    }
}
