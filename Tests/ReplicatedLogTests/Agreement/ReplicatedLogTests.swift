import ClusterCore
import DiskSimulation
import NIOCore
import Testing

@testable import ReplicatedLog

/// One node's log with its vote, driven by hand, on a disk that can fail.
@Suite struct ReplicatedLogTests {
    private static let members = Membership(
        (1...3).map { Member(id: "n\($0)", number: NodeNumber($0), role: .voter, address: "n\($0):1") })

    private func at(_ milliseconds: UInt64) -> Instant { Instant(nanoseconds: milliseconds * 1_000_000) }

    private func disk() throws -> SimulatedDisk {
        let disk = SimulatedDisk()
        let identity = MemberIdentity(
            clusterName: "c", clusterID: "c-1", nodeID: "n1", number: NodeNumber(1), clusterSecret: [1])
        try OpenedRaftLog.adopt(
            LogMetadata(
                log: LogIncarnationID(1), identity: identity,
                membership: MembershipRecord(position: .zero, membership: Self.members)),
            in: SimulatedLog.directory, disk: disk)
        return disk
    }

    private func open(_ disk: SimulatedDisk, as node: UInt16 = 1) throws -> ReplicatedLog {
        let stored = try OpenedRaftLog.open(
            SimulatedLog.directory, options: .small, logger: quiet, disk: disk, hasWriterThread: false
        ) { _ in }
        return try ReplicatedLog(
            stored, timing: RaftSettings(node: NodeNumber(node), seed: 1), codec: .none, now: at(0))
    }

    private func voteRequest(_ round: UInt64) -> RaftMessage {
        .voteRequest(VoteRequest(round: Term(round), isPreVote: false, last: .zero, overridesLeader: true))
    }

    private func isGranted(_ output: ReplicatedLog.Output) -> Bool {
        output.messages.contains { if case .voteReply(let reply) = $0.message { reply.refusal == nil } else { false } }
    }

    /// An append of the leader, node 2, with one entry.
    private func append(_ lsn: UInt64, term: UInt64 = 1, _ entry: RaftLogEntry = .noOp) throws -> (
        RaftMessage, [LogBatch]
    ) {
        let prev = RaftLogPosition(lsn: LSN(lsn - 1), term: lsn == 1 ? .zero : Term(1))
        let batch = try LogBatch.encode([entry], first: LSN(lsn), term: Term(term), codec: .none)
        return (.append(AppendEntries(term: Term(term), prev: prev, batches: [], commit: LSN(lsn - 1))), [batch])
    }

    /// Does the work of the metadata's thread, and returns the messages that waited for it.
    @discardableResult
    private func writeMetadata(_ log: ReplicatedLog) -> ReplicatedLog.Output {
        log.nextMetadataWrite().map { log.written($0, $0.run()) } ?? ReplicatedLog.Output()
    }

    @Test func aNodeWhoseDiskHangsFollowsANewLeaderWithoutTouchingTheDisk() throws {
        let disk = try disk()
        let log = try open(disk)
        for (message, batches) in [try append(1), try append(2)] {
            _ = try log.receive(message, batches: batches, from: NodeNumber(2), now: at(1))
        }
        writeMetadata(log)
        let operations = disk.operations
        let (message, batches) = try append(2, term: 2)
        #expect(try log.receive(message, batches: batches, from: NodeNumber(3), now: at(2)).messages.isEmpty)
        log.markCommitted()
        #expect(log.raft.leader == NodeNumber(3) && disk.operations == operations)
        #expect(!writeMetadata(log).messages.isEmpty)
    }

    @Test func aVoteIsOnTheDiskBeforeItIsGiven() throws {
        let disk = try disk()
        let log = try open(disk)
        #expect(!isGranted(try log.receive(voteRequest(4), from: NodeNumber(2), now: at(1))))
        #expect(isGranted(writeMetadata(log)))
        let again = try open(disk.powerLost(seed: 1))
        #expect(again.raft.votedFor == NodeNumber(2) && again.raft.term == Term(4))
        #expect(!isGranted(try again.receive(voteRequest(4), from: NodeNumber(3), now: at(2))))
    }

