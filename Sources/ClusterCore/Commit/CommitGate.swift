import DequeModule

/// Decides which of a server's transactions go into the log, and when the server may commit them: as soon as the log has committed them
/// in the term in which they were proposed. (I1)
///
/// A pure value. Each event is a method, and what it returns is to be done at once. The captures and the simulator run the same one.
/// Nothing is allocated for a commit.
public struct CommitGate: Sendable {
    /// Whether the server waits for acknowledgements. A Galera cluster has committed what is read from it.
    private let holdsCommits: Bool
    /// `wal.batch_size`
    public var batchEntriesMax: Int

    /// In which the connection was made; nil without one. An LSN means the same transaction only as long as this node leads that term.
    private var term: Term?
    /// What the log holds; a transaction that comes again is not proposed again.
    public private(set) var logged = GTIDPosition()
    /// How far this connection has read. The GTIDs of a domain only rise.
    private var read = GTIDPosition()
    /// The last LSN that may belong to this server. What the log had before is committed when this is.
    private var end = LSN.zero
    private var committed = LSN.zero
    /// What the server waits for, in the order of its binlog; at the end what is gathered for the next batch.
    private var waiting: Deque<Waiting> = []
    public private(set) var waitingBytes = 0
    private var gathered = 0
    private var gatheredBytes = 0
    /// A piece of a transaction is a batch of its own.
    private var gathersPiece = false

    /// What it waited for when a connection ended, in the order of its binlog. Whatever of that is committed by the time of the next
    /// one, the server does not send again, and still waits for.
    private var unanswered: [Transaction] = []
    /// The last acknowledgement, to be sent again after a reconnect: the server may not have heard it, and does not ask twice. It means
    /// nothing to a server that was restarted or demoted since: its binlog may have begun anew, and would take it as an ACK of what it
    /// has not even written.
    private var lastAcknowledged: SourcePosition?
    /// To be acknowledged as soon as this leader may confirm anything.
    private var owed: SourcePosition?
    private var holds: Holds = []

    private struct Waiting {
        /// ``LSN/limit`` until it is in the log.
        var lsn: LSN
        let transaction: Transaction
    }

    /// Above this much captured and not yet committed the server is read no further; below half of it, it is read again.
    static let backlogBytesMax = 32 << 20
    static let batchBytesMax = 1 << 20

    public init(holdsCommits: Bool, batchEntriesMax: Int) {
        self.holdsCommits = holdsCommits
        self.batchEntriesMax = batchEntriesMax
    }

    /// Everything that was captured is committed, on this connection and before.
    public var isIdle: Bool { waiting.isEmpty && committed >= end }
    public var waitingCount: Int { waiting.count }
    /// The first and the last transaction that wait.
    public var waitingGTIDs: (first: GTID, last: GTID)? {
        guard let first = waiting.first, let last = waiting.last else { return nil }
        return (first.transaction.gtid, last.transaction.gtid)
    }

    // MARK: Connections

    /// A connection is made at the quorum-committed position: the server takes it as an ACK of everything before it. (I7)
    ///
    /// - Parameter logged: the position at the end of the log, which is at `end`.
    /// - Parameter acknowledging: the last committed transaction of a server that an earlier process of this agent left waiting.
    public mutating func attach(
        at start: GTIDPosition, logged: GTIDPosition, end: LSN, in term: Term,
        acknowledging committed: SourcePosition? = nil
    ) {
        disconnect()
        (self.term, self.logged, self.end, read) = (term, logged, end, start)
        let unheard = unanswered.last { start.covers($0.gtid) }
        owed = committed ?? unheard?.position ?? owed ?? lastAcknowledged
        unanswered.removeAll { start.covers($0.gtid) }
    }

    /// The connection has ended. Commits go on waiting at the server.
    public mutating func disconnect() {
        waiting.removeLast(gathered)
        // What was read again stands before what was not.
        unanswered.removeAll { read.covers($0.gtid) }
        unanswered.insert(contentsOf: waiting.lazy.map(\.transaction).filter(\.ackWanted), at: 0)
        waiting.removeAll()
        (waitingBytes, gathered, gatheredBytes) = (0, 0, 0)
        (term, read, end) = (nil, GTIDPosition(), .zero)
        holds.remove(.backlog)
    }

    /// The server is a primary no more, or another process: it waits for nothing that is known here.
    public mutating func detach() {
        disconnect()
        (unanswered, lastAcknowledged, owed) = ([], nil, nil)
    }

    // MARK: Transactions

    public struct Transaction: Sendable, Hashable {
        public var gtid: GTID
        public var part: CapturedPart
        /// Where it ends in the server's binlog.
        public var position: SourcePosition
        /// Whether the server waits for the answer to it.
        public var ackWanted: Bool
        public var bytes: Int

        public init(gtid: GTID, part: CapturedPart, position: SourcePosition, ackWanted: Bool, bytes: Int) {
            (self.gtid, self.part, self.position) = (gtid, part, position)
            (self.ackWanted, self.bytes) = (ackWanted, bytes)
        }
    }

