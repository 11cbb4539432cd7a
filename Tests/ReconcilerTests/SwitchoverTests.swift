import APIModel
import ClusterCore
import ControlPlaneSupport
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Testing

@testable import Config

@NodeLoop @Suite struct SwitchoverTests {
    @Test func theOldLeaderIsDrainedAndNotKilled() async throws {
        try await TestCluster.with { cluster in
            let old = try await cluster.startServers()
            let target = try #require(cluster.nodes.last { $0 !== old })
            old.server.actions = []
            let result = try await cluster.complete { try await old.leadership.move(to: target.identity.number) }
            #expect(result.leaderID == target.identity.nodeID)
            #expect(target.server.isWritable && !old.server.isWritable)
            #expect(old.server.actions.prefix(3) == [.closeWrites, .settle, .releaseCommits])
            #expect(!old.server.actions.contains(.kill))
        }
    }

    @Test(arguments: 0..<2)
    func aStalledFollowerIsNeitherChosenNorAccepted(index: Int) async throws {
        try await TestCluster.with { cluster in
            let leader = try await cluster.startServers()
            let followers = cluster.nodes.filter { $0 !== leader }
            followers[index].server.stalledAt = .zero
            await cluster.clock.run(for: .seconds(1))
            #expect(leader.leadership.successor == followers[1 - index].identity.number)
            let obstacle = try await cluster.complete {
                await leader.leadership.switchoverObstacle(to: followers[index].identity.number)
            }
            #expect(obstacle?.contains("still has earlier writes to apply") == true)
            #expect(leader.server.isWritable)
        }
    }

    @Test func unfitTargetsAreRefusedWithTheReason() async throws {
        let members = TestCluster.voters(3).members + [TestCluster.member(4, .learner)]
        try await TestCluster.with(Membership(members)) { cluster in
            let leader = try await cluster.startServers()
            let offline = try #require(cluster.nodes.first { $0 !== leader })
            offline.crash()
            await cluster.clock.run(for: .seconds(3))
            for (node, reason) in [(leader, "leads already"), (offline, "not reported"), (cluster.nodes[3], "no vote")]
            {
                #expect(leader.cluster.succession.obstacle(to: node.identity.number)?.contains(reason) == true)
            }
        }
    }

    @Test func leadershipAndVotesMoveToAnotherSite() async throws {
        let members = (1...4).map { TestCluster.member($0, $0 < 3 ? .voter : .learner, site: $0 < 3 ? "east" : "west") }
        try await TestCluster.with(Membership(members)) { cluster in
            let old = try await cluster.startServers()
            _ = try await cluster.complete { try await old.primarySite.move(to: "west", isTrial: false) }
            try await cluster.wait("only the west votes") { old.cluster.membership.voters.map(\.id) == ["db3", "db4"] }
            #expect(cluster.nodes.filter { $0.server.isWritable }.map { $0.configuration.node.site } == ["west"])
        }
    }

    @Test func aPauseReachesAllMembersAndExpires() async throws {
        try await TestCluster.with { cluster in
            _ = try await cluster.startServers().peers.setPause(seconds: 3)
            await cluster.clock.run(for: .seconds(2))
            #expect(cluster.nodes.allSatisfy { $0.cluster.isPaused })
            await cluster.clock.run(for: .seconds(2))
            #expect(cluster.nodes.allSatisfy { !$0.cluster.isPaused })
        }
    }
}
