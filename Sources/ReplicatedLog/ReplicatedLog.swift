import ClusterCore
import NIOCore

/// Runs ``Raft`` on one node's persistent storage: entries, term, vote and membership.
///
/// It enforces **persist before send**. Each method executes Raft's effects in order and returns what may be sent
/// (``Output``). Two writes are asynchronous, so that a hung disk does not block the caller. Entries are not
/// acknowledged until ``durable(_:now:)`` reports them. After a change of term or vote, nothing is sent until
/// ``written(_:_:)`` reports that it is on disk.
///
/// After a failed write the disk's contents are unknown, so the log ignores all input and sends nothing. Another node
/// then leads.
///
/// Not thread-safe, except that ``entries`` may be read from any thread.
public final class ReplicatedLog {
    public internal(set) var raft: Raft
    public let entries: Log
    public private(set) var metadata: LogMetadata
    /// The write error that stopped this log; nil while it is healthy.
    public private(set) var failure: WALError?
    /// Called once, when the first disk write fails.
    public var onFailure: ((WALError) -> Void)?
    /// Called with the first LSN to be truncated after a forced recovery elsewhere
    /// (``RaftInput/forceMembership(_:bytes:)``). These entries may have been acknowledged to clients. If it throws,
    /// the log stops and keeps them.
    public var onAbandoned: ((LSN) throws(WALError) -> Void)?
    /// Called before an elected leader replaces the uncommitted entries from this LSN on. It may throw too.
    public var onTruncating: ((LSN) throws(WALError) -> Void)?

    private let files: RaftMetadataWriter
    private let codec: CompressionCodec
    private var marked: LSN
    /// What the next ``RaftMetadataWrite`` must contain.
    private var unwritten: (metadata: Bool, committed: LSN?) = (false, nil)
    /// The version of the latest ``RaftMetadataWrite``.
    private var version: UInt64 = 0
    private var isWriting = false
    /// The version of the write that makes the term and the vote durable; nil when they are.
    private var voteVersion: UInt64?
    /// Messages withheld until the term and vote are durable. Raft retransmits, so only the newest are kept.
    private var held = Output()
    private static let heldMessagesMax = 64

    /// How large a batch from a peer may be.
    public static let batchBytesMax = 65 << 20

    /// The results of a Raft step that the caller must act on. Everything they depend on is already durable.
    public struct Output: Sendable {
        public var messages: [OutboundRaftMessage] = []
        /// Peers for which ``nextAppend(to:bytesMax:)`` may have something.
        public var pump: [NodeNumber] = []
        /// The new commit index, if it advanced.
        public var committed: LSN?
        public var notices: [RaftOperatorNotice] = []
        /// Whether entries were queued for writing. If so, the caller must call ``Log/wake()``.
        public var hasUnwritten = false
    }

    /// - Parameter codec: The compression for entries that this node proposes.
    public init(_ stored: OpenedRaftLog, timing: RaftSettings, codec: CompressionCodec, now: Instant)
        throws(WALError)
    {
        var timing = timing
        timing.node = stored.metadata.identity.number
        raft = Raft(
            configuration: timing, hardState: stored.metadata.hardState, log: try stored.summary(),
            memberships: stored.memberships, committed: stored.committed, now: now)
        entries = stored.entries
        metadata = stored.metadata
        files = RaftMetadataWriter(metadata: stored.file, mark: stored.mark)
        marked = stored.committed
        self.codec = codec
    }

    /// The newest membership known from the local log or from peers. While catching up, it may be ahead of the log.
    public var membership: Membership { toldMembership?.membership ?? raft.membership }
    public var membershipLSN: LSN { max(raft.membershipLSN, toldMembership?.position.lsn ?? .zero) }

    /// The membership that a peer has sent; nil unless it is newer than the one in the log.
    private var toldMembership: MembershipRecord? {
        guard let told = metadata.told else { return nil }
        guard let own = raft.membershipRecords.last, !own.membership.members.isEmpty else { return told }
        return told.supersedes(own) ? told : nil
    }

    /// The newest membership known to be committed.
    public var committedMembership: MembershipRecord? {
        raft.membershipRecords.last { $0.position.lsn <= raft.committed }
    }

    // MARK: Events and messages

    public func handle(_ event: RaftInput, now: Instant) -> Output {
        guard failure == nil else { return Output() }
        return execute(raft.handle(event, now: now), arriving: [])
    }

