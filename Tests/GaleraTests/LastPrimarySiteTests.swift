import ClusterCore
import Testing

@testable import Galera

@Suite struct LastPrimarySiteTests {
    private func isSource(_ other: Role, witness: Bool = false, _ term: Term = Term(3), promotedInEra: UInt64? = nil)
        -> Bool
    {
        var members = [
            Member(id: "a", number: NodeNumber(1), role: other, address: "a:1"),
            Member(id: "b", number: NodeNumber(2), role: .voter, address: "b:1"),
        ]
        if witness { members.append(Member(id: "w", number: NodeNumber(3), role: .witness, address: "w:1")) }
        return SiteGTIDHistoryCheck.wasLastPrimary(
            NodeNumber(2), Membership(members), term, promotedInEra: promotedInEra)
    }

    /// What it took before its agent was restarted is still to be captured, although the log ends with the other site's writes.
    @Test func theSiteThatVotesAloneHasBeenTheSource() {
        #expect(isSource(.learner))
        #expect(!isSource(.voter), "the switchover is not finished")
        #expect(!isSource(.learner, witness: true))
        #expect(!isSource(.learner, Term(3).nextEra), "it took over by force, perhaps with orphans")
        #expect(isSource(.learner, Term(3).nextEra, promotedInEra: 1))
        #expect(!isSource(.learner, Term(3).nextEra.nextEra, promotedInEra: 1), "it took over by force again")
    }
}
