import ClusterCore
import DequeModule
import MariaDBWire
import NIOCore
import Platform
import Probes
import ReplicatedLog

/// Reads the binlog of one server into the log, as its ``CommitGate`` decides. Each capture has one.
@NodeLoop
package final class LogIntake {
    private let consensus: Consensus
    package var gate: CommitGate
    package private(set) var source: BinlogSource?
    /// The present connection: what an earlier one still hears counts for nothing.
    private var attachment: Attachment?
    /// What a burst completed. The capture takes in what it wants of it, and proposes that.
    package var onTransactions: (@NodeLoop ([CapturedTransaction]) throws -> Void)?
    /// The connection is gone.
    package var onEnd: (@NodeLoop (_ reason: String) -> Void)?
    /// Hears of each definition that enters the log.
    var onDefinition: (@NodeLoop (LoggedDDLStatement) -> Void)?

    /// For the next batch.
    private var gathered: [Entry] = []
    /// The batches that are not committed yet.
    private var proposals: Deque<(last: LSN, commits: Int, since: ClusterCore.Instant)> = []
    /// LSNs of recent transactions, for those who wait for their own writes.
    package private(set) var recent = RecentTransactions()
    /// Since the agent started.
    package private(set) var transactions: UInt64 = 0
    package private(set) var bytes: UInt64 = 0
    /// How long commits waited for their quorum.
    package private(set) var commitDurations = DurationHistogram()

    package init(_ consensus: Consensus, holdsCommits: Bool, batchEntriesMax: Int) {
        self.consensus = consensus
        gate = CommitGate(holdsCommits: holdsCommits, batchEntriesMax: min(batchEntriesMax, Batch.entriesMax))
    }

    // MARK: Connections

    /// The parameters are those of ``CommitGate/attach(at:logged:end:in:acknowledging:)``.
    package func attach(
        _ configuration: BinlogSource.Configuration, logged: GTIDPosition, acknowledging committed: SourcePosition?
    ) async throws {
        disconnect()
        guard consensus.replica.failure == nil else { throw ControlError.wrongState("the log cannot be written") }
        gate.attach(
            at: configuration.start, logged: logged, end: consensus.raft.last, in: consensus.raft.term,
            acknowledging: committed)
        let attachment = Attachment(self)
        self.attachment = attachment
        let source = try await BinlogSource.connect(configuration, on: NodeLoop.eventLoop, delegate: attachment).get()
        // It may have ended before this method resumed, or another one have taken its place.
        guard self.attachment === attachment, !source.isClosed else {
            source.close()
            throw ControlError.wrongState("the dump connection ended as soon as it was made")
        }
        self.source = source
        if gate.isHeld { source.setReading(false) }
        self.committed(through: consensus.raft.committed)
    }

    /// Takes nothing more in, until it is attached again.
    func disconnect() {
        attachment = nil
        source?.close()
        source = nil
        gathered.removeAll(keepingCapacity: true)
        proposals.removeAll(keepingCapacity: true)
        gate.disconnect()
    }

    /// Ends the capture of a server that is a primary no more.
    package func detach() {
        disconnect()
        gate.detach()
    }

    fileprivate func take(_ transactions: [CapturedTransaction], from attachment: Attachment) {
        guard self.attachment === attachment else { return }
        do { try onTransactions?(transactions) } catch { end("a transaction can't be proposed: \(error)") }
    }

    fileprivate func closed(_ error: BinlogSourceError?, from attachment: Attachment) {
        guard self.attachment === attachment else { return }
        end(error.map { "\($0)" } ?? "the server closed the dump connection")
    }

    package func end(_ reason: String) {
        disconnect()
        onEnd?(reason)
    }

    // MARK: Transactions

    /// What it returns besides `gather` and `skip` is for the capture to do.
    package func take(_ transaction: CapturedTransaction) throws -> CommitGate.CaptureAction {
        let summary = CommitGate.Transaction(
            gtid: transaction.gtid, part: transaction.part,
            position: SourcePosition(file: transaction.file, offset: transaction.endOffset),
            ackWanted: transaction.ackWanted, bytes: transaction.events.readableBytes)
        var intake = gate.captured(summary)
        if intake == .proposeFirst {
            try propose()
            intake = gate.captured(summary)
        }
        if intake == .gather { gathered.append(Entry(transaction)) }
        return intake
    }

    /// Puts what is gathered into the log, as one batch, and acknowledges what is committed by then: that may be so already.
    package func propose() throws {
        if !gathered.isEmpty { try append() }
        committed(through: consensus.raft.committed)
    }

    private func append() throws {
        guard gate.mayPropose(leading: consensus.raft.leadingTerm) else {
            throw ControlError.wrongState("this node does not lead the term in which it began to capture")
        }
        var lsn = try consensus.propose(gathered)
        gate.proposed(at: lsn)
        let before = transactions
        for entry in gathered {
            bytes += UInt64(entry.body.readableBytes)
            if let gtid = entry.gtid, entry.part == nil || entry.part == .last {
                transactions += 1
                recent.insert(gtid, at: lsn)
                if entry.part == nil, let onDefinition, let definition = LoggedDDLStatement(entry.body) {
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

    /// Stops or goes on reading from the server.
    package func hold(_ hold: CommitGate.PauseReasons, _ isOn: Bool) { setReading(gate.hold(hold, isOn)) }

    private func setReading(_ on: Bool?) { if let on { source?.setReading(on) } }
}

/// One connection to a server, as its delegate: held by the intake while it is the present one. Its events may come before the
/// connection is reported to be there.
private final class Attachment: BinlogSourceDelegate {
    @NodeLoop private weak var intake: LogIntake?

    @NodeLoop init(_ intake: LogIntake) { self.intake = intake }

    func binlogSource(_ source: BinlogSource, captured transactions: [CapturedTransaction]) {
        NodeLoop.assumeIsolated { intake?.take(transactions, from: self) }
    }

    func binlogSourceAlive(_ source: BinlogSource) {}

    func binlogSourceClosed(_ source: BinlogSource, error: BinlogSourceError?) {
        NodeLoop.assumeIsolated { intake?.closed(error, from: self) }
    }
}

extension Entry {
    fileprivate init(_ transaction: CapturedTransaction) {
        let part: FragmentPart? =
            switch transaction.part {
            case .whole: nil
            case .first: .first
            case .middle: .middle
            // The last two are never proposed.
            case .last, .abandoned, .incident: .last
            }
        self.init(
            kind: part == nil ? .transaction : .fragment, part: part, gtid: transaction.gtid,
            source: SourcePosition(file: transaction.file, offset: transaction.endOffset), body: transaction.events)
    }
}

/// The LSNs of the last transactions of this primary, by GTID; bounded.
package struct RecentTransactions {
    private var transactions: Deque<(gtid: GTID, lsn: LSN)> = []
    private let countMax = 16_384

    mutating func insert(_ gtid: GTID, at lsn: LSN) {
        if transactions.count == countMax { transactions.removeFirst() }
        transactions.append((gtid, lsn))
    }

    /// Whoever asks has written it just now, so the search is short.
    package func lsn(of gtid: GTID) -> LSN? { transactions.last { $0.gtid == gtid }?.lsn }
}

/// The server id with which an agent reads a binary log.
///
/// When two replicas have the same one, the server ends the connection of the first. So it lies where no other program's is likely to be.
package enum CaptureServerID {
    private static let first: UInt32 = 3_905_000_000

    package static func of(_ node: NodeNumber) -> UInt32 { first + UInt32(node.rawValue) }
}
