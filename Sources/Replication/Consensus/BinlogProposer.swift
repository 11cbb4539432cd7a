import ClusterCore
import DequeModule
import MariaDBWire
import NIOCore
import Platform
import Probes
import ReplicatedLog

/// Reads the binlog of one server into the log, as its ``SemiSyncCommitGate`` decides. Each capture has one.
@NodeLoop
package final class BinlogProposer {
    private let consensus: Consensus
    package var gate: SemiSyncCommitGate
    package private(set) var source: (any BinlogStream)?
    /// The receiver of the current dump connection.
    private var attachment: BinlogDumpReceiver?
    /// Receives the transactions of one socket read. The capture selects and proposes them.
    package var onTransactions: (@NodeLoop ([CapturedTransaction]) throws -> Void)?
    /// Called when the dump connection is lost.
    package var onEnd: (@NodeLoop (_ reason: String) -> Void)?
    /// The error with which the server ended the latest dump connection.
    package private(set) var lastError: BinlogClientError?
    /// Called for each DDL statement that enters the log.
    package var onDefinition: (@NodeLoop (BinlogDDLStatement) -> Void)?

    /// Whether a transaction has committed only just now. Nil where commits wait for the log, so that this always holds.
    package var isRecent: (@NodeLoop (GTID) -> Bool)?
    /// The entries of the next batch.
    private var gathered: [RaftLogEntry] = []
    /// The batches that are not committed yet.
    private var proposals: Deque<(last: LSN, commits: Int, since: ClusterCore.Instant)> = []
    /// The LSNs of recent transactions, which the HTTP API returns to their writers.
    package private(set) var recent = GTIDToLSNCache()
    /// The number of transactions captured since the agent started.
    package private(set) var transactions: UInt64 = 0
    package private(set) var bytes: UInt64 = 0
    /// How long commits waited for their quorum.
    package private(set) var commitDurations = DurationHistogram()

    package init(_ consensus: Consensus, holdsCommits: Bool, batchEntriesMax: Int) {
        self.consensus = consensus
        gate = SemiSyncCommitGate(
            holdsCommits: holdsCommits, batchEntriesMax: min(batchEntriesMax, LogBatch.entriesMax))
    }

    // MARK: Connections

    /// Opens the dump connection. ``SemiSyncCommitGate/attach(at:logged:end:in:acknowledging:)`` describes the parameters.
    package func attach(
        at start: GTIDPosition, logged: GTIDPosition, acknowledging committed: SourceBinlogPosition?,
        connect: @NodeLoop (BinlogDumpReceiver) async throws -> any BinlogStream
    ) async throws {
        disconnect()
        guard consensus.replica.failure == nil else {
            throw ServerControlError.wrongState(
                "the log cannot be written; check the disk of node.data_dir, and restart the agent")
        }
        gate.attach(
            at: start, logged: logged, end: consensus.raft.last, in: consensus.raft.term,
            acknowledging: committed)
        let attachment = BinlogDumpReceiver { [weak self] in
            self?.take($0)
        } onClose: { [weak self] error in
            self?.lastError = error
            self?.end(error.map { "\($0)" } ?? "the server closed the dump connection")
        }
        (self.attachment, lastError) = (attachment, nil)
        let source = try await connect(attachment)
        // The connection may have closed or been replaced during the await.
        guard self.attachment === attachment, !source.isClosed else {
            source.close()
            throw ServerControlError.wrongState(
                "the dump connection ended as soon as it was made; the server's error log may say why")
        }
        self.source = source
        if gate.isHeld { source.setReading(false) }
        self.committed(through: consensus.raft.committed)
    }

    /// Closes the dump connection, and drops transactions that were not proposed yet.
    func disconnect() {
        attachment.take()?.cancel()
        source?.close()
        source = nil
        gathered.removeAll(keepingCapacity: true)
        proposals.removeAll(keepingCapacity: true)
        gate.disconnect()
    }

    /// Stops capturing from a server that is no longer the primary.
    package func detach() {
        disconnect()
        gate.detach()
    }

    private func take(_ transactions: [CapturedTransaction]) {
        do { try onTransactions?(transactions) } catch { end("a transaction can't be proposed: \(error)") }
    }

    package func end(_ reason: String) {
        disconnect()
        onEnd?(reason)
    }

    // MARK: Transactions

    /// Adds a transaction to the next batch. The caller handles any result other than `gather` and `skip`.
    package func take(_ transaction: CapturedTransaction) throws -> SemiSyncCommitGate.CaptureAction {
        let summary = SemiSyncCommitGate.Transaction(
            gtid: transaction.gtid, part: transaction.part,
            position: SourceBinlogPosition(file: transaction.file, offset: transaction.endOffset),
            ackWanted: transaction.ackWanted, bytes: transaction.events.readableBytes)
        var intake = gate.captured(summary)
        if intake == .proposeFirst {
            try propose()
            intake = gate.captured(summary)
        }
        if intake == .gather { gathered.append(RaftLogEntry(transaction)) }
        return intake
    }

    /// Appends the gathered transactions to the log as one batch, and acknowledges any that are already committed.
    package func propose() throws {
        if !gathered.isEmpty { try append() }
        committed(through: consensus.raft.committed)
    }

    private func append() throws {
        guard gate.mayPropose(leading: consensus.raft.leadingTerm) else {
            throw ServerControlError.wrongState("this node does not lead the term in which it began to capture")
        }
        let isTimed = gathered[0].gtid.flatMap { isRecent?($0) } ?? true
        var lsn = try consensus.propose(gathered, isTimed: isTimed)
        gate.proposed(at: lsn)
        let before = transactions
        for entry in gathered {
            bytes += UInt64(entry.body.readableBytes)
            if let gtid = entry.gtid, entry.part == nil || entry.part == .last {
                transactions += 1
                recent.insert(gtid, at: lsn)
                if entry.part == nil, let onDefinition, let definition = BinlogDDLStatement(entry.body) {
                    onDefinition(definition)
                }
            }
            lsn = lsn.next
        }
        proposals.append((lsn.previous, Int(transactions - before), consensus.clock.now))
        gathered.removeAll(keepingCapacity: true)
    }

    /// Acknowledges what the log has committed.
    func committed(through lsn: LSN) {
        guard let source else { return }
        let now = consensus.clock.now
        guard let term = consensus.cluster.confirmingTerm(now) else { return }
        while let first = proposals.first, first.last <= lsn {
            commitDurations.add(now.duration(since: first.since), count: first.commits)
            proposals.removeFirst()
        }
        if let position = gate.committed(through: lsn, confirming: term) {
            source.acknowledge(file: position.file, offset: position.offset)
        }
        if gate.hasBacklog { applyBackpressure() }
    }

    // MARK: Reading

    package func applyBackpressure() { setReading(gate.applyBackpressure(queuedBytes: consensus.log.queuedBytes)) }

    /// Pauses or resumes reading from the server.
    package func hold(_ hold: SemiSyncCommitGate.PauseReasons, _ isOn: Bool) { setReading(gate.hold(hold, isOn)) }

    private func setReading(_ on: Bool?) { if let on { source?.setReading(on) } }
}

