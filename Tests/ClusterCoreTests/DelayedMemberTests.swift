import ClusterCore
import Testing

@Suite struct DelayedMemberTests {
    /// One voter at paris, and three learners at rome that would vote after a site switchover.
    private let membership: Membership = Membership(
        (1...4).map { (number: UInt16) in
            Member(
                id: "db\(number)", number: NodeNumber(number), role: number == 1 ? .voter : .learner,
                site: number == 1 ? "paris" : "rome", address: "db\(number):1", promoteTo: number == 1 ? nil : .voter)
        })

    @Test func aDelayedMemberGetsNoVoteWhenItsSiteTakesOver() throws {
        let delayed: Membership = try #require(
            membership.recording(NodeNumber(4), asDelayed: true, leader: NodeNumber(1)))
        #expect(delayed.hosts(at: "rome").map(\.id) == ["db2", "db3"])
        for moved in [delayed.moving(to: "rome"), delayed.recovered(by: NodeNumber(2), site: "rome")] {
            #expect(moved[id: "db4"]?.promoteTo == nil && moved[id: "db3"]?.promoteTo == .voter)
        }
        #expect(delayed.recording(NodeNumber(4), asDelayed: true, leader: NodeNumber(1)) == nil)
        #expect(delayed.recording(NodeNumber(4), asDelayed: false, leader: NodeNumber(1))?.hosts(at: "rome").count == 3)
    }

    @Test func aSiteOfDelayedMembersIsNoStandbySite() throws {
        var delayed: Membership = membership
        for number: UInt16 in 2...4 {
            #expect(delayed.standbySites == ["rome"])
            delayed = try #require(delayed.recording(NodeNumber(number), asDelayed: true, leader: NodeNumber(1)))
        }
        #expect(delayed.standbySites == [])
    }

    @Test func aVoterIsNotRecordedAsDelayed() {
        #expect(membership.recording(NodeNumber(1), asDelayed: true, leader: NodeNumber(2)) == nil)
    }
}
