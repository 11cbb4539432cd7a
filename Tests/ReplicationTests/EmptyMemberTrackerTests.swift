import APIModel
import ClusterCore
import Testing

@testable import Replication

@Suite struct EmptyMemberTrackerTests {
    private static let oldLog: LogIncarnationID = LogIncarnationID(1)
    private let start: ClusterCore.Instant = .zero + .seconds(1)

    private func membership(_ roles: [Role]) -> Membership {
        Membership(
            roles.enumerated().map {
                Member(id: "db\($0 + 1)", number: NodeNumber(UInt16($0 + 1)), role: $1, address: "", log: Self.oldLog)
            })
    }

    /// The problems that db1 reports after these members have asked to join, by member number.
    private func problems(
        _ roles: [Role] = [.voter, .voter, .voter], joining ids: [String], log: LogIncarnationID = LogIncarnationID(2),
        lastHeard: [NodeNumber: ClusterCore.Instant] = [:], after time: Duration = .seconds(1)
    ) -> [Problem] {
        var tracker: EmptyMemberTracker = EmptyMemberTracker()
        for id in ids { tracker.recordJoin(of: id, log: log, in: membership(roles), now: start) }
        return tracker.problems(in: membership(roles), at: NodeNumber(1), lastHeard: lastHeard, now: start + time)
            .sorted { $0.key < $1.key }.map(\.value)
    }

    @Test func anEmptyMajorityNamesRecoverAndItsRisk() throws {
        let found: [Problem] = problems(joining: ["db2", "db3"], lastHeard: [NodeNumber(2): .zero])
        #expect(found.map(\.code) == [.majorityLost, .majorityLost])
        let text: String = try #require(found.first).sentence
        #expect(text.hasPrefix("db2 and db3 came back without data"))
        #expect(text.contains("`wolfscale recover` on db1,") && text.contains("are then lost"))
    }

    @Test func silentMembersMayStillFormAMajority() {
        #expect(problems(joining: []).isEmpty)
        #expect(problems(joining: ["db2"]).map(\.code) == [.memberEmpty])
        let five: [Role] = Array(repeating: .voter, count: 5)
        #expect(problems(five, joining: ["db2", "db3"]).map(\.code) == [.memberEmpty, .memberEmpty])
        let withLearner: [Role] = [.voter, .voter, .voter, .learner]
        #expect(problems(withLearner, joining: ["db2", "db4"]).map(\.code) == [.memberEmpty, .memberEmpty])
    }

    @Test func onlyARecentRequestWithAnotherLogCounts() {
        #expect(problems(joining: ["db1", "db9"]).isEmpty)
        #expect(problems(joining: ["db2", "db3"], log: Self.oldLog).isEmpty)
        #expect(problems(joining: ["db2", "db3"], after: EmptyMemberTracker.requestLifetime).isEmpty)
        let returned: [NodeNumber: ClusterCore.Instant] = [NodeNumber(2): start + .milliseconds(1)]
        #expect(problems(joining: ["db2", "db3"], lastHeard: returned).map(\.code) == [.memberEmpty])
    }

    @Test func aWitnessAloneHasNothingToRecover() throws {
        let advice: String = try #require(problems([.witness, .voter, .voter], joining: ["db2", "db3"]).first?.advice)
        #expect(advice.contains("restore a backup") && !advice.contains("wolfscale recover"))
    }
}