    /// Handles a Raft message from a peer. `batches` is the payload of an append.
    public func receive(
        _ message: RaftMessage, batches: [LogBatch] = [], from peer: NodeNumber, now: Instant
    ) throws(WALError) -> Output {
        guard failure == nil else { return Output() }
        guard case .append(var append) = message else {
            return execute(raft.handle(.message(from: peer, message), now: now), arriving: [])
        }
        // Truncating the log waits for the disk, and follows a change of term. It is put off until the new term is on disk,
        // which shows that the disk works. The leader sends the entries again.
        let mayTruncate = append.prev.lsn < raft.last && (append.term > raft.term || voteVersion != nil)
        let batches = mayTruncate ? [] : batches
        append.batches = []
        for batch in batches { append.batches.append(try batch.descriptor()) }
        return execute(raft.handle(.message(from: peer, .append(append)), now: now), arriving: batches)
    }

    /// Handles the log writer's report of a completed or failed sync.
    public func durable(_ notice: WALSyncNotice, now: Instant) -> Output {
        switch notice.result {
        case .failure(let error):
            close(error)
            return Output()
        case .success(let lsn):
            // A notice from an earlier generation may refer to truncated entries.
            guard notice.generation == entries.generation, let term = raft.log.term(at: lsn) else { return Output() }
            return handle(.durable(RaftLogPosition(lsn: lsn, term: term)), now: now)
        }
    }

    // MARK: Proposals

    /// Appends entries as the leader. They must fit one batch: whole transactions, or a single entry of another kind.
    /// The caller should send them to the peers first, which takes longer, and then wake the log writer. Throws
    /// ``WALError/queueFull(queuedBytes:limit:)`` while the disk lags too far.
    ///
    /// - Returns: The LSN of the first entry.
    ///
    /// - Parameter isTimed: False for transactions that committed too long ago to be dated by the present time.
    public func propose(_ new: [RaftLogEntry], isTimed: Bool = true) throws -> LSN {
        if let failure { throw WALError.failed(cause: failure) }
        guard raft.role == .leader else { throw ProposeError.notLeader(hint: raft.leader) }
        // Encode first, so that entries that cannot form a batch never reach Raft's log.
        let batch = try encode(new, first: raft.last.next, codec: codec, isTimed: isTimed)
        try entries.checkRoom(for: batch)
        let descriptor = try raft.propose(count: new.count, bytes: batch.bytes.readableBytes)
        precondition(
            descriptor.end == RaftLogPosition(lsn: batch.last, term: batch.term), "\(descriptor) is not \(batch.header)"
        )
        do throws(WALError) { try entries.append(batch, wakes: false) } catch {
            close(error)
            throw error
        }
        return descriptor.first
    }

    /// The change takes effect immediately, and is final once ``Raft/membershipLSN`` is committed.
    public func propose(_ membership: Membership, now: Instant) throws -> Output {
        if let failure { throw WALError.failed(cause: failure) }
        let bytes = try RaftLogEntry(membership: membership).body.readableBytes
        return execute(try raft.propose(membership, bytes: bytes, now: now), arriving: [])
    }

    /// Decides a join request, as the leader. The caller proposes any resulting change, and accepts the node once it is
    /// committed.
    public func admission(of joining: Member, now: Instant) -> JoinDecision {
        guard raft.noOpCommitted, raft.membershipLSN <= raft.committed else { return .changePending }
        return JoinDecision.decide(joining, into: raft.membership) { $0 != raft.node && raft.isSilent($0, now) }
    }

    private func encode(_ new: [RaftLogEntry], first: LSN, codec: CompressionCodec, isTimed: Bool = true)
        throws(WALError) -> LogBatch
    {
        let appendedMs = isTimed ? entries.nextAppendedMs() : nil
        return try LogBatch.encode(new, first: first, term: raft.term, codec: codec, appendedMs: appendedMs)
    }

    // MARK: Baselines

    /// Continues the log from `baseline` after the local database was replaced by a copy. If the log contains the
    /// baseline's entry, later entries are kept. A crash leaves either the old log or the new one.
    ///
    /// - Parameter term: The term in which the donor knew the baseline to be committed.
    public func install(_ baseline: RaftSnapshotMetadata, asOf term: Term, now: Instant) -> Output {
        guard failure == nil else { return Output() }
        let event = RaftInput.provisioned(through: baseline.position, baseline.membership, asOf: term)
        return execute(raft.handle(event, now: now), arriving: [], baseline: baseline)
    }

