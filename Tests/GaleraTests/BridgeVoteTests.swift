import APIModel
import ClusterCore
import Config
import ControlPlaneSupport
import GaleraModel
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Testing

@testable import Galera

/// Who is admitted to a bridge, and who votes, in virtual time. (I22)
@NodeLoop @Suite struct BridgeVoteTests {
    private func site(_ number: UInt16, _ role: Role = .voter) -> Member {
        TestCluster.member(
            number, role,
            galera: .init(stateID: "\(number)", domain: UInt32(number), baseline: "", accepted: "\(number)-1-7"))
    }

    private func applicant(_ id: String, _ role: Role = .voter, domain: UInt32? = nil) -> PeerRequest {
        .join(
            .init(
                id: id, role: role, site: "", address: "\(id):1", api: "", clusterName: "",
                galera: domain.map { .init(stateID: "new", domain: $0, baseline: "") }, log: LogIncarnationID(99)))
    }

    /// Calls `test` with the first member, which is the primary. The others only store the log and vote.
    private func with(
        _ members: [Member], offline: Int? = nil,
        _ test: @escaping @NodeLoop (TestCluster, ModelSite) async throws -> Void
    ) async throws {
        var layout = ModelBridge.Layout(sizes: [1])
        layout.otherMembers = Array(members.dropFirst())
        try await ModelBridge.simulate(layout) { bridge in
            for agent in bridge.agents { try agent.start() }
            if let offline { bridge.network.nodes[offline].isIsolated = true }
            try await bridge.network.settle()
            await bridge.clock.run(for: .seconds(5))
            try await test(bridge.network, bridge.sites[0])
        }
    }

    private func expectIndependence(of primary: ModelSite, in bridge: TestCluster) async throws {
        await bridge.clock.run(for: .seconds(1))
        primary.node.isIsolated = true
        let last: LSN = primary.cluster.last
        try primary.insert(Int(last.rawValue))
        await bridge.clock.run(for: .seconds(15))
        #expect(primary.isWritable && primary.cluster.committed > last)
        primary.node.isIsolated = false
    }

    @Test func votesThatCouldOnlyFenceThePrimaryAreTaken() async throws {
        for others in [[site(2)], [site(2), site(3)], [TestCluster.member(2)], [TestCluster.member(2, .witness)]] {
            try await with([site(1)] + others) { try await expectIndependence(of: $1, in: $0) }
        }
        try await with([site(1), site(2), site(3)], offline: 2) { try await expectIndependence(of: $1, in: $0) }
    }

    @Test(arguments: [1, 2]) func theWitnessAndTheStandbyGetTheirVotesTogether(offline: Int) async throws {
        let members: [Member] = [site(1), site(2, .learner), TestCluster.member(3, .witness).withoutVote]
        try await with(members + [TestCluster.member(4, .learner)], offline: offline) { bridge, primary in
            #expect(primary.node.consensus.members.warnings.joined().contains("failover is not automatic"))
            try await expectIndependence(of: primary, in: bridge)
            bridge.nodes[offline].isIsolated = false
            await bridge.clock.run(for: .seconds(5))
            #expect(primary.cluster.membership.members.map(\.role) == [.voter, .voter, .witness, .learner])
        }
    }

    @Test(arguments: [nil, 1, 2] as [Int?], [1, 2]) func removalIsOneStep(offline: Int?, removed: Int) async throws {
        let members: [Member] = [site(1), site(2), TestCluster.member(3, .witness)]
        try await with(members, offline: offline) { bridge, primary in
            #expect(primary.cluster.membership.voters.count == 3, "an offline member keeps its vote")
            try await bridge.complete {
                try await primary.node.consensus.members.demoteOfflineVoters(beforeRemoving: members[removed])
                try await primary.node.consensus.members.apply(
                    primary.cluster.membership.removing(members[removed].number))
            }
            try await bridge.wait("one member votes") { primary.cluster.membership.voters.count == 1 }
            try await expectIndependence(of: primary, in: bridge)
        }
    }

