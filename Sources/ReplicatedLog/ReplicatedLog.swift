import ClusterCore
import NIOCore

/// One node's part in the replicated log: its entries, its vote and the membership on disk, and its say in the agreement.
///
/// It keeps one rule for everybody: **what others may hear is on disk before.** A method does all that ``Raft`` asks for, in
/// Raft's order, and returns what may be sent then (``Output``). Two things become durable later, so that a hung disk does not
/// block the caller. Entries are not acknowledged until ``durable(_:now:)`` reports them. After a change of the term or the
/// vote, nothing is sent until ``written(_:_:)`` reports that it is on disk.
///
/// After the first write that fails it is closed. It takes nothing in and says nothing more, so that another node leads: nobody
/// knows what the disk has kept.
///
/// Used by one caller at a time, the agent's loop or a simulation. ``entries`` may be read from any thread.
public final class ReplicatedLog {
    public internal(set) var raft: Raft
    public let entries: Log
    public private(set) var metadata: LogMetadata
    /// Why it is closed; nil while it works.
    public private(set) var failure: WALError?
    /// Called once, when a write has failed.
    public var onFailure: ((WALError) -> Void)?
    /// Called before entries are cut off because the cluster went on without this node (``RaftEvent/forceMembership(_:bytes:)``), with the
    /// first of them. Clients may have been told that they were written. When it throws, the log is closed and keeps them.
    public var onAbandoned: ((LSN) throws(WALError) -> Void)?

    private let files: MetadataFiles
    private let codec: Codec
    private var marked: LSN
    /// What the next ``MetadataWrite`` must contain.
    private var unwritten: (metadata: Bool, committed: LSN?) = (false, nil)
    /// Of the last ``MetadataWrite``.
    private var version: UInt64 = 0
    private var isWriting = false
    /// The version of the write that makes the term and the vote durable; nil when they are.
    private var voteVersion: UInt64?
    /// What waits for that write. Raft repeats messages that are lost, so only the newest are kept.
    private var held = Output()
    private static let heldMessagesMax = 64

    /// How large a batch from a peer may be.
    public static let batchBytesMax = 65 << 20

    /// What the caller does next. All that it relies on is on disk.
    public struct Output: Sendable {
        public var messages: [OutboundMessage] = []
        /// Peers for which ``nextAppend(to:bytesMax:)`` may have something.
        public var pump: [NodeNumber] = []
        /// The new commit index, when it moved.
        public var committed: LSN?
        public var notices: [RaftNotice] = []
        /// Entries were added that are not on disk: ``Log/wake()`` its thread.
        public var hasUnwritten = false
    }

    /// - Parameter codec: how this node's own entries are stored.
    public init(_ stored: StoredLog, timing: RaftConfiguration, codec: Codec, now: Instant)
        throws(WALError)
    {
        var timing = timing
        timing.node = stored.metadata.identity.number
        raft = Raft(
            configuration: timing, hardState: stored.metadata.hardState, log: try stored.summary(),
            memberships: stored.memberships, committed: stored.committed, now: now)
        entries = stored.entries
        metadata = stored.metadata
        files = MetadataFiles(metadata: stored.file, mark: stored.mark)
        marked = stored.committed
        self.codec = codec
    }

    /// Who belongs to the cluster, as far as this node was ever told. A node that is still catching up knows more than its own
    /// entries say.
    public var membership: Membership {
        guard let told = metadata.told, told.position.lsn > raft.membershipLSN || raft.membership.members.isEmpty else {
            return raft.membership
        }
        return told.membership
    }

    /// Where ``membership`` stands in the log.
    public var membershipLSN: LSN { max(raft.membershipLSN, metadata.told?.position.lsn ?? .zero) }

    /// The newest membership that is known to be final.
    public var committedMembership: MembershipRecord? {
        raft.membershipRecords.last { $0.position.lsn <= raft.committed }
    }

    // MARK: In

