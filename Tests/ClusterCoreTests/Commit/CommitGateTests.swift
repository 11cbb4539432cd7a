import Testing

@testable import ClusterCore

/// When a server may commit (I1), and what a new connection to it owes it (I7).
@Suite struct CommitGateTests {
    /// A server's binlog, with the gate that reads it. Transaction `n` ends at offset `n`.
    struct Script {
        var gate: SemiSyncCommitGate
        private(set) var log = LSN(100)
        private(set) var batches: [Int] = []
        private var gathered = 0

        /// Attached in term 3 at transaction 0-1-10, at which the log ends.
        init(holdsCommits: Bool = true, batchEntriesMax: Int = 10) {
            gate = SemiSyncCommitGate(holdsCommits: holdsCommits, batchEntriesMax: batchEntriesMax)
            attach(at: 10, logged: 10)
        }

        mutating func attach(at start: UInt64, logged: UInt64, acknowledging committed: UInt64? = nil) {
            gate.attach(
                at: Self.position(start), logged: Self.position(logged), end: log, in: Term(3),
                acknowledging: committed.map(Self.place))
        }

        @discardableResult
        mutating func capture(
            _ sequence: UInt64, _ part: CapturedPartKind = .whole, bytes: Int = 100, ackWanted: Bool = true
        ) -> SemiSyncCommitGate.CaptureAction {
            let transaction = SemiSyncCommitGate.Transaction(
                gtid: GTID(domain: 0, server: 1, sequence: sequence), part: part, position: Self.place(sequence),
                ackWanted: ackWanted && part != .first && part != .middle, bytes: bytes)
            var intake = gate.captured(transaction)
            if intake == .proposeFirst {
                propose()
                intake = gate.captured(transaction)
            }
            if intake == .gather { gathered += 1 }
            return intake
        }

        mutating func propose() {
            guard gathered > 0 else { return }
            gate.proposed(at: log.next)
            log = log + gathered
            batches.append(gathered)
            gathered = 0
        }

        /// - Returns: the offset that is acknowledged.
        mutating func commit(through lsn: UInt64, in term: UInt64? = 3) -> UInt64? {
            gate.committed(through: LSN(lsn), confirming: term.map { Term($0) })?.offset
        }

        private static func position(_ sequence: UInt64) -> GTIDPosition {
            GTIDPosition([GTID(domain: 0, server: 1, sequence: sequence)])
        }
        private static func place(_ sequence: UInt64) -> SourceBinlogPosition {
            SourceBinlogPosition(file: "binlog.000001", offset: sequence)
        }
    }

    // MARK: I1

    @Test func aCommitWaitsUntilTheLogHasCommittedIt() {
        var script = Script()
        #expect(script.capture(11) == .gather)
        #expect(script.commit(through: 200) == nil, "it is not in the log yet")
        script.capture(12)
        script.propose()
        #expect(script.gate.waitingCount == 2)
        #expect(script.commit(through: 100) == nil)
        #expect(script.commit(through: 101) == 11)
        #expect(script.commit(through: 101) == nil, "once is enough")
        #expect(!script.gate.isIdle)
        #expect(script.commit(through: 102) == 12)
        #expect(script.gate.isIdle)
        #expect(script.gate.waitingBytes == 0)
    }

    @Test func oneAnswerReleasesAllThatIsCommitted() {
        var script = Script()
        for sequence in UInt64(11)...15 { script.capture(sequence) }
        script.propose()
        #expect(script.commit(through: 104) == 14)
    }

    /// An LSN means another transaction in another term.
    @Test func nothingIsAcknowledgedInAnotherTerm() {
        var script = Script()
        script.capture(11)
        #expect(script.gate.mayPropose(leading: Term(3)))
        #expect(!script.gate.mayPropose(leading: Term(4)))
        #expect(!script.gate.mayPropose(leading: nil))
        script.propose()
        #expect(script.commit(through: 101, in: nil) == nil, "it does not lead, or may not confirm yet")
        #expect(script.commit(through: 101, in: 4) == nil)
        #expect(script.commit(through: 101) == 11)
        script.gate.disconnect()
        #expect(!script.gate.mayPropose(leading: Term(3)))
        #expect(script.commit(through: 101) == nil)
    }