extension RaftLogEntry {
    fileprivate init(_ transaction: CapturedTransaction) {
        let part: FragmentPosition? =
            switch transaction.part {
            case .whole: nil
            case .first: .first
            case .middle: .middle
            // Abandoned transactions and incidents are never proposed.
            case .last, .abandoned, .incident: .last
            }
        self.init(
            kind: part == nil ? .transaction : .fragment, part: part, gtid: transaction.gtid,
            source: SourceBinlogPosition(file: transaction.file, offset: transaction.endOffset),
            body: transaction.events)
    }
}

/// The LSNs of the last transactions of this primary, by GTID; bounded.
package struct GTIDToLSNCache {
    private var transactions: Deque<(gtid: GTID, lsn: LSN)> = []
    private let countMax = 16_384

    mutating func insert(_ gtid: GTID, at lsn: LSN) {
        if transactions.count == countMax { transactions.removeFirst() }
        transactions.append((gtid, lsn))
    }

    /// Searches from the newest transaction, because callers ask about a write that they have just made.
    package func lsn(of gtid: GTID) -> LSN? { transactions.last { $0.gtid == gtid }?.lsn }
}

/// The `server_id` with which an agent reads a binary log.
///
/// MariaDB disconnects a replica when another connects with the same id, so the range is one that other programs are
/// unlikely to use.
package enum CaptureServerID {
    package static func of(_ node: NodeNumber) -> UInt32 {
        NativeReplication.agentServerIDs.lowerBound + UInt32(node.rawValue)
    }
}