    public func handle(_ event: RaftEvent, now: Instant) -> Output {
        guard failure == nil else { return Output() }
        return carryOut(raft.handle(event, now: now), arriving: [])
    }

    /// Takes a peer's message in. - Parameter batches: What came with an append.
    public func receive(
        _ message: RaftMessage, batches: [Batch] = [], from peer: NodeNumber, now: Instant
    ) throws(WALError) -> Output {
        guard failure == nil else { return Output() }
        guard case .append(var append) = message else {
            return carryOut(raft.handle(.message(from: peer, message), now: now), arriving: [])
        }
        // Truncating the log waits for the disk, and follows a change of term. It is put off until the new term is on disk,
        // which shows that the disk works. The leader sends the entries again.
        let mayTruncate = append.prev.lsn < raft.last && (append.term > raft.term || voteVersion != nil)
        let batches = mayTruncate ? [] : batches
        append.batches = []
        for batch in batches { append.batches.append(try batch.descriptor()) }
        return carryOut(raft.handle(.message(from: peer, .append(append)), now: now), arriving: batches)
    }

    /// Takes in what ``Log`` says of the disk.
    public func durable(_ notice: DurableNotice, now: Instant) -> Output {
        switch notice.result {
        case .failure(let error):
            close(error)
            return Output()
        case .success(let lsn):
            // One of an earlier generation speaks of entries that were cut since.
            guard notice.generation == entries.generation, let term = raft.log.term(at: lsn) else { return Output() }
            return handle(.durable(LogPosition(lsn: lsn, term: term)), now: now)
        }
    }

    // MARK: Proposals

    /// Adds entries as the leader. They must fit one batch: whole transactions, or a single entry of another kind. They are not on
    /// disk yet; send them to the peers first, which takes longer, and then wake the log. While the disk is too far behind, this
    /// throws ``WALError/queueFull(queuedBytes:limit:)``.
    ///
    /// - Returns: the LSN of the first entry.
    public func propose(_ new: [Entry]) throws -> LSN {
        if let failure { throw WALError.failed(cause: failure) }
        guard raft.role == .leader else { throw ProposeError.notLeader(hint: raft.leader) }
        // Encoded first: what is no batch must not become part of Raft's log.
        let batch = try encode(new, first: raft.last.next, codec: codec)
        try entries.checkRoom(for: batch)
        let descriptor = try raft.propose(count: new.count, bytes: batch.bytes.readableBytes)
        precondition(
            descriptor.end == LogPosition(lsn: batch.last, term: batch.term), "\(descriptor) is not \(batch.header)")
        do throws(WALError) { try entries.append(batch, wakes: false) } catch {
            close(error)
            throw error
        }
        return descriptor.first
    }

    /// Adds a membership change. It is in force at once, and final when ``Raft/membershipLSN`` is committed.
    public func propose(_ membership: Membership, now: Instant) throws -> Output {
        if let failure { throw WALError.failed(cause: failure) }
        let bytes = try Entry(membership: membership).body.readableBytes
        return carryOut(try raft.propose(membership, bytes: bytes, now: now), arriving: [])
    }

    /// What to answer to a node that wants to join; this node leads. A `change` is to be proposed, and the applicant is welcome when
    /// it is committed.
    public func admission(of joining: Member, now: Instant) -> Admission {
        guard raft.noOpCommitted, raft.membershipLSN <= raft.committed else { return .changePending }
        return Admission.decide(joining, into: raft.membership) { raft.isSilent($0, now) }
    }

    private func encode(_ new: [Entry], first: LSN, codec: Codec) throws(WALError) -> Batch {
        try Batch.encode(new, first: first, term: raft.term, codec: codec, appendedMs: entries.nextAppendedMs())
    }

    // MARK: Baselines