    /// Cuts a diverged log back to `shared`, which must end a batch. The caller has exported the later entries.
    public func rewind(to shared: RaftLogPosition, _ membership: MembershipRecord, now: Instant) -> Output {
        handle(.rewound(to: shared, membership), now: now)
    }

    /// The entries go last. If a crash leaves them, they no longer count as committed, and the leader replaces them.
    private func removeCommitted(after lsn: LSN) throws(WALError) {
        version += 1
        unwritten.committed = nil
        try files.write(version) { () throws(WALError) in
            metadata.membership = committedMembership
            try files.metadata.save(metadata)
            marked = min(marked, lsn)
            try files.mark.save(marked, isSynced: true)
            try entries.truncate(after: lsn)
        }
    }

    private func restart(at baseline: RaftSnapshotMetadata) throws(WALError) {
        version += 1
        unwritten.committed = nil
        try files.write(version) { () throws(WALError) in
            metadata.installing = baseline
            try files.metadata.save(metadata)
            try entries.reset(to: baseline)
            try files.mark.save(baseline.position.lsn, isSynced: true)
            marked = baseline.position.lsn
            metadata.finishInstalling(baseline)
            try files.metadata.save(metadata)
        }
    }

    // MARK: Memberships and commits on disk

    /// Records a committed membership received from another member. It determines which peers this node connects to;
    /// voting still follows the local log.
    /// - Returns: Whether it is newer than the known membership.
    public func updateMembership(_ record: MembershipRecord) -> Bool {
        let known: MembershipRecord? = toldMembership ?? raft.membershipRecords.last
        guard failure == nil, known.map(record.supersedes) ?? (record.position.lsn > .zero) else { return false }
        metadata.told = record
        unwritten.metadata = true
        return true
    }

    /// Copies the newest committed and durable membership into the metadata, because its entry may be purged later.
    private func saveCommittedMembership() {
        let kept = metadata.membership?.position.lsn ?? .zero
        guard raft.membershipLSN > kept else { return }
        let final = min(raft.committed, raft.durable)
        guard let record = raft.membershipRecords.last(where: { $0.position.lsn <= final }), record.position.lsn > kept
        else { return }
        metadata.membership = record
        unwritten.metadata = true
    }

    /// Schedules a write of the commit index, so that recovery knows how far the log must reach. Call it periodically.
    ///
    /// The write also detects a deleted log directory, which writes to open files would not.
    public func markCommitted() {
        let final = min(raft.committed, raft.durable)
        guard voteVersion == nil, final > marked else { return }
        (marked, unwritten.committed) = (final, final)
    }

    /// Whether the metadata on disk is outdated. Entries must not be purged then: it may lack their membership.
    public var hasUnwrittenMetadata: Bool { unwritten.metadata || isWriting }

    /// Nil if no metadata write is needed or one is in flight. Check after each call to another method.
    public func nextMetadataWrite() -> RaftMetadataWrite? {
        guard failure == nil, !isWriting, unwritten.metadata || unwritten.committed != nil else { return nil }
        isWriting = true
        return takeUnwritten()
    }

    /// Handles the result of ``RaftMetadataWrite/run()`` and returns the messages that waited for it.
    public func written(_ write: RaftMetadataWrite, _ result: Result<Void, WALError>) -> Output {
        isWriting = false
        if case .failure(let error) = result { close(error) }
        guard failure == nil, let voteVersion, write.version >= voteVersion, write.metadata != nil else {
            return Output()
        }
        defer { (self.voteVersion, held) = (nil, Output()) }
        held.pump = raft.peers.map(\.peer)
        return held
    }

    /// Writes the metadata and the committed mark on the calling thread, before the log is closed.
    public func flushMetadata() {
        markCommitted()
        unwritten.metadata = true
        if failure == nil, case .failure(let error) = takeUnwritten().run() { close(error) }
    }

    private func takeUnwritten() -> RaftMetadataWrite {
        version += 1
        defer { unwritten = (false, nil) }
        return RaftMetadataWrite(
            version: version, metadata: unwritten.metadata ? metadata : nil, committed: unwritten.committed,
            files: files)
    }

