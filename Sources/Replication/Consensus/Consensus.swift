import ClusterCore
import Config
import Dispatch
import Logging
import NIOCore
import Platform
import ReplicatedLog
import WANLink

/// The capture that feeds the log while this node leads.
@NodeLoop
package protocol LeaderBinlogCapture: AnyObject, Sendable {
    var intake: BinlogProposer { get }
    /// More of the log is on this node's disk, so backpressure may end.
    func logSynced()
    /// Stops capturing, and forgets the commits that wait for an ACK.
    func detach()
}

/// Decides with which members this node exchanges Raft messages. The others are dropped, as on a broken link.
@NodeLoop
package protocol RaftMessageGate: AnyObject, Sendable {
    func admitsMessages(with peer: NodeNumber) -> Bool
    func connected(_ peer: NodeNumber)
}

/// Connects the ``ReplicatedLog`` to the network, the clock and the disk. Each commit goes from here directly to the
/// capture, which sends the ACK, and to the relay.
@NodeLoop
package final class Consensus: NodeComponent {
    package let environment: NodeEnvironment
    package let relay: BinlogRelay
    package weak var source: (any LeaderBinlogCapture)?
    package weak var gate: (any RaftMessageGate)?
    package let claims: LogClaims
    package private(set) lazy var members = MembershipAdministration(self)
    package internal(set) var feeds: [NodeNumber: PeerReplicationProgress] = [:]

    let replica: ReplicatedLog
    let network: any PeerTransport
    /// Whether `link.compression` is `"lz4"`.
    let compressesForLinks: Bool
    /// The peers whose release can read a ``LogForwardingControlMessage``.
    private var standbyCapablePeers: Set<NodeNumber> = []
    /// Nil before the start and after the stop.
    private var ticker: (due: ClusterCore.Instant, timer: ScheduledTimer)?
    private var commitPushArmed = false
    private let writesInline: Bool
    private let syncNotices = SyncNoticeMailbox()
    private let metadataQueue = DispatchQueue(label: "log-metadata")
    /// ``ClusterView/mayConfirm`` as of the last tick or heartbeat.
    private var couldConfirm = false

    /// - Parameters:
    ///   - writesInline: Writes the log on the node's loop, which makes a test on a simulated disk deterministic.
    ///   - failed: Called once, when the log cannot be written any more.
    package init(_ environment: NodeEnvironment, writesInline: Bool = false, failed: @escaping (String) -> Void) {
        self.environment = environment
        replica = environment.cluster.replica
        network = environment.peers.transport
        compressesForLinks = environment.configuration.link.compression == .lz4
        relay = BinlogRelay(environment)
        claims = LogClaims(environment)
        self.writesInline = writesInline
        replica.onFailure = { [logger] error in
            logger.critical(
                "cannot write the log; this agent stops. Check the disk, then start the agent again",
                metadata: ["error": "\(error)"])
            failed("\(error)")
        }
        replica.entries.notify { [weak self, syncNotices] notice in
            if syncNotices.put(notice) { NodeLoop.enqueue { self?.takeSyncNotice() } }
        }
    }

    var raft: Raft { replica.raft }
    /// The capture whose commits wait for a quorum; nil on a witness and on a bridge.
    package var capture: SemiSyncBinlogCapture? { source as? SemiSyncBinlogCapture }
    package var log: Log { replica.entries }

    /// - Parameter exportAbandoned: Saves the entries from an LSN on, before a forced recovery discards them.
    package func start(as member: any PeerMessengerDelegate, exportAbandoned: @escaping @NodeLoop (LSN) -> WALError?) {
        precondition(ticker == nil, "consensus is already running")
        cluster.localMember = member
        cluster.listeningSince = clock.now
        replica.onAbandoned = { first throws(WALError) in
            if let error = NodeLoop.assumeIsolated({ exportAbandoned(first) }) { throw error }
        }
        applyMembership()
        relay.committed(through: raft.committed)
        armTicker(at: nextTick)
    }

    /// Calls `save` before an elected leader replaces the uncommitted entries from an LSN on. If it returns an
    /// error, the log stops and keeps them.
    package func beforeTruncating(_ save: @escaping @NodeLoop (LSN) -> WALError?) {
        replica.onTruncating = { first throws(WALError) in
            if let error = NodeLoop.assumeIsolated({ save(first) }) { throw error }
        }
    }

    package func beginShutdown() { cluster.isStopping = true }

    package func stop() {
        ticker.take()?.timer.cancel()
        replica.flushMetadata()
    }

    private var nextTick: ClusterCore.Instant {
        raft.nextTick(clock.now, interval: Duration(configuration.raftTickInterval))
    }

    private func armTicker(at due: ClusterCore.Instant) {
        ticker?.timer.cancel()
        let timer = clock.schedule(at: due) { [weak self] in
            guard let self else { return }
            tick()
            if ticker != nil { armTicker(at: nextTick) }
        }
        ticker = (due, timer)
    }

    /// Brings the next tick forward if Raft's state has become less settled.
    private func reviewTicker() {
        guard let armed = ticker?.due, case let due = nextTick, due < armed else { return }
        armTicker(at: due)
    }

    private func tick() {
        takeSyncNotice()
        handle(.tick)
        reviewLease()
    }

    private func reviewLease() {
        // A new leader holds its ACKs until the old leader's lease has expired.
        if cluster.mayConfirm != couldConfirm {
            couldConfirm.toggle()
            if couldConfirm { committed(through: raft.committed) }
        }
        cluster.publish(.tick)
    }

    private func committed(through lsn: LSN) {
        source?.intake.committed(through: lsn)
        relay.committed(through: lsn)
        members.committed(through: lsn)
        cluster.publish(.committed(through: lsn))
    }

    // MARK: Input

    func handle(_ event: RaftInput) {
        apply(replica.handle(event, now: clock.now))
        if event != .tick { reviewTicker() }
    }

    func admits(_ peer: NodeNumber) -> Bool { gate?.admitsMessages(with: peer) ?? true }

    private func takeSyncNotice() { if let notice = syncNotices.take() { durable(notice) } }

    private func durable(_ notice: WALSyncNotice) {
        reportQueuedBytes()
        apply(replica.durable(notice, now: clock.now))
        source?.logSynced()
    }

    /// Handles the control messages that concern replication, and ignores the others.
    package func received(_ message: PeerMessage, from peer: NodeNumber) {
        switch message {
        case .raft(let bytes): if admits(peer) { received(control: bytes, from: peer) }
        case .report(let bytes): received(report: bytes, from: peer)
        case .membership(let bytes): received(membership: bytes, from: peer)
        case .tokens, .rebuild: break
        }
    }

    private func received(control: ByteBuffer, from peer: NodeNumber) {
        do {
            let message = try RaftMessageCodec.decode(control).message
            if case .standby = message {
                standbyCapablePeers.insert(peer)
                // A node with a full disk neither forwards entries within its site nor receives them.
                if cluster.isDiskFull, raft.role != .leader { return }
            }
            apply(try replica.receive(message, from: peer, now: clock.now))
            if raft.role == .leader { pump(peer) }
            switch message {
            case .heartbeat, .heartbeatReply: reviewLease()
            case .append, .appendReply, .standby, .timeoutNow, .voteReply, .voteRequest: break
            }
        } catch {
            logger.warning(
                "ignored a message that this release cannot read; run the same release on all members",
                metadata: ["peer": "\(peer)", "error": "\(error)"])
        }
    }

    package func received(bulk: ByteBuffer, from peer: NodeNumber) {
        guard admits(peer) else { return reportQueuedBytes() }
        do {
            let decoded = try RaftMessageCodec.decode(bulk)
            var batches: [LogBatch] = []
            for var bytes in decoded.batches {
                batches.append(try LogBatch(parsing: &bytes, bytesMax: ReplicatedLog.batchBytesMax))
            }
            apply(try replica.receive(decoded.message, batches: batches, from: peer, now: clock.now))
        } catch {
            logger.warning(
                "cannot read log entries from a member; if it runs a newer release, upgrade this agent",
                metadata: ["peer": "\(peer)", "error": "\(error)"])
        }
        reportQueuedBytes()
    }

    /// Takes in a membership that a peer has sent ahead of the log, and connects to its members.
    private func received(membership: ByteBuffer, from peer: NodeNumber) {
        do { if replica.updateMembership(try membership.decodeJSON(MembershipRecord.self)) { applyMembership() } } catch
        {
            logger.warning(
                """
                cannot read a membership list that another member sent, so it is ignored; run the same release on all \
                members
                """, metadata: ["peer": "\(peer)", "error": "\(error)"])
        }
    }

    private func received(report bytes: ByteBuffer, from peer: NodeNumber) {
        do {
            let report = try bytes.decodeJSON(PeerStatusReport.self)
            if report.siteTakeover == nil { standbyCapablePeers.remove(peer) } else { standbyCapablePeers.insert(peer) }
            peers.received(report, from: peer)
        } catch { logger.debug("cannot read a report", metadata: ["peer": "\(peer)", "error": "\(error)"]) }
    }

    /// Discards the report of a peer whose agent has exited.
    ///
    /// - Parameter failsOver: If that peer leads, an election starts without waiting for the timeout.
    package func agentExited(_ peer: NodeNumber, failsOver: Bool) {
        cluster.reports[peer] = nil
        cluster.routingChanged()
        if failsOver { handle(.processEnded(peer)) }
    }

    /// Charges received entries that are not on disk yet against the senders' credit.
    func reportQueuedBytes() {
        network.setBulk(heldBytes: log.queuedBytes, obstacle: cluster.isDiskFull ? "its disk is full" : nil)
    }

    // MARK: Proposals

    /// Appends entries to the log as the leader. They must fit one batch: whole transactions, or a single entry of another kind.
    ///
    /// - Returns: the LSN of the first entry.
    func propose(_ entries: [RaftLogEntry], isTimed: Bool = true) throws -> LSN {
        let first = try replica.propose(entries, isTimed: isTimed)
        precondition(first > raft.committed, "the new entry \(first) counts as committed, through \(raft.committed)")
        // Replication takes longer than the local write, so it starts first.
        pumpAll()
        writeEntries()
        return first
    }

    /// Puts a membership change into the log; it is in force at once and final when its LSN is committed.
    package func propose(_ membership: Membership) throws -> LSN {
        apply(try replica.propose(membership, now: clock.now))
        return raft.membershipLSN
    }

    /// This node's log begins at `baseline`: its database is being replaced by a copy that holds everything before.
    package func install(_ baseline: RaftSnapshotMetadata, asOf term: Term) {
        apply(replica.install(baseline, asOf: term, now: clock.now))
    }

    /// Lets a diverged log follow the leader's again after `shared`, and keeps the entries up to there if it can.
    package func rewindLog(to shared: RaftLogPosition, _ membership: MembershipRecord) throws {
        guard try log.read(from: shared.lsn.next, bytesMax: 1).first?.first == shared.lsn.next else {
            // A log cannot be cut within a batch.
            let state: GTIDState = try log.state(through: shared.lsn)
            return install(
                RaftSnapshotMetadata(position: shared, membership: membership, state: state), asOf: raft.term)
        }
        apply(replica.rewind(to: shared, membership, now: clock.now))
    }

    // MARK: Output

    private func apply(_ output: ReplicatedLog.Output) {
        for outbound in output.messages where admits(outbound.to) {
            if case .standby = outbound.message, !standbyCapablePeers.contains(outbound.to) { continue }
            network.sendControl(PeerMessage.encode(raft: RaftMessageCodec.encode(outbound.message)), to: outbound.to)
        }
        for notice in output.notices { take(notice) }
        if !output.notices.isEmpty { reviewTicker() }
        // A follower's write is on the path of a commit, and its database's work is not.
        if output.hasUnwritten { writeEntries() }
        // Acknowledge commits before sending to followers, because clients are waiting.
        if output.committed != nil { committed(through: raft.committed) }
        for peer in output.pump { pump(peer) }
        armCommitPush()
        writeMetadata()
        if syncNotices.setAwaited(raft.awaitsOwnSync) { takeSyncNotice() }
    }

    private func writeEntries() {
        guard writesInline else { return log.wake() }
        NodeLoop.enqueue { while let notice = self.log.writeInline(bytesMax: .max) { self.durable(notice) } }
    }

    private func writeMetadata() {
        guard let write = replica.nextMetadataWrite() else { return }
        if writesInline { return NodeLoop.enqueue { self.apply(self.replica.written(write, write.run())) } }
        metadataQueue.async {
            let result = write.run()
            NodeLoop.enqueue { self.apply(self.replica.written(write, result)) }
        }
    }

    private func armCommitPush() {
        guard let due = raft.commitPushDue, !commitPushArmed else { return }
        commitPushArmed = true
        clock.schedule(at: due) { [weak self] in
            self?.commitPushArmed = false
            self?.handle(.tick)
        }
    }

    private func take(_ notice: RaftOperatorNotice) {
        if case .roleChanged(_, .leader, _, _) = notice { for peer in feeds.keys { feeds[peer]?.beginTerm() } }
        if case .membershipChanged = notice { applyMembership() }
        if case .membershipRolledBack = notice { applyMembership() }
        if case .membershipCommitted(let membership, _) = notice {
            members.removed.committed(membership, now: clock.date)
        }
        if case .roleChanged(.leader, _, _, _) = notice {
            // Detach before the fence that follows: the LSNs of waiting commits may soon belong to other entries. (I1)
            source?.detach()
            members.leadershipLost()
        }
        cluster.publish(.raft(notice))
    }

    private func applyMembership() {
        let others = replica.membership.members.filter { $0.number != raft.node }
        cluster.foundAddresses = cluster.foundAddresses.filter { replica.membership[$0]?.address == $1.recorded }
        network.setPeers(Dictionary(uniqueKeysWithValues: others.map { ($0.number, cluster.address(of: $0)) }))
    }

    /// Connects to `member` at another address than the membership has.
    func dial(_ member: Member, at address: String) {
        cluster.foundAddresses[member.number] = (member.address, address)
        applyMembership()
    }
}
