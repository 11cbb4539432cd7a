import APIModel
import ClusterCore
import ControlPlaneSupport
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Testing

@NodeLoop @Suite struct FailoverTests {
    @Test func anIsolatedLeaderIsFencedAndAnotherIsPromotedInOrder() async throws {
        try await TestCluster.with { cluster in
            let old = try await cluster.startServers()
            for node in cluster.nodes { node.server.actions = [] }
            old.isIsolated = true
            let new = try await cluster.settle()
            let (lsn, term) = (new.cluster.committed, new.cluster.term)
            // I3
            #expect(
                new.server.actions == [
                    .awaitApplied(through: lsn), .unfollow(through: lsn), .holdCommits, .attachCapture(term: term),
                    .openWrites,
                ])
            // I4 and I5
            try await cluster.wait("the old leader is fenced", within: .seconds(3)) { !old.server.isWritable }
            #expect(old.server.actions.first == .kill)

            old.isIsolated = false
            #expect(try await cluster.settle() === new)
            #expect(old.server.actions.suffix(2) == [.inspect, .follow])
        }
    }

    @Test func fiveVotersSurviveTwoFailuresButNotThree() async throws {
        try await TestCluster.with(TestCluster.voters(5)) { cluster in
            try await cluster.startServers().crash()
            try await cluster.settle().crash()
            try await cluster.settle().crash()
            let survivors = cluster.nodes.filter { !$0.isIsolated }
            #expect(await !cluster.clock.run(for: .seconds(10)) { survivors.contains { $0.server.isWritable } })
        }
    }

    @Test(arguments: [Role.witness, .learner])
    func theLastVoterTakesOverWithAWitnessButNotWithALearner(third: Role) async throws {
        let members = [TestCluster.member(1), TestCluster.member(2), TestCluster.member(3, third)]
        try await TestCluster.with(Membership(members)) { cluster in
            try await cluster.startServers().crash()
            let voter = try #require(cluster.nodes.first { !$0.isIsolated })
            #expect(await cluster.clock.run(for: .seconds(15)) { voter.server.isWritable } == (third == .witness))
        }
    }

    @Test func aLeaderWhoseBackendVetoesHandsOver() async throws {
        try await TestCluster.with { cluster in
            let old = try await cluster.startServers()
            old.server.vetoesLeadership = true
            try await cluster.wait("the old leader is fenced") { !old.server.isWritable }
            #expect(try await cluster.settle() !== old)
        }
    }

    @Test func aFailedPromotionMovesLeadershipOn() async throws {
        try await TestCluster.with { cluster in
            let old = try await cluster.startServers()
            var broken: TestNode?
            for node in cluster.nodes {
                node.server.onAction = { action in
                    guard action == .holdCommits, broken ?? node === node else { return nil }
                    broken = node
                    throw AgentError("semi-sync is unavailable")
                }
            }
            old.crash()
            let new = try await cluster.settle()
            #expect(broken != nil && new !== broken)
            #expect(broken?.server.actions.contains(.openWrites) == false)
            #expect(broken?.history.recent.contains { $0.kind == "resigned" } == true)
        }
    }

    @Test func aSupersededPromotionNeverMakesTheDatabaseWritable() async throws {
        try await TestCluster.with { cluster in
            let old = try await cluster.startServers()
            var slow: TestNode?
            for node in cluster.nodes {
                node.server.onAction = { action in
                    guard action == .openWrites else { return nil }
                    (slow, node.isIsolated) = (node, true)
                    try await node.clock.sleep(for: .seconds(6))
                    return nil
                }
            }
            old.crash()
            try await cluster.wait("a promotion reaches its last step") { slow != nil }
            #expect(await !cluster.clock.run(for: .seconds(8)) { slow?.server.isWritable == true })
        }
    }
}
