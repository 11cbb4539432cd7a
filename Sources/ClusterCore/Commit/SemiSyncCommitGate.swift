import DequeModule

/// Decides which captured transactions are proposed to the log, and when the server gets its semi-sync ACK: once they
/// are committed in the term in which they were proposed. (I1)
///
/// A pure state machine, shared by production and the simulator. The caller must act on each result immediately. A
/// commit allocates nothing.
public struct SemiSyncCommitGate: Sendable {
    /// Whether the server waits for semi-sync ACKs. False for Galera, which commits before the capture reads.
    private let holdsCommits: Bool
    /// The maximum number of transactions per batch (`wal.batch_size`).
    public var batchEntriesMax: Int

    /// The Raft term in which the binlog connection was opened; nil while disconnected. LSNs identify transactions only
    /// while this node leads that term.
    private var term: Term?
    /// The GTID position at the end of the log. Transactions that it covers are not proposed again.
    public private(set) var logged = GTIDPosition()
    /// The GTID position read on the current binlog connection. It only advances.
    private var read = GTIDPosition()
    /// The highest LSN that may hold a transaction from this server. Once it commits, all logged ones are committed.
    private var end = LSN.zero
    private var committed = LSN.zero
    /// Captured transactions that are not yet committed, in binlog order. The last `gathered` form the next batch.
    private var waiting: Deque<PendingCommit> = []
    public private(set) var waitingBytes = 0
    private var gathered = 0
    private var gatheredBytes = 0
    /// Whether the next batch holds a transaction fragment, which cannot share a batch.
    private var gathersFragment = false

    /// Transactions that awaited an ACK when a connection closed, in binlog order. If they commit before the reconnect,
    /// the server does not resend them but still waits.
    private var unanswered: [Transaction] = []
    /// The last ACK, repeated after a reconnect because it may have been lost. It must be dropped if the server
    /// restarts or is demoted: after a binlog reset it would acknowledge transactions not yet written.
    private var lastAcknowledged: SourceBinlogPosition?
    /// A binlog position to acknowledge as soon as this leader may acknowledge commits.
    private var owed: SourceBinlogPosition?
    private var holds: PauseReasons = []

    private struct PendingCommit {
        /// The LSN that must commit before the ACK; ``LSN/limit`` until the transaction is proposed.
        var lsn: LSN
        let transaction: Transaction
    }

    /// The uncommitted backlog at which binlog reading pauses. It resumes below half of this.
    static let backlogBytesMax = 32 << 20
    static let batchBytesMax = 1 << 20

    public init(holdsCommits: Bool, batchEntriesMax: Int) {
        self.holdsCommits = holdsCommits
        self.batchEntriesMax = batchEntriesMax
    }

    /// Whether all transactions captured on this and earlier connections are committed.
    public var isIdle: Bool { waiting.isEmpty && committed >= end }
    public var waitingCount: Int { waiting.count }
    /// The GTIDs of the oldest and newest captured transactions that are not yet committed.
    public var waitingGTIDs: (first: GTID, last: GTID)? {
        guard let first = waiting.first, let last = waiting.last else { return nil }
        return (first.transaction.gtid, last.transaction.gtid)
    }

    // MARK: Connections

    /// Records a new binlog connection. It must start at the quorum-committed position, which the server treats as an
    /// ACK of everything before it. (I7)
    ///
    /// - Parameter logged: The GTID position at `end`, the log's last LSN.
    /// - Parameter committed: The last committed transaction, if a previous agent process left the server waiting for
    ///   its ACK.
    public mutating func attach(
        at start: GTIDPosition, logged: GTIDPosition, end: LSN, in term: Term,
        acknowledging committed: SourceBinlogPosition? = nil
    ) {
        disconnect()
        (self.term, self.logged, self.end, read) = (term, logged, end, start)
        let unheard = unanswered.last { start.covers($0.gtid) }
        owed = committed ?? unheard?.position ?? owed ?? lastAcknowledged
        unanswered.removeAll { start.covers($0.gtid) }
    }

    /// Records that the binlog connection closed. The server's commits keep waiting for their ACKs.
    public mutating func disconnect() {
        waiting.removeLast(gathered)
        // Keep binlog order: transactions reread on this connection precede the remaining unanswered ones.
        unanswered.removeAll { read.covers($0.gtid) }
        unanswered.insert(contentsOf: waiting.lazy.map(\.transaction).filter(\.ackWanted), at: 0)
        waiting.removeAll()
        (waitingBytes, gathered, gatheredBytes) = (0, 0, 0)
        (term, read, end) = (nil, GTIDPosition(), .zero)
        holds.remove(.backlog)
    }

    /// Forgets all pending ACKs, because the server was demoted or restarted.
    public mutating func detach() {
        disconnect()
        (unanswered, lastAcknowledged, owed) = ([], nil, nil)
    }

    // MARK: Transactions

    public struct Transaction: Sendable, Hashable {
        public var gtid: GTID
        public var part: CapturedPartKind
        /// The binlog position at which the transaction ends.
        public var position: SourceBinlogPosition
        /// Whether the server requested a semi-sync ACK for the transaction.
        public var ackWanted: Bool
        public var bytes: Int

        public init(
            gtid: GTID, part: CapturedPartKind, position: SourceBinlogPosition, ackWanted: Bool, bytes: Int
        ) {
            (self.gtid, self.part, self.position) = (gtid, part, position)
            (self.ackWanted, self.bytes) = (ackWanted, bytes)
        }
    }

