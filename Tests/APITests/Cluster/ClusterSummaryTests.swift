import ClusterCore
import Testing

@testable import APIModel

@Suite("The first line about a cluster") struct ClusterSummaryTests {
    private func summary(
        _ states: MemberHealthState..., witness: MemberHealthState? = nil, leader: String? = "db1", bridge: Bool? = nil
    ) -> String {
        var members = states.enumerated().map { index, state in
            MemberStatus(
                Member(id: "db\(index + 1)", number: NodeNumber(UInt16(index + 1)), role: .voter, address: ""),
                state: state)
        }
        if let witness {
            members.append(
                MemberStatus(Member(id: "w", number: NodeNumber(9), role: .witness, address: ""), state: witness))
        }
        return ClusterStatus(leaderID: leader, term: Term(1), members: members, bridge: bridge).summary
    }

    @Test func howManyHostsMayFail() {
        #expect(summary(.active, .active, .lagging) == "Healthy: the cluster can lose 1 host. 3 of 3 members work.")
        let five = summary(.active, .active, .active, .active, .active)
        #expect(five.hasPrefix("Healthy: the cluster can lose 2 hosts."))
        #expect(summary(.active, .active, witness: .active).hasPrefix("Healthy: the cluster can lose 1 host."))
        #expect(summary(.active, .active).hasPrefix("Healthy, without automatic failover."))
        #expect(summary(.active, .active, .offline).hasPrefix("Degraded: the cluster cannot lose another host."))
        #expect(summary(.active, .offline, .offline).hasPrefix("Too few voters work: writes may wait."))
        #expect(summary(.active, .active, .active, leader: nil).hasPrefix("No leader: the cluster takes no writes."))
        #expect(summary(.active, .offline, .offline, leader: nil).hasPrefix("No leader: this host reaches no other."))
    }

    /// Tried with a diverged member: writes went on after the leader was killed, and after the other follower was.
    @Test func aMemberWithoutADatabaseStillConfirmsWrites() {
        for state in [MemberHealthState.diverged, .rebuilding, .stalled] {
            #expect(summary(.active, state, .active).hasPrefix("Degraded: the cluster can lose 1 more host."))
            #expect(summary(.active, state, .offline).hasPrefix("Degraded: the cluster cannot lose another host."))
        }
        #expect(summary(.active, .needsProvision, .offline).hasPrefix("Too few voters work: writes may wait."))
        let withWitness = summary(.active, .offline, witness: .active)
        #expect(withWitness.hasPrefix("Degraded: the cluster cannot lose another host."))
    }

    /// An empty member answers, so the network is not the cause. A member that is merely silent comes first by name.
    @Test func emptyMembersAreNoPartition() {
        func cluster(_ codes: ProblemCode?...) -> ClusterStatus {
            let members: [MemberStatus] = ([nil] + codes).enumerated().map { index, code in
                var member: MemberStatus = MemberStatus(
                    Member(id: "db\(index)", number: NodeNumber(UInt16(index + 1)), role: .voter, address: ""),
                    state: code == nil ? .syncing : .offline)
                member.condition = code.map { MemberHealthProblem(Problem($0, reason: "", advice: "act"), since: "") }
                return member
            }
            return ClusterStatus(leaderID: nil, term: Term(1), members: members, bridge: nil)
        }
        #expect(cluster(.agentOffline, .agentOffline).summary.hasPrefix("No leader: this host reaches no other."))
        #expect(cluster(.agentOffline, .memberEmpty).summary.hasPrefix("No leader: the cluster takes no writes."))
        let lost: ClusterStatus = cluster(.agentOffline, .majorityLost, .majorityLost, .majorityLost)
        #expect(lost.summary.hasPrefix("No leader: too many voters have lost their data."))
        let overview: ClusterOverview = ClusterOverview(lost, details: [:], backup: nil, failoverTime: .seconds(3))
        #expect(overview.cause?.code == .majorityLost && overview.writes == "Nowhere, until you recover the cluster.")
    }