    /// What is to be done with a transaction.
    public enum Intake: Sendable, Hashable {
        /// Propose what is gathered, as one batch; then ask again.
        case proposeFirst
        /// Gather it for the next batch.
        case gather
        /// Nothing: the log has it already, or it is void.
        case skip
        /// Raise the alarm: only this server has some of its changes.
        case reportIncident
        /// End the connection: the server is not as it must be.
        case end(reason: String)
    }

    public mutating func captured(_ transaction: Transaction) -> Intake {
        guard term != nil, transaction.part != .abandoned else { return .skip }
        if transaction.part == .incident {
            guard gathered == 0 else { return .proposeFirst }
            // The server waits for the answer to its transaction at the end of this event.
            awaitLogged(transaction)
            return holdsCommits ? .reportIncident : .skip
        }
        if read.covers(transaction.gtid) {
            guard holdsCommits else { return .skip }
            // Possible with `gtid_seq_no` while `gtid_strict_mode` is off. To the log this would be a transaction that it has.
            return .end(
                reason: "it wrote \(transaction.gtid) behind a later transaction; gtid_strict_mode must be ON")
        }
        let isLogged = logged.covers(transaction.gtid)
        guard gathered == 0 || !isLogged && fits(transaction) else { return .proposeFirst }
        if transaction.part.endsTransaction { read.advance(to: transaction.gtid) }
        if isLogged {
            awaitLogged(transaction)
            return .skip
        }
        waiting.append(Waiting(lsn: .limit, transaction: transaction))
        waitingBytes += transaction.bytes
        gathered += 1
        gatheredBytes += transaction.bytes
        gathersPiece = transaction.part != .whole
        return .gather
    }

    private func fits(_ transaction: Transaction) -> Bool {
        transaction.part == .whole && !gathersPiece && gathered < batchEntriesMax
            && gatheredBytes + transaction.bytes <= Self.batchBytesMax
    }

    /// The log has it: to be acknowledged when, or as soon as, it is committed.
    private mutating func awaitLogged(_ transaction: Transaction) {
        guard transaction.ackWanted else { return }
        waiting.append(Waiting(lsn: end, transaction: transaction))
        waitingBytes += transaction.bytes
    }

    /// Whether what is gathered may go into the log of a node that leads `leading`. (I1)
    public func mayPropose(leading: Term?) -> Bool { term != nil && leading == term }

    /// What was gathered is in the log, from `first` on.
    public mutating func proposed(at first: LSN) {
        var lsn = first
        for index in (waiting.count - gathered)..<waiting.count {
            waiting[index].lsn = lsn
            let transaction = waiting[index].transaction
            if transaction.part.endsTransaction { logged.advance(to: transaction.gtid) }
            end = lsn
            lsn = lsn.next
        }
        (gathered, gatheredBytes) = (0, 0)
    }

    // MARK: Acknowledgements

    /// The log is committed through `lsn`.
    ///
    /// - Parameter confirming: the term that this node leads and may confirm writes in; nil when there is none.
    /// - Returns: through where the server may commit; nil when nothing is new.
    public mutating func committed(through lsn: LSN, confirming: Term?) -> SourcePosition? {
        guard term != nil, confirming == term else { return nil }
        committed = lsn
        var last = owed
        owed = nil
        while let first = waiting.first, first.lsn <= lsn {
            if first.transaction.ackWanted { last = first.transaction.position }
            waitingBytes -= first.transaction.bytes
            waiting.removeFirst()
        }
        if let last { lastAcknowledged = last }
        return last
    }

    // MARK: Reading

    /// Why the server is not read; its commits wait meanwhile.
    public struct Holds: OptionSet, Sendable, Hashable {
        public let rawValue: UInt8
        public init(rawValue: UInt8) { self.rawValue = rawValue }

        /// Too much is captured and not yet committed, or not yet on this node's disk.
        public static let backlog = Holds(rawValue: 1)
        /// There is no room for more in the log, or on its disk.
        public static let disk = Holds(rawValue: 2)
        /// Followers are too far behind with applying.
        public static let appliers = Holds(rawValue: 4)
        /// The files of a DDL statement are being synced.
        public static let schemaFiles = Holds(rawValue: 8)
    }

    /// Whether commits wait on purpose.
    public var isHeld: Bool { !holds.isEmpty }
    public var hasBacklog: Bool { holds.contains(.backlog) }

    /// - Returns: whether the server is read from now on; nil when that is as before.
    public mutating func hold(_ hold: Holds, _ isOn: Bool) -> Bool? {
        let was = isHeld
        if isOn { holds.formUnion(hold) } else { holds.subtract(hold) }
        return isHeld == was ? nil : was
    }

    /// - Parameter queuedBytes: what this node's disk has not written yet. The followers may be quicker, and commit it before.
    /// - Returns: as ``hold(_:_:)``.
    public mutating func weigh(queuedBytes: Int) -> Bool? {
        let bytes = max(waitingBytes, queuedBytes)
        if bytes > Self.backlogBytesMax { return hold(.backlog, true) }
        return bytes < Self.backlogBytesMax / 2 ? hold(.backlog, false) : nil
    }
}
