import ClusterCore
import Testing

@testable import DataTransfer
@testable import MariaDBServer
@testable import Probes

/// Whose database may be replaced, and by a copy of whose. (I14)
@Suite struct RebuildPolicyTests {
    private func database(
        _ number: UInt16, isGood: Bool = true, isRebuilding: Bool = false, stoppedAt: String? = nil
    ) -> RebuildPolicy.MemberDatabaseState {
        RebuildPolicy.MemberDatabaseState(
            id: "db\(number)", number: NodeNumber(number), isGood: isGood, isRebuilding: isRebuilding,
            stoppedAt: stoppedAt)
    }

    @Test func oneAtATime() {
        let databases = [database(1), database(2, isGood: false), database(3, isGood: false, isRebuilding: true)]
        #expect(RebuildPolicy.decide(NodeNumber(3), isWanted: false, databases) == .yes)
        guard case .later = RebuildPolicy.decide(NodeNumber(2), isWanted: true, databases) else {
            Issue.record("two databases are replaced at once")
            return
        }
    }

    @Test func neverTheLastGoodCopy() {
        let databases = [database(1), database(2, isGood: false), database(3, isGood: false)]
        guard case .later = RebuildPolicy.decide(NodeNumber(1), isWanted: true, databases) else {
            Issue.record("the last good copy is replaced")
            return
        }
    }

    @Test func ifAllFollowersStopAtTheSamePlaceAPersonDecides() {
        let databases = [
            database(1), database(2, isGood: false, stoppedAt: "0-1-7"), database(3, isGood: false, stoppedAt: "0-1-7"),
        ]
        guard case .ask = RebuildPolicy.decide(NodeNumber(2), isWanted: false, databases) else {
            Issue.record("the leader was not suspected")
            return
        }
        #expect(RebuildPolicy.decide(NodeNumber(2), isWanted: true, databases) == .yes)
    }

    /// An account that only the leader has is no reason to suspect the leader.
    @Test func onlyOtherRowsMakeTheLeaderSuspect() throws {
        let position = try #require(GTIDPosition("0-1-42"))
        for (failure, isRowConflict) in [
            (ReplicaStatusRow.Failure(errno: 1396, message: "Operation ALTER USER failed"), false),
            (ReplicaStatusRow.Failure(errno: 1032, message: "Can't find"), true),
        ] {
            var failures = ReplicaChannelFailures()
            failures.stopped(at: position, failure)
            #expect(failures.isRowConflict == isRowConflict)
        }
    }

    @Test func anOlderSeriesIsToldToUpgradeInsteadOfCopyingForEver() {
        var leader = RebuildPolicy.MemberDatabaseState(
            id: "db1", number: NodeNumber(1), isGood: true, isRebuilding: false)
        var old = RebuildPolicy.MemberDatabaseState(
            id: "db2", number: NodeNumber(2), isGood: false, isRebuilding: false, stoppedAt: "0-1-7")
        (leader.running, old.installed) = (ServerVersion.Series(11, 8), ServerVersion.Series(10, 11))
        let advice = "db2 has MariaDB 10.11, which cannot use a copy of 11.8. Install 11.8 there first"
        #expect(RebuildPolicy.decide(old.number, isWanted: false, [leader, old]) == .ask(reason: advice))
        old.installed = leader.running
        #expect(RebuildPolicy.decide(old.number, isWanted: false, [leader, old]) == .yes)
    }

    @Test func aNearFollowerIsCopiedBeforeAFarOneAndTheLeaderLast() {
        func donor(_ number: UInt16, isPrimary: Bool = false, isNear: Bool = true, behind: UInt64 = 0)
            -> RebuildPolicy.Donor
        {
            RebuildPolicy.Donor(
                number: NodeNumber(number), isPrimary: isPrimary, isNear: isNear, entriesBehind: behind)
        }
        let donors = [
            donor(1, isPrimary: true), donor(2, isNear: false), donor(3, behind: 100), donor(4, behind: 50_000),
        ]
        #expect(RebuildPolicy.Donor.best(donors, failed: []) == NodeNumber(3))
        #expect(RebuildPolicy.Donor.best(donors, failed: [NodeNumber(3)]) == NodeNumber(4))
        #expect(RebuildPolicy.Donor.best(donors, failed: [NodeNumber(3), NodeNumber(4)]) == NodeNumber(2))
        #expect(RebuildPolicy.Donor.best([donors[0]], failed: [NodeNumber(1)]) == NodeNumber(1))
        #expect(RebuildPolicy.Donor.best([], failed: []) == nil)
        let all = [5, 1, 3, 4, 2].map { (number: UInt16) in NodeNumber(number) }
        #expect(RebuildPolicy.Donor.best(donors, failed: all) == NodeNumber(1), "the one that failed longest ago")
    }