    @Test func aDifferenceIsTheCauseOnlyOnceTheOtherSiteWorks() {
        func cause(atPrimary: ProblemCode? = .rowsDiffer, atStandby code: ProblemCode?) -> ProblemCode? {
            let members = [atPrimary, code].enumerated().map { index, code in
                var member = MemberStatus(
                    Member(id: "db\(index)", number: NodeNumber(UInt16(index + 1)), role: .voter, address: ""),
                    state: .active)
                member.condition = code.map { MemberHealthProblem(Problem($0, reason: "", advice: "act"), since: "") }
                return member
            }
            let cluster = ClusterStatus(leaderID: "db0", term: Term(1), members: members, bridge: nil)
            return ClusterOverview(cluster, details: [:], backup: nil, failoverTime: .seconds(3)).cause?.code
        }
        #expect(cause(atStandby: .diskFull) == .diskFull)
        #expect(cause(atStandby: .catchingUp) == .rowsDiffer && cause(atStandby: nil) == .rowsDiffer)
        #expect(cause(atPrimary: .roleChanging, atStandby: .rowsDiffer) == .roleChanging)
        #expect(cause(atPrimary: nil, atStandby: .rowsDiffer) == .rowsDiffer)
    }

    /// It serves reads, but no write can be confirmed there.
    @Test func aMemberWithAFullDiskDoesNotWork() {
        var members = (1...3).map {
            MemberStatus(
                Member(id: "db\($0)", number: NodeNumber(UInt16($0)), role: .voter, address: ""), state: .active)
        }
        members[2].condition = MemberHealthProblem(Problem(.diskFull, reason: "its disk is full"), since: "")
        let summary = ClusterStatus(leaderID: "db1", term: Term(1), members: members, bridge: nil).summary
        #expect(summary == "Degraded: the cluster cannot lose another host. 2 of 3 members work.")
    }

    /// The Galera clusters at its ends take writes whatever the bridge does.
    @Test func aBridgeSpeaksOfSites() {
        #expect(
            summary(.active, .active, witness: .active, bridge: true)
                == "Healthy: the bridge can lose 1 site. 3 of 3 members work.")
        #expect(summary(.active, .active, bridge: true).hasPrefix("Healthy, without automatic failover."))
        let offline = summary(.active, .offline, witness: .active, bridge: true)
        #expect(offline.hasPrefix("Degraded: applications write at db1, but db2 does not follow."))
        let witnessLost = summary(.active, .active, witness: .offline, bridge: true)
        #expect(witnessLost.hasPrefix("Degraded: the bridge cannot lose another site."))
        let source = summary(.offline, .active, bridge: true)
        #expect(source.hasPrefix("No contact with db1, the primary site"))
        let capture = summary(.stalled, .active, bridge: true)
        #expect(capture.hasPrefix("Degraded: applications write at db1, but not all writes cross the bridge."))
        let leaderless = summary(.active, .active, leader: nil, bridge: true)
        #expect(leaderless.hasPrefix("No primary site: nothing crosses the bridge."))
        let waiting = summary(.offline, .stalled, witness: .active, leader: "w", bridge: true)
        #expect(waiting.hasPrefix("No writes: no site can take over yet."))
    }

    @Test func aBridgeWhosePrimarySiteTakesNoWritesIsNotHealthy() {
        var members = (1...2).map {
            MemberStatus(
                Member(id: "db\($0)", number: NodeNumber(UInt16($0)), role: .voter, site: "s\($0)", address: ""),
                state: .active)
        }
        members[0].writable = false
        let summary = ClusterStatus(leaderID: "db1", term: Term(1), members: members, bridge: true).summary
        #expect(summary.hasPrefix("No writes: applications cannot write at site s1, the primary site."))

        // A member that stands in as the leader does not make its site the primary.
        let standIn = ClusterStatus(leaderID: "db1", term: Term(1), members: members, bridge: true, primaryID: "db2")
        #expect(standIn.summary.hasPrefix("No shipping at site s2, the primary site"))
    }

    @Test func aSiteSaysHowFarItIsBehindAndWhoDecides() {
        var members = [("east", Role.voter), ("west", .learner), ("west", .learner), ("cloud", .witness)].enumerated()
            .map {
                MemberStatus(
                    Member(id: "db\($0)", number: NodeNumber(UInt16($0 + 1)), role: $1.1, site: $1.0, address: ""),
                    state: .active, appliedLSN: LSN($0 == 0 ? 9 : 5))
            }
        var sites: String? { ClusterStatus(leaderID: "db0", term: Term(1), members: members, arbiter: "db3").sites }
        members[1].lagSeconds = 0.2
        #expect(sites == "east is primary. west is 0.2 s behind and can take over, by itself.")
        members[3].state = .offline
        #expect(sites == "east is primary. west is 0.2 s behind and can take over.")
        (members[1].state, members[2].state, members[3].state) = (.offline, .offline, .active)
        let summary = ClusterStatus(leaderID: "db0", term: Term(1), members: members, arbiter: "db3").summary
        #expect(summary.hasPrefix("Degraded: without the other site, writes need the witness db3."))
    }
}