    /// A member first confirms the entries that both logs share, and only then finds that the rest differs.
    @Test func aDivergedMemberGetsNoVote() async throws {
        try await ModelBridge.simulate(.init(sizes: [1, 1], hasWitness: true)) { bridge in
            let (a, b) = (bridge.sites[0], bridge.sites[1])
            bridge.network.latency = .milliseconds(150)
            try await bridge.start()
            let repair = try await bridge.lose(b)
            try await bridge.commit(1, at: a)
            try await bridge.switchOver(.init(force: true), at: b)
            try await bridge.wait("b takes writes") { b.isWritable }
            repair()
            try await bridge.clock.sleep(for: .seconds(10))
            #expect(b.isWritable && b.voters == ["db2"])
        }
    }

    @Test func noVoteGoesToAMemberWhoseSilenceWouldDeposeTheLeader() async throws {
        try await ModelBridge.with { bridge, a, b in
            let standby: Member = try #require(a.cluster.membership[b.number])
            #expect(a.node.consensus.members.hasCaughtUp(standby))
            bridge.isolate(b)
            try await bridge.clock.sleep(for: .milliseconds(a.host.configuration.cluster.electionTimeoutMinMs))
            #expect(!a.node.consensus.members.hasCaughtUp(standby))
        }
    }

    @Test func anElectedLeaderTakesNoVoteBeforeItsPromotion() throws {
        let policy: BridgeVotePolicy = try #require(
            BridgeVotePolicy(Membership([site(1), site(2)]), leader: NodeNumber(2)))
        let all: Set<NodeNumber> = [NodeNumber(1), NodeNumber(2)]
        #expect(policy.nextStep(answering: all, caughtUp: all, isPrimary: false) == nil)
        #expect(policy.nextStep(answering: all, caughtUp: all, isPrimary: true)?.voters == [site(2)])
    }

    @Test(arguments: [false, true]) func onlyAContradictoryRoleIsRefused(hasWitness: Bool) throws {
        let members: [Member] = [site(1), site(2)] + (hasWitness ? [TestCluster.member(3, .witness).withoutVote] : [])
        let policy: BridgeVotePolicy = try #require(BridgeVotePolicy(Membership(members), leader: NodeNumber(1)))
        #expect(policy.obstacle(toGiving: site(1), .voter) == nil)
        #expect((policy.obstacle(toGiving: site(2), .voter) == nil) == hasWitness)
        #expect((policy.obstacle(toGiving: site(2), .learner) == nil) != hasWitness)
    }

    @Test func aBridgeRefusesWithTheReasonAndKeepsARebuiltSitesRecord() async throws {
        try await with([site(1), site(2, .learner)], offline: 1) { bridge, primary in
            for (request, words) in [
                (applicant("trial"), "has an ordinary server"), (applicant("db2", .witness), "the name of a site"),
                (applicant("db3", domain: 1), "`wolfscale bridge prepare --number 3 --renumber`"),
                (applicant("db2", domain: 2), "welcome"),
            ] {
                let answer: PeerAnswer = try await bridge.complete { await primary.node.answer(request) }
                #expect("\(answer)".contains(words))
            }
            let rebuilt: Member = try #require(primary.cluster.membership[id: "db2"])
            #expect(rebuilt.number == NodeNumber(3) && rebuilt.galera == site(2).galera && rebuilt.promoteTo == nil)
        }
    }

    @Test func anOrdinaryClusterRefusesAGaleraSiteAndDemotesAnEarlierOne() async throws {
        try await TestCluster.with(Membership([TestCluster.member(1), site(2)])) { cluster in
            let primary = cluster.nodes[0]
            primary.start(FakeServer(primary))
            cluster.nodes[1].start(WitnessBackend(cluster.nodes[1].consensus))
            try await cluster.settle()
            let request: PeerRequest = applicant("db3", domain: 3)
            let answer: PeerAnswer = try await cluster.complete { await primary.answer(request) }
            #expect("\(answer)".contains("a cluster of ordinary servers"))
            try await cluster.wait("the site has no vote") { primary.cluster.membership.voters.map(\.id) == ["db1"] }
        }
    }
}