    /// It used to be granted at the second request.
    @Test func aVoteThatCannotBeSavedIsNeverGiven() throws {
        for operation in 0..<4 {
            let disk = try disk()
            let log = try open(disk)
            var failures = 0
            log.onFailure = { _ in failures += 1 }
            disk.inject(.error(5), at: disk.operations + operation)
            for _ in 0..<3 {
                let output = try log.receive(voteRequest(4), from: NodeNumber(2), now: at(1))
                #expect(output.messages.isEmpty && writeMetadata(log).messages.isEmpty, "operation \(operation)")
            }
            #expect(failures == 1 && log.failure != nil)
        }
    }

    @Test func aLeaderWhoseLogFailsSaysNothingMore() throws {
        let disk = try disk()
        let log = try open(disk)
        _ = log.handle(.campaign, now: at(1))
        for isPreVote in [true, false] {
            let vote = VoteReply(term: Term(isPreVote ? 0 : 1), round: Term(1), isPreVote: isPreVote, refusal: nil)
            _ = try log.receive(.voteReply(vote), from: NodeNumber(2), now: at(2))
        }
        writeMetadata(log)
        #expect(log.raft.role == .leader)
        _ = try log.propose([.noOp])
        disk.inject(.error(28), at: disk.operations)
        let notice = try #require(log.entries.writeInline(bytesMax: .max))
        #expect(log.durable(notice, now: at(3)).messages.isEmpty)
        #expect(throws: WALError.self) { try log.propose([.noOp]) }
        let output = log.handle(.tick, now: at(500))
        #expect(output.messages.isEmpty && output.pump.isEmpty)
        #expect(log.nextAppend(to: NodeNumber(2), bytesMax: 100) == nil)
    }