    /// The local database has been replaced by a copy: the log goes on from there. What it holds after the baseline stays, if it
    /// holds the baseline's entry. A crash in between leaves the old log or the new one.
    ///
    /// - Parameter term: The one that the copy's source was in when it knew the baseline to be committed.
    public func install(_ baseline: Baseline, asOf term: Term, now: Instant) -> Output {
        guard failure == nil else { return Output() }
        let event = RaftEvent.provisioned(through: baseline.position, baseline.membership, asOf: term)
        return carryOut(raft.handle(event, now: now), arriving: [], baseline: baseline)
    }

    private func restart(at baseline: Baseline) throws(WALError) {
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

    /// Another member tells a membership that is committed. It counts for whom this node talks to; its own entries decide about
    /// votes.
    /// - Returns: whether it is news.
    public func told(_ record: MembershipRecord) -> Bool {
        guard failure == nil, record.position.lsn > membershipLSN else { return false }
        metadata.told = record
        unwritten.metadata = true
        return true
    }

    /// Keeps the newest committed membership, as soon as its entry is on this disk: purging may take that entry later.
    private func keepMembership() {
        let kept = metadata.membership?.position.lsn ?? .zero
        guard raft.membershipLSN > kept else { return }
        let final = min(raft.committed, raft.durable)
        guard let record = raft.membershipRecords.last(where: { $0.position.lsn <= final }), record.position.lsn > kept
        else { return }
        metadata.membership = record
        unwritten.metadata = true
    }

    /// Lets the next start know how far the log must reach. Call it now and then; it does not wait for the disk.
    ///
    /// It fails when somebody has deleted the log's folder, although files that are open can still be written.
    public func markCommitted() {
        let final = min(raft.committed, raft.durable)
        guard voteVersion == nil, final > marked else { return }
        (marked, unwritten.committed) = (final, final)
    }

    /// Whether the metadata on disk is outdated. Entries must not be purged then: it may lack their membership.
    public var hasUnwrittenMetadata: Bool { unwritten.metadata || isWriting }

    /// What to write next; nil if there is nothing, or a write is in flight. Ask after every other call.
    public func nextMetadataWrite() -> MetadataWrite? {
        guard failure == nil, !isWriting, unwritten.metadata || unwritten.committed != nil else { return nil }
        isWriting = true
        return takeUnwritten()
    }

    /// Takes in the result of ``MetadataWrite/run()``, and returns the messages that waited for it.
    public func written(_ write: MetadataWrite, _ result: Result<Void, WALError>) -> Output {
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

    private func takeUnwritten() -> MetadataWrite {
        version += 1
        defer { unwritten = (false, nil) }
        return MetadataWrite(
            version: version, metadata: unwritten.metadata ? metadata : nil, committed: unwritten.committed,
            files: files)
    }

    var isVoteDurable: Bool { voteVersion == nil }

    // MARK: Out

    /// Does what Raft decided, in its order: vote, log, and only then words.
    private func carryOut(_ effects: RaftEffects, arriving: [Batch], baseline: Baseline? = nil) -> Output {
        do throws(WALError) {
            if let state = effects.hardState {
                metadata.hardState = state
                unwritten.metadata = true
                voteVersion = version + 1
            }
            if effects.restartLogAfter != nil {
                guard let baseline else { preconditionFailure("the log is to begin anew without a baseline") }
                try restart(at: baseline)
            }
            if let lsn = effects.truncateAfter {
                if let term = entries.term(at: lsn.next), term.era < raft.term.era { try onAbandoned?(lsn.next) }
                try entries.truncate(after: lsn)
            }
            for descriptor in effects.store {
                guard let batch = arriving.first(where: { $0.first == descriptor.first }) else {
                    preconditionFailure("Raft stores a batch that did not arrive: \(descriptor)")
                }
                try entries.append(batch, wakes: false)
            }
            if let own = effects.append {
                let entry = try own.membership.map { membership throws(WALError) in try Entry(membership: membership) }
                try entries.append(try encode([entry ?? .noOp], first: own.first, codec: .none), wakes: false)
            }
        } catch {
            close(error)
            return Output()
        }
        keepMembership()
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