    @Test func aLargeTransactionIsAcknowledgedWithItsLastPiece() {
        var script = Script()
        script.capture(11)
        for part in [CapturedPartKind.first, .middle, .last] { #expect(script.capture(12, part) == .gather) }
        #expect(!script.gate.logged.covers(GTID(domain: 0, server: 1, sequence: 12)))
        script.capture(13)
        script.propose()
        #expect(script.batches == [1, 1, 1, 1, 1], "a piece shares its batch with nothing")
        #expect(script.commit(through: 103) == 11)
        #expect(script.commit(through: 104) == 12)
    }

    @Test func anIncidentIsReportedAndAnsweredWithItsTransaction() {
        var script = Script()
        script.capture(11, ackWanted: false)
        #expect(script.capture(11, .incident) == .reportIncident)
        #expect(script.commit(through: 100) == nil)
        #expect(script.commit(through: 101) == 11)
        #expect(script.capture(12, .abandoned) == .skip)
    }

    @Test func aTransactionBehindALaterOneEndsTheConnection() {
        var script = Script()
        script.capture(12)
        guard case .end = script.capture(11) else {
            Issue.record("the log would take 0-1-11 for one that it has")
            return
        }
        var bridge = Script(holdsCommits: false)
        bridge.capture(12)
        #expect(bridge.capture(11) == .skip)
    }

    // MARK: I7: what a new connection owes

    @Test func whatWasCommittedMeanwhileIsAcknowledgedAfterwards() {
        var script = Script()
        for sequence in UInt64(11)...13 { script.capture(sequence) }
        script.propose()
        script.gate.disconnect()
        // The server sends 13 only, and waits for the answers to all three.
        script.attach(at: 12, logged: 13)
        #expect(script.commit(through: 102, in: nil) == nil, "not before this leader may confirm")
        #expect(script.commit(through: 102) == 12)
        #expect(script.capture(13) == .skip, "the log has it")
        #expect(script.commit(through: 102) == nil)
        #expect(script.commit(through: 103) == 13)
    }

    /// The second connection breaks before it has read as far as the first.
    @Test func whatSeveralConnectionsLeftUnansweredIsNotForgotten() {
        var script = Script()
        for sequence in UInt64(11)...14 { script.capture(sequence) }
        script.propose()
        script.attach(at: 11, logged: 14)
        script.capture(12)
        script.attach(at: 13, logged: 14)
        #expect(script.commit(through: 103) == 13)
        script.attach(at: 14, logged: 14)
        #expect(script.commit(through: 104) == 14)
    }

    @Test func theLastAnswerIsRepeatedSinceItMayHaveBeenLost() {
        var script = Script()
        script.capture(11)
        script.propose()
        #expect(script.commit(through: 101) == 11)
        script.attach(at: 11, logged: 11)
        #expect(script.commit(through: 101) == 11)
    }

    /// Its binlog may have begun anew, and would take an old answer for one to what it has not written yet.
    @Test func aServerThatWasRestartedIsOwedNothing() {
        var script = Script()
        script.capture(11)
        script.capture(12)
        script.propose()
        #expect(script.commit(through: 101) == 11)
        script.gate.detach()
        script.attach(at: 12, logged: 12)
        #expect(script.commit(through: 102) == nil)
    }

    /// A new process of the agent finds in the log what the old one may not have answered.
    @Test func anAdoptedServerIsAnsweredFromTheLog() {
        var script = Script()
        script.attach(at: 10, logged: 10, acknowledging: 9)
        #expect(!script.gate.isIdle, "what is in the log may not be committed yet")
        #expect(script.commit(through: 100) == 9)
        #expect(script.gate.isIdle)
    }

    // MARK: Limits

    @Test func batchesAreLimited() {
        var script = Script(batchEntriesMax: 3)
        for sequence in UInt64(11)...17 { script.capture(sequence) }
        script.propose()
        #expect(script.batches == [3, 3, 1])
        script.capture(18, bytes: SemiSyncCommitGate.batchBytesMax)
        script.capture(19)
        script.propose()
        #expect(script.batches == [3, 3, 1, 1, 1])
    }

    @Test func aBacklogStopsTheReadingUntilHalfOfItIsCommitted() {
        var script = Script()
        let (half, bytes) = (SemiSyncCommitGate.backlogBytesMax / 2, SemiSyncCommitGate.backlogBytesMax / 4)
        for sequence in UInt64(11)...14 { script.capture(sequence, bytes: bytes) }
        script.propose()
        #expect(script.gate.applyBackpressure(queuedBytes: 0) == nil)
        #expect(
            script.gate.applyBackpressure(queuedBytes: SemiSyncCommitGate.backlogBytesMax + 1) == false,
            "its own disk is behind")
        #expect(script.gate.hold(.disk, true) == nil, "it is not read anyway")
        _ = script.commit(through: 103)
        #expect(script.gate.applyBackpressure(queuedBytes: half) == nil)
        #expect(script.gate.applyBackpressure(queuedBytes: 0) == nil, "its disk is full")
        #expect(script.gate.hold(.disk, false) == true)
        #expect(!script.gate.isHeld)
    }

    @Test func whatHoldsTheServerOutlivesItsConnection() {
        var script = Script()
        #expect(script.gate.hold(.appliers, true) == false)
        #expect(script.gate.hold(.backlog, true) == nil)
        script.attach(at: 10, logged: 10)
        #expect(script.gate.isHeld)
        #expect(!script.gate.hasBacklog)
    }
}