    var isVoteDurable: Bool { voteVersion == nil }

    // MARK: Raft effects

    /// Executes Raft's effects in the required order: term and vote, then log changes, then messages.
    private func execute(_ effects: RaftEffects, arriving: [LogBatch], baseline: RaftSnapshotMetadata? = nil) -> Output
    {
        do throws(WALError) {
            if let state = effects.hardState {
                metadata.hardState = state
                unwritten.metadata = true
                voteVersion = version + 1
            }
            if effects.restartLogAfter != nil {
                guard let baseline else { preconditionFailure("the log cannot be reset without a baseline") }
                try restart(at: baseline)
            }
            if let lsn = effects.rewindTo { try removeCommitted(after: lsn) }
            if let lsn = effects.truncateAfter {
                if let term = entries.term(at: lsn.next), term.era < raft.term.era {
                    try onAbandoned?(lsn.next)
                } else {
                    try onTruncating?(lsn.next)
                }
                try entries.truncate(after: lsn)
            }
            for descriptor in effects.store {
                guard let batch = arriving.first(where: { $0.first == descriptor.first }) else {
                    preconditionFailure("Raft stores a batch that did not arrive: \(descriptor)")
                }
                try entries.append(batch, wakes: false)
            }
            if let own = effects.append {
                let entry = try own.membership.map { membership throws(WALError) in
                    try RaftLogEntry(membership: membership)
                }
                try entries.append(try encode([entry ?? .noOp], first: own.first, codec: .none), wakes: false)
            }
        } catch {
            close(error)
            return Output()
        }
        saveCommittedMembership()
        if !isVoteDurable { held.messages = (held.messages + effects.messages).suffix(Self.heldMessagesMax) }
        return Output(
            messages: isVoteDurable ? effects.messages : [], pump: effects.pump, committed: effects.committed,
            notices: effects.notices,
            hasUnwritten: !effects.store.isEmpty || effects.append != nil)
    }

    private func close(_ error: WALError) {
        guard failure == nil else { return }
        failure = error
        onFailure?(error)
    }
}

/// Replication to peers is pulled: the caller asks for the next append whenever a peer's link has capacity.
extension ReplicatedLog {
    public enum NextAppend {
        case send(AppendEntriesPlan, [LogBatch])
        /// The batches are not cached. Read them with the blocking ``Log/read(from:bytesMax:)``, and check
        /// ``isWanted(_:by:)`` before sending.
        case read(AppendEntriesPlan)
    }

    /// The next append for `peer`; nil if it is up to date or a reply is outstanding. Call ``sent(_:_:to:)`` after
    /// sending, then ask again.
    public func nextAppend(to peer: NodeNumber, bytesMax: Int) -> NextAppend? {
        guard failure == nil, isVoteDurable, let request = raft.nextAppend(to: peer) else { return nil }
        guard request.mayCarryEntries else { return .send(request, []) }
        return entries.cached(from: request.prev.lsn.next, bytesMax: bytesMax).map {
            .send(request, request.carried(of: $0))
        }
            ?? .read(request)
    }

    /// Whether `request` is still the next append for `peer`: the term or next index can change during a disk read.
    public func isWanted(_ request: AppendEntriesPlan, by peer: NodeNumber) -> Bool {
        guard failure == nil, isVoteDurable, let now = raft.nextAppend(to: peer) else { return false }
        return now.prev == request.prev && now.term == request.term && now.mayCarryEntries
    }

    /// Records that an append was sent. Returns false if the request was stale; the caller should then stop sending.
    @discardableResult
    public func sent(_ request: AppendEntriesPlan, _ batches: [LogBatch], to peer: NodeNumber) -> Bool {
        raft.sent(request, to: peer, through: batches.last?.last ?? request.prev.lsn)
    }
}

extension AppendEntriesPlan {
    /// The subset of `batches`, which follow ``prev``, that this append may include.
    public func carried(of batches: [LogBatch]) -> [LogBatch] {
        forwardsThrough == nil ? batches : batches.filter { mayCarry($0.last) }
    }
}

extension MembershipRecord {
    /// A forced takeover begins a new era, and the log that it abandons may have gone further.
    fileprivate func supersedes(_ other: MembershipRecord) -> Bool {
        (position.term.era, position.lsn) > (other.position.term.era, other.position.lsn)
    }
}
