import ClusterCore
import Dispatch
import Logging
import NIOCore
import NIOPosix
import ReplicatedLog
import WANLink

/// What the rest of the node hears from consensus. All on the ``NodeLoop``.
@NodeLoop
package protocol ConsensusObserver: AnyObject {
    func committed(through lsn: LSN)
    /// More of the log is on this node's disk.
    func written()
    func noticed(_ notice: RaftNotice)
}

/// Connects the ``ReplicatedLog`` with its peers, the clock and the disk's thread. Decides nothing.
@NodeLoop
package final class Consensus {
    package let replica: ReplicatedLog
    let network: PeerNetwork
    let logger: Logger
    package let threads: NIOThreadPool
    /// `link.compression = "lz4"`.
    let compressesForLinks: Bool
    private weak var observer: (any ConsensusObserver)?
    /// What was sent to each peer.
    package var feeds: [NodeNumber: PeerFeed] = [:]
    /// Why no more bulk can be taken in for now; the senders are told.
    package var obstacle: String? { didSet { reportQueuedBytes() } }
    /// The peers whose release can read a ``StandbyMessage``.
    package var knowStandby: Set<NodeNumber> = []
    private var ticker: RepeatedTask?
    /// Called with every tick of Raft's clock.
    package var onTick: (@NodeLoop () -> Void)?
    private var commitPushArmed = false
    var appendTime = AppendTimeLookup()
    private let metadataQueue = DispatchQueue(label: "log-metadata")
    /// ``mayConfirm`` as of the last tick.
    private var couldConfirm = false

    /// - Parameter failed: Called once, when the log cannot be written any more.
    package init(
        replica: ReplicatedLog, network: PeerNetwork, threads: NIOThreadPool, compressesForLinks: Bool, logger: Logger,
        failed: @escaping (String) -> Void
    ) {
        self.replica = replica
        self.network = network
        self.threads = threads
        self.compressesForLinks = compressesForLinks
        self.logger = logger
        replica.onFailure = { error in
            logger.critical(
                "cannot write the log; this agent stops. Check the disk, then start the agent again",
                metadata: ["error": "\(error)"])
            failed("\(error)")
        }
        replica.entries.notify { [weak self] notice in NodeLoop.enqueue { self?.durable(notice) } }
    }

    package nonisolated static var now: ClusterCore.Instant { .init(nanoseconds: DispatchTime.now().uptimeNanoseconds) }

    package var raft: Raft { replica.raft }
    /// The entries.
    package var log: Log { replica.entries }
    /// Whether clients may be told that their writes are committed. Not after the log has failed, whatever ``raft`` says then.
    package var mayConfirm: Bool { confirmingTerm(Self.now) != nil }
    /// The term in which that is so.
    func confirmingTerm(_ now: ClusterCore.Instant) -> Term? {
        replica.failure == nil && raft.mayConfirm(now) ? raft.leadingTerm : nil
    }

    package func start(observer: any ConsensusObserver, tickEvery interval: TimeAmount) {
        self.observer = observer
        applyMembership()
        ticker = NodeLoop.eventLoop.scheduleRepeatedTask(initialDelay: interval, delay: interval) { [weak self] _ in
            NodeLoop.assumeIsolated {
                self?.handle(.tick)
                self?.confirmWhenAllowed()
                self?.onTick?()
            }
        }
    }

    package func stop() { ticker?.cancel() }

    /// What a new leader has committed while the old one could still be trusted is confirmed now.
    private func confirmWhenAllowed() {
        let now = mayConfirm
        guard now != couldConfirm else { return }
        couldConfirm = now
        if now { observer?.committed(through: raft.committed) }
    }

    // MARK: In

    package func handle(_ event: RaftEvent) { carryOut(replica.handle(event, now: Self.now)) }

    private func durable(_ notice: DurableNotice) {
        reportQueuedBytes()
        carryOut(replica.durable(notice, now: Self.now))
        observer?.written()
    }

    package func received(control: ByteBuffer, from peer: NodeNumber) {
        do {
            let message = try RaftMessageCodec.decode(control).message
            if case .standby = message {
                knowStandby.insert(peer)
                // With a full disk, this node neither feeds its neighbours nor is fed.
                if obstacle != nil, raft.role != .leader { return }
            }
            carryOut(try replica.receive(message, from: peer, now: Self.now))
            if raft.role == .leader { pump(peer) }
        } catch {
            logger.warning(
                "ignored a message that this release cannot read; run the same release on all members",
                metadata: ["peer": "\(peer)", "error": "\(error)"])
        }
    }

    package func received(bulk: ByteBuffer, from peer: NodeNumber) {
        do {
            let decoded = try RaftMessageCodec.decode(bulk)
            var batches: [Batch] = []
            for var bytes in decoded.batches {
                batches.append(try Batch(parsing: &bytes, bytesMax: ReplicatedLog.batchBytesMax))
            }
            carryOut(try replica.receive(decoded.message, batches: batches, from: peer, now: Self.now))
        } catch {
            logger.warning(
                "cannot read log entries from a member; if it runs a newer release, upgrade this agent",
                metadata: ["peer": "\(peer)", "error": "\(error)"])
        }
        reportQueuedBytes()
    }

    /// Another member knows a newer membership: talk to whom it names.
    func told(_ record: MembershipRecord) { if replica.told(record) { applyMembership() } }

    /// What was received and is not on the disk yet counts against the senders' credit.
    private func reportQueuedBytes() { network.setBulk(heldBytes: log.queuedBytes, obstacle: obstacle) }

    // MARK: Proposals

    /// Appends entries to the log as the leader. They must fit one batch: whole transactions, or a single entry of another kind.
    ///
    /// - Returns: the LSN of the first entry.
    func propose(_ entries: [Entry]) throws -> LSN {
        let first = try replica.propose(entries)
        // The way over the followers' disks is the longer one, so it begins first.
        pumpAll()
        log.wake()
        return first
    }

    /// Puts a membership change into the log; it is in force at once and final when its LSN is committed.
    package func propose(_ membership: Membership) throws -> LSN {
        carryOut(try replica.propose(membership, now: Self.now))
        return raft.membershipLSN
    }

    /// This node's log begins at `baseline`: its database is being replaced by a copy that holds everything before.
    package func install(_ baseline: Baseline, asOf term: Term) {
        carryOut(replica.install(baseline, asOf: term, now: Self.now))
    }

    // MARK: Out

    private func carryOut(_ output: ReplicatedLog.Output) {
        for outbound in output.messages {
            if case .standby = outbound.message, !knowStandby.contains(outbound.to) { continue }
            network.sendControl(PeerMessage.encode(raft: RaftMessageCodec.encode(outbound.message)), to: outbound.to)
        }
        for notice in output.notices { take(notice) }
        // Clients wait for this; the followers do not.
        if let lsn = output.committed { observer?.committed(through: lsn) }
        for peer in output.pump { pump(peer) }
        armCommitPush()
        if output.hasUnwritten { log.wake() }
        writeMetadata()
    }

    private func writeMetadata() {
        guard let write = replica.nextMetadataWrite() else { return }
        metadataQueue.async {
            let result = write.run()
            NodeLoop.enqueue { self.carryOut(self.replica.written(write, result)) }
        }
    }

    private func armCommitPush() {
        guard let due = raft.commitPushDue, !commitPushArmed else { return }
        commitPushArmed = true
        NodeLoop.eventLoop.scheduleTask(deadline: NIODeadline.uptimeNanoseconds(due.nanoseconds)) { [weak self] in
            NodeLoop.assumeIsolated {
                self?.commitPushArmed = false
                self?.handle(.tick)
            }
        }
    }

    private func take(_ notice: RaftNotice) {
        if case .roleChanged(_, .leader, _, _) = notice { for peer in feeds.keys { feeds[peer]?.beginTerm() } }
        if case .membershipChanged = notice { applyMembership() }
        if case .membershipRolledBack = notice { applyMembership() }
        observer?.noticed(notice)
    }

    private func applyMembership() {
        let others = replica.membership.members.filter { $0.number != raft.node }
        network.setPeers(Dictionary(uniqueKeysWithValues: others.map { ($0.number, $0.address) }))
    }
}