    @Test func copiesThatDoNotHelpAreNotMadeForEver() {
        var copies = RebuildCircuitBreaker()
        copies.replaced(because: "", at: .zero)
        #expect(copies.obstacle(for: "") == nil)
        copies.replaced(because: "", at: .zero)
        #expect(copies.obstacle(for: "")?.contains("database.server_options") == true)
        copies.follows()
        for _ in 1...3 {
            #expect(copies.obstacle(for: "") == nil)
            copies.couldNotPrepare("no key")
        }
        #expect(copies.obstacle(for: "")?.contains("no key") == true)
    }

    @Test func aProblemThatComesBackAfterEachCopyIsLeftToAPerson() {
        var copies = RebuildCircuitBreaker()
        let start = Instant.zero
        func reason(_ position: Int) -> String { "error 1032: no such row in shop.carts, end_log_pos \(position)" }
        for number in 0..<3 {
            #expect(copies.obstacle(for: reason(number)) == nil)
            copies.replaced(because: reason(number), at: start + .seconds(30 * number))
            copies.follows()
        }
        #expect(copies.obstacle(for: reason(9))?.contains("in the leader's") == true)
        #expect(copies.obstacle(for: "error 1146: no such table") == nil)
        copies.replaced(because: reason(4), at: start + .seconds(3_600))
        copies.follows()
        #expect(copies.obstacle(for: reason(5)) == nil)
    }

    @Test func aFullDiskIsNoReasonForACopy() throws {
        let position = try #require(GTIDPosition("0-1-42"))
        var failures = ReplicaChannelFailures()
        for _ in 0..<10 {
            failures.stopped(
                at: position,
                ReplicaStatusRow.Failure(
                    errno: 3, message: "Error writing file '/t' (Errcode: 28 \"No space left on device\")"))
            failures.stopped(
                at: position,
                ReplicaStatusRow.Failure(errno: 1021, message: "Disk full (/t); waiting for someone to free some space")
            )
        }
        #expect(!failures.isLasting)
        for _ in 0..<4 {
            failures.stopped(at: position, ReplicaStatusRow.Failure(errno: 1032, message: "Can't find record in 't'"))
        }
        #expect(failures.isLasting)
    }

    @Test func aNewMemberTakesWhatIsQuicker() {
        func isCopyQuicker(_ log: UInt64, _ data: UInt64) -> Bool {
            RebuildPolicy.isCopyQuicker(logBytes: log << 20, dataBytes: data << 20)
        }
        #expect(isCopyQuicker(7_000, 100) && isCopyQuicker(7_000, 10_000))
        #expect(!isCopyQuicker(7_000, 20_000) && !isCopyQuicker(300, 1))
    }

    @Test func theOldDatabaseGoesFirstOnlyIfThatMakesRoom() throws {
        func room(free: UInt64, old: UInt64) throws(DataTransferError) -> RebuildDiskSpacePlan {
            try RebuildDiskSpacePlan.find(dataBytes: 800 << 20, freeBytes: free << 20, oldBytes: old << 20, in: "/data")
        }
        #expect(try room(free: 1_156, old: 0) == .besideOld)
        #expect(try room(free: 1_155, old: 1) == .insteadOfOld)
        let refusal = #expect(throws: DataTransferError.self) { try room(free: 1_000, old: 100) }
        #expect(refusal?.description.contains("/data has 1000 MB free, and 100 MB in the old database") == true)
    }
}
