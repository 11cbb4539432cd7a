import ClusterCore
import MariaDBWire
import Platform

/// Where a transaction enters: reads the primary's binlog as its semi-synchronous replica, proposes each transaction to the
/// log *before* the server commits it, and acknowledges it when its LSN is committed. ``SemiSyncCommitGate`` decides both. (I1)
@NodeLoop
package final class SemiSyncBinlogCapture: LeaderBinlogCapture {
    package let intake: BinlogProposer
    /// Reports a lost connection or a broken guarantee to the database's reconciler.
    package var onEvent: (@NodeLoop (DatabaseRoleInput) -> Void)?
    /// Makes durable what the server has written for DDL statements. It runs before such a statement is proposed, so at
    /// least this database has the files of every statement in the log, whenever the power fails. (I20)
    package var beforeDDL: (@NodeLoop () async throws -> Void)?
    package weak var barrier: (any DurabilityBarrier)?
    /// The last transaction that needed ``barrier``. Its later fragments need it too.
    private var lastNonAtomic: GTID?
    private let consensus: Consensus
    /// The transactions that wait for ``beforeDDL`` or ``barrier``.
    private var deferred: (transactions: [CapturedTransaction], task: Task<Void, Never>)?
    /// A counter that advances with each read from the server and each new connection.
    package private(set) var arrivals: UInt64 = 0

    package init(consensus: Consensus, batchEntriesMax: Int) {
        self.consensus = consensus
        intake = BinlogProposer(consensus, holdsCommits: true, batchEntriesMax: batchEntriesMax)
        intake.onTransactions = { [weak self] in try self?.captured($0) }
        // Leadership may have ended. Waiting commits stay unacknowledged, and the reconciler fences the server.
        intake.onEnd = { [weak self] in
            self?.dropDeferred()
            self?.onEvent?(.captureLost(reason: $0))
        }
    }

    package var isAttached: Bool { intake.source != nil }
    /// The last transaction captured; everything through it is in the log.
    package var capturedPosition: GTIDPosition { intake.gate.logged }
    package var isIdle: Bool { intake.gate.isIdle && deferred == nil }
    /// Whether flow control is holding commits back.
    package var isHeld: Bool { intake.gate.isHeld }
    /// The number of idle heartbeats received on the current dump connection.
    package var heartbeats: UInt64 { intake.source?.heartbeats ?? 0 }
    /// The transactions that wait for their quorum, as `0-1-5 to 0-1-9`; empty when there are none.
    package var awaitingGTIDs: String {
        guard let (first, last) = intake.gate.waitingGTIDs else { return "" }
        return first == last ? "\(first)" : "\(first) to \(last)"
    }

    /// Connects at the quorum-committed GTID: the start of a dump is taken by the server as an ACK of everything before it. (I7)
    ///
    /// - Parameter committed: the last committed transaction of a server that an earlier process of this agent left waiting.
    /// - Parameter logged: the GTID position at the end of the log.
    package func attach(
        _ configuration: BinlogClient.Configuration, committed: SourceBinlogPosition?, logged: GTIDPosition
    )
        async throws
    {
        dropDeferred()
        try await intake.attach(at: configuration.start, logged: logged, acknowledging: committed) {
            try await $0.connect(configuration)
        }
        arrivals += 1
    }

    /// Stops capturing from a server that is no longer the primary.
    package func detach() {
        dropDeferred()
        intake.detach()
    }

    /// Closes the dump connection until the next ``attach(_:committed:logged:)``.
    package func disconnect() {
        dropDeferred()
        intake.disconnect()
    }

    private func captured(_ transactions: [CapturedTransaction]) throws {
        arrivals += 1
        if deferred != nil {
            deferred?.transactions += transactions
        } else if !isAdmitted(transactions) || beforeDDL != nil && transactions.contains(where: \.isDDL) {
            hold(.syncing, true)
            deferred = (transactions, Task { await takeDeferred() })
        } else {
            try take(transactions)
        }
    }

    private func isAdmitted(_ transactions: [CapturedTransaction]) -> Bool {
        var needsBarrier = false
        for transaction in transactions {
            let isStart = transaction.part == .whole || transaction.part == .first
            if isStart, GTIDEvent(transaction.events)?.isAtomic != true { lastNonAtomic = transaction.gtid }
            if transaction.gtid == lastNonAtomic { needsBarrier = true }
        }
        return !needsBarrier || barrier?.admits(through: consensus.raft.last + transactions.count) ?? true
    }

    private func takeDeferred() async {
        let first = deferred?.transactions ?? []
        let count = first.count
        var failure: (any Error)?
        do {
            if first.contains(where: \.isDDL) { try await beforeDDL?() }
            while !Task.isCancelled, !isAdmitted(first) { try await barrier?.waitForBarrier() }
        } catch { failure = error }
        guard !Task.isCancelled, let transactions = deferred?.transactions else { return }
        dropDeferred()
        do {
            if let failure { throw failure }
            try take(first)
            // Transactions that arrived during the sync may need another one.
            if transactions.count > count, isAttached { try captured(Array(transactions.dropFirst(count))) }
        } catch { intake.end("a transaction can't be proposed: \(error)") }
    }

    private func dropDeferred() {
        guard let task = deferred?.task else { return }
        task.cancel()
        deferred = nil
        hold(.syncing, false)
    }

    private func take(_ transactions: [CapturedTransaction]) throws {
        for transaction in transactions {
            switch try intake.take(transaction) {
            case .gather, .skip, .proposeFirst: break
            case .reportIncident:
                onEvent?(
                    .guaranteeBroken(
                        reason: """
                            only this member has some changes that \(transaction.gtid) made to tables outside InnoDB: \
                            the server could not write them to its binary log. Replace the others by copies of it: run \
                            `wolfscale rebuild NODE --from THIS_MEMBER` for each, which replaces that member's data
                            """))
            case .end(let reason):
                disconnect()
                onEvent?(.serverLost(reason: reason))
                return
            }
        }
        try intake.propose()
        intake.applyBackpressure()
    }

    package func logSynced() { if intake.gate.hasBacklog { intake.applyBackpressure() } }

    /// Pauses or resumes reading from the server. Its commits wait during a pause.
    package func hold(_ hold: SemiSyncCommitGate.PauseReasons, _ isOn: Bool) { intake.hold(hold, isOn) }
}
