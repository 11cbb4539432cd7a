import ClusterCore
import Testing

@testable import Replication

@Suite struct MemberRemovalTests {
    private func membership(_ roles: [Role]) -> Membership {
        Membership(
            roles.enumerated().map { index, role in
                Member(id: "db\(index + 1)", number: NodeNumber(UInt16(index + 1)), role: role, address: "db:1")
            })
    }

    private func obstacle(_ membership: Membership, removing id: String, silent: [UInt16]) throws -> String? {
        let answering = Set(membership.members.map(\.number)).subtracting(silent.map { NodeNumber($0) })
        return membership.obstacle(toRemoving: try #require(membership[id: id]), answering: answering)
    }

    @Test func aHealthyVoterStaysWhileAnotherIsDown() throws {
        let three = membership([.voter, .voter, .voter])
        let reason = try #require(try obstacle(three, removing: "db2", silent: [3]))
        #expect(reason.contains("do not answer: db3.") && reason.hasSuffix("wolfscale members remove db3"))
        #expect(try obstacle(three, removing: "db3", silent: [3]) == nil, "the lost one may go")
        #expect(try obstacle(three, removing: "db2", silent: []) == nil)
    }

    @Test func onlyAMissingMajorityCounts() throws {
        let five = membership([.voter, .voter, .voter, .voter, .witness])
        #expect(try obstacle(five, removing: "db2", silent: [5]) == nil)
        #expect(try obstacle(five, removing: "db2", silent: [4, 5]) != nil)
        #expect(try obstacle(five, removing: "db4", silent: [4, 5]) == nil)
        let learner = membership([.voter, .voter, .voter, .learner])
        #expect(try obstacle(learner, removing: "db4", silent: [3, 4]) == nil, "it has no vote")
    }
}