    @Test func aMembershipThatWasNeverCommittedDoesNotComeBack() throws {
        let disk = try disk()
        let log = try open(disk)
        let four = Self.members.setting(Member(id: "n4", number: NodeNumber(4), role: .learner, address: "n4:1"))
        for (message, batches) in [try append(1), try append(2, try RaftLogEntry(membership: four))] {
            _ = try log.receive(message, batches: batches, from: NodeNumber(2), now: at(1))
            let notice = try #require(log.entries.writeInline(bytesMax: .max))
            _ = log.durable(notice, now: at(1))
        }
        #expect(log.membership == four)
        // Another leader has something else there.
        let (message, batches) = try append(2, term: 2)
        for _ in 0..<2 {
            _ = try log.receive(message, batches: batches, from: NodeNumber(3), now: at(2))
            writeMetadata(log)
        }
        #expect(log.membership == Self.members)
        for seed in UInt64(0)..<4 { #expect(try open(disk.powerLost(seed: seed)).membership == Self.members) }
    }

    @Test func aMembershipOutlivesThePurgeOfItsEntry() throws {
        let disk = try disk()
        let log = try open(disk)
        let four = Self.members.setting(Member(id: "n4", number: NodeNumber(4), role: .learner, address: "n4:1"))
        for lsn in UInt64(1)...40 {
            let entry = lsn == 2 ? try RaftLogEntry(membership: four) : Sample.transaction(lsn, size: 900)
            let (message, batches) = try append(lsn, entry)
            _ = try log.receive(message, batches: batches, from: NodeNumber(2), now: at(1))
            _ = log.durable(try #require(log.entries.writeInline(bytesMax: .max)), now: at(1))
        }
        #expect(log.hasUnwrittenMetadata)
        writeMetadata(log)
        #expect(try log.entries.purge(through: log.raft.committed, olderThan: .max).segments > 0)
        _ = log.handle(.trimmed(through: log.entries.first.previous), now: at(2))
        #expect(try open(disk.restarted()).raft.membership == four)
    }

    /// Whatever the moment of the crash, the log is the old one or begins at the baseline.
    @Test func aBaselineIsInstalledWhollyOrNotAtAll() throws {
        let state = try #require(GTIDState("0-1-900"))
        let baseline = RaftSnapshotMetadata(
            position: RaftLogPosition(lsn: LSN(1_000), term: Term(3)),
            membership: MembershipRecord(
                position: RaftLogPosition(lsn: LSN(990), term: Term(3)), membership: Self.members),
            state: state)
        var outcomes: Set<LSN> = []
        for operation in 0..<60 {
            let disk = try disk()
            let log = try open(disk)
            let (message, batches) = try append(1)
            _ = try log.receive(message, batches: batches, from: NodeNumber(2), now: at(1))
            _ = log.durable(try #require(log.entries.writeInline(bytesMax: .max)), now: at(1))
            disk.inject(.powerLoss, at: disk.operations + operation)
            _ = log.install(baseline, asOf: Term(4), now: at(2))
            for seed in UInt64(0)..<3 {
                let again = try open(disk.powerLost(seed: seed))
                let last = again.entries.last
                #expect(last == LSN(1) || last == LSN(1_000), "operation \(operation), seed \(seed): \(last)")
                #expect(again.membership == Self.members)
                if last == LSN(1_000) {
                    #expect(again.raft.committed == last && again.raft.term == Term(4))
                    #expect(try again.entries.state(through: last) == state)
                }
                outcomes.insert(last)
            }
        }
        #expect(outcomes == [LSN(1), LSN(1_000)])
    }

    @Test func segmentsWithoutMetadataAreNoLog() throws {
        let log = try SimulatedLog()
        try log.append(Sample.transactions(1...3))
        log.log.close()
        #expect(try OpenedRaftLog.contents(of: SimulatedLog.directory, disk: log.disk) == .orphanedSegments)
        #expect(throws: WALError.self) { try open(log.disk) }
        #expect(try OpenedRaftLog.contents(of: SimulatedLog.directory, disk: SimulatedDisk()) == .nothing)
        #expect(try OpenedRaftLog.contents(of: SimulatedLog.directory, disk: disk()) == .log)
    }

    @Test func damagedMetadataIsNotTakenForAnother() throws {
        let disk = try disk()
        let path = SimulatedLog.directory + "/" + RaftMetadataFile.name
        let whole = try #require(disk.contents(path))
        var random = SplitMix64(seed: 5)
        for _ in 0..<300 {
            var bytes = whole
            bytes[random.int(0...bytes.count - 1)] ^= UInt8(1 << random.int(0...7))
            let other = disk.restarted()
            other.put(path, bytes)
            #expect(throws: WALError.self) { try open(other) }
        }
    }

    /// A node that was away knows from the others whom to talk to. Its own entries decide about votes.
    @Test func aMemberIsToldWhoBelongsToTheCluster() throws {
        let disk = try disk()
        let log = try open(disk)
        let five = Self.members.setting(Member(id: "n5", number: NodeNumber(5), role: .voter, address: "n5:1"))
        let record = MembershipRecord(position: RaftLogPosition(lsn: LSN(70), term: Term(2)), membership: five)
        #expect(log.updateMembership(record) && !log.updateMembership(record))
        #expect(log.membership == five && log.raft.membership == Self.members)
        writeMetadata(log)
        let again = try open(disk.powerLost(seed: 1))
        #expect(again.membership == five && again.raft.membership == Self.members)
    }

    @Test func aMembershipFromBeforeAForcedTakeoverIsOutdatedWhateverItsLSN() throws {
        let log = try open(try disk())
        let five = Self.members.setting(Member(id: "n5", number: NodeNumber(5), role: .voter, address: "n5:1"))
        let abandoned = MembershipRecord(position: RaftLogPosition(lsn: LSN(70), term: Term(2)), membership: five)
        let forced = MembershipRecord(
            position: RaftLogPosition(lsn: LSN(9), term: Term(2).nextEra), membership: Self.members)
        #expect(log.updateMembership(abandoned) && log.updateMembership(forced))
        #expect(!log.updateMembership(abandoned) && log.membership == Self.members)
    }

    /// It used to know nobody until its first append, and took every certificate of the authority for a member's.
    @Test func aNodeKnowsTheMembersFromTheMomentItJoined() throws {
        let disk = SimulatedDisk()
        let identity = MemberIdentity(
            clusterName: "c", clusterID: "c-1", nodeID: "n4", number: NodeNumber(4), clusterSecret: [1])
        let joined = Self.members.setting(Member(id: "n4", number: NodeNumber(4), role: .learner, address: "n4:1"))
        try OpenedRaftLog.join(
            in: SimulatedLog.directory, log: LogIncarnationID(4), identity: identity,
            membership: MembershipRecord(position: RaftLogPosition(lsn: LSN(7), term: Term(1)), membership: joined),
            disk: disk)
        let log = try open(disk.powerLost(seed: 1), as: 4)
        #expect(log.membership == joined && log.entries.last == .zero)
    }
}