    /// What the caller must do with a captured transaction.
    public enum CaptureAction: Sendable, Hashable {
        /// Propose the pending batch, then submit the transaction again.
        case proposeFirst
        /// Add the transaction to the pending batch.
        case gather
        /// Ignore the transaction: it is already in the log, or was abandoned.
        case skip
        /// Raise an alarm: some of the transaction's changes exist only on this server.
        case reportIncident
        /// Close the binlog connection, because the server is misconfigured.
        case end(reason: String)
    }

    public mutating func captured(_ transaction: Transaction) -> CaptureAction {
        guard term != nil, transaction.part != .abandoned else { return .skip }
        if transaction.part == .incident {
            guard gathered == 0 else { return .proposeFirst }
            // The server expects the transaction's ACK at the end position of the incident event.
            awaitLogged(transaction)
            return holdsCommits ? .reportIncident : .skip
        }
        if read.covers(transaction.gtid) {
            guard holdsCommits else { return .skip }
            // `gtid_seq_no` can reuse a sequence number while `gtid_strict_mode` is off. The log would drop the
            // transaction as a duplicate.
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
        waiting.append(PendingCommit(lsn: .limit, transaction: transaction))
        waitingBytes += transaction.bytes
        gathered += 1
        gatheredBytes += transaction.bytes
        gathersFragment = transaction.part != .whole
        return .gather
    }

    private func fits(_ transaction: Transaction) -> Bool {
        transaction.part == .whole && !gathersFragment && gathered < batchEntriesMax
            && gatheredBytes + transaction.bytes <= Self.batchBytesMax
    }

    /// Queues the ACK for a transaction that is already in the log, to be sent once it is committed.
    private mutating func awaitLogged(_ transaction: Transaction) {
        guard transaction.ackWanted else { return }
        waiting.append(PendingCommit(lsn: end, transaction: transaction))
        waitingBytes += transaction.bytes
    }

    /// Whether the pending batch may be proposed: this node must still lead the term in which it connected. (I1)
    public func mayPropose(leading: Term?) -> Bool { term != nil && leading == term }

    /// Records that the pending batch was appended to the log, starting at LSN `first`.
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

    /// Records that the log is committed through `lsn`.
    ///
    /// - Parameter confirming: The term in which this node may acknowledge commits as leader, or nil.
    /// - Returns: The binlog position to acknowledge; nil if no ACK is due.
    public mutating func committed(through lsn: LSN, confirming: Term?) -> SourceBinlogPosition? {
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

    // MARK: Backpressure

    /// The reasons for which binlog reading is paused, which makes the server's commits wait.
    public struct PauseReasons: OptionSet, Sendable, Hashable {
        public let rawValue: UInt8
        public init(rawValue: UInt8) { self.rawValue = rawValue }

        /// Too much is captured and not yet committed, or not yet on this node's disk.
        public static let backlog = PauseReasons(rawValue: 1)
        /// The log has reached its size limit, or its disk is full.
        public static let disk = PauseReasons(rawValue: 2)
        /// Followers are too far behind with applying.
        public static let appliers = PauseReasons(rawValue: 4)
        /// The database's files are being synced for a DDL statement, or for a durability barrier.
        public static let syncing = PauseReasons(rawValue: 8)
    }

    /// Whether binlog reading is paused, so that commits are delayed deliberately.
    public var isHeld: Bool { !holds.isEmpty }
    public var hasBacklog: Bool { holds.contains(.backlog) }

    /// Sets or clears a reason to pause binlog reading.
    /// - Returns: true to resume reading, false to pause, nil for no change.
    public mutating func hold(_ hold: PauseReasons, _ isOn: Bool) -> Bool? {
        let was = isHeld
        if isOn { holds.formUnion(hold) } else { holds.subtract(hold) }
        return isHeld == was ? nil : was
    }

    /// Pauses or resumes binlog reading according to the backlog.
    /// - Parameter queuedBytes: Bytes not yet on the local disk. Faster followers may already have committed them.
    /// - Returns: true to resume reading, false to pause, nil for no change.
    public mutating func applyBackpressure(queuedBytes: Int) -> Bool? {
        let bytes = max(waitingBytes, queuedBytes)
        if bytes > Self.backlogBytesMax { return hold(.backlog, true) }
        return bytes < Self.backlogBytesMax / 2 ? hold(.backlog, false) : nil
    }
}

/// The kind of item that the binlog capture has read: a whole transaction, a fragment or a marker.
public enum CapturedPartKind: Sendable, Hashable {
    /// A complete transaction.
    case whole
    /// A large transaction comes as `first`, any number of `middle`, `last`, with the same GTID and with nothing between.
    case first, middle, last
    /// The server died before committing the transaction, so its fragments are void. Carries no events.
    case abandoned
    /// A binlog incident: the server could not log all changes of the previous transaction, which has the same GTID.
    /// This happens with non-transactional tables. Carries no events.
    case incident

    public var endsTransaction: Bool { self == .whole || self == .last }
}

/// Binlog coordinates at the primary that wrote a transaction: where the transaction ends.
public struct SourceBinlogPosition: Hashable, Sendable {
    /// The binlog's base name, at most 255 bytes of UTF-8.
    public var file: String
    public var offset: UInt64

    public init(file: String, offset: UInt64) {
        self.file = file
        self.offset = offset
    }
}
