import ClusterCore
import Testing

@Suite struct VoterMigrationTests {
    /// The first hosts are in the east and vote, the others follow in the west.
    private func cluster(east: Int, west: Int, witness: Bool) -> Membership {
        var members: [Member] = []
        func add(_ site: String, _ role: Role) {
            let number = members.count + 1
            members.append(
                Member(
                    id: "\(site)-\(number)", number: NodeNumber(UInt16(number)), role: role, site: site,
                    address: "\(number)"))
        }
        for _ in 0..<east { add("east", .voter) }
        for _ in 0..<west { add("west", .learner) }
        if witness { add("cloud", .witness) }
        return Membership(members)
    }

    private func voters(_ membership: Membership, at site: String) -> Int {
        membership.voters.count { $0.site == site }
    }

    /// Does one step after the other, and looks at each.
    private func move(_ membership: inout Membership, to site: String, leader: inout NodeNumber) throws {
        let home = try #require(membership[leader]?.site)
        membership = membership.moving(to: site)
        var (hasMoved, stepsBetween) = (false, 0)
        for _ in 0..<20 {
            let third = voters(membership, at: "cloud")
            let majority = membership.voters.count / 2
            if !hasMoved, voters(membership, at: home) > 1 {
                #expect(voters(membership, at: home) + third > majority, "a broken line would stop the old site")
            }
            if hasMoved, voters(membership, at: site) + third <= majority { stepsBetween += 1 }
            switch VoterMigrationPlanner.next(membership, leader: leader, isReady: { _ in true }) {
            case .change(let member):
                let changed = membership.setting(member)
                #expect(changed.isOneStep(from: membership) && changed != membership)
                membership = changed
            case .handOver:
                #expect(!hasMoved)
                hasMoved = true
                leader = try #require(membership.voters.first { $0.site == site && $0.role == .voter }).number
            case nil:
                #expect(hasMoved && stepsBetween <= 4, "for so many steps neither site has a majority")
                return
            }
        }
        Issue.record("the move does not end")
    }

    @Test(arguments: 1...4, 1...4) func aSiteTakesOverAsAWholeAndGivesBack(east: Int, west: Int) throws {
        for witness in [false, true] {
            var membership = cluster(east: east, west: west, witness: witness)
            var leader = membership.members[0].number
            for (site, hosts, other) in [("west", west, "east"), ("east", east, "west"), ("west", west, "east")] {
                try move(&membership, to: site, leader: &leader)
                #expect(voters(membership, at: site) == hosts)
                // With fewer than three votes, no host could be lost. A single host can only be helped by a witness.
                let others = other == "east" ? east : west
                let helpers = hosts == 1 ? (witness ? 1 : 0) : min(others, max(0, 3 - hosts - (witness ? 1 : 0)))
                #expect(voters(membership, at: other) == helpers, "\(east) and \(west) hosts, \(site) is primary")
            }
        }
    }

    @Test func whoeverIsNotReadyGetsItsVoteLater() {
        var membership = cluster(east: 3, west: 3, witness: false).moving(to: "west")
        let leader = NodeNumber(1)
        #expect(VoterMigrationPlanner.next(membership, leader: leader, isReady: { _ in false }) == nil)
        guard
            case .change(let first)? = VoterMigrationPlanner.next(
                membership, leader: leader, isReady: { $0.number == NodeNumber(5) })
        else { return #expect(Bool(false), "one is ready") }
        #expect(first.id == "west-5" && first.role == .voter)
        membership = membership.setting(first)
        // A single host there must not become the only one that confirms writes.
        var steps = 0
        while case .change(let member)? = VoterMigrationPlanner.next(
            membership, leader: first.number, isReady: { _ in false })
        {
            membership = membership.setting(member)
            steps += 1
        }
        #expect(steps == 0 && membership.voters.count == 4)
    }

    @Test func withoutASiteNothingMoves() {
        let membership = cluster(east: 3, west: 3, witness: false)
        #expect(VoterMigrationPlanner.next(membership, leader: NodeNumber(1), isReady: { _ in true }) == nil)
        #expect(!membership.isStandbySite("west") && membership.moving(to: "east").isStandbySite("west"))
    }

    /// A reporting replica at the new site keeps its role.
    @Test func whoNeverWantedAVoteGetsNone() throws {
        var membership = cluster(east: 3, west: 3, witness: false)
        for number in [4, 5] {
            var member = try #require(membership[NodeNumber(UInt16(number))])
            member.promoteTo = .voter
            membership = membership.setting(member)
        }
        var leader = NodeNumber(1)
        try move(&membership, to: "west", leader: &leader)
        #expect(membership[id: "west-6"]?.role == .learner)
    }
}
