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

/// An agent's host is restored from a snapshot. Production stays writable, and a standby site stays fenced. (I28)
@NodeLoop @Suite struct RollbackTests {
    /// Restores the agent, and restarts it twice. Both sites must keep their roles all the time.
    private func restore(
        _ site: ModelSite, to snapshot: ModelHostSnapshot, primary: ModelSite, in bridge: ModelBridge
    ) async throws {
        try #require(try site.restore(snapshot))
        for _ in 0..<3 {
            site.kill()
            try site.start()
            let hasChanged = try await bridge.clock.wait(upTo: .seconds(15)) {
                bridge.sites.contains { $0.isWritable != ($0 === primary) }
            }
            try #require(!hasChanged, "\(bridge.summary)")
        }
    }

    @Test(arguments: [false, true], [false, true])
    func anAgentFromBeforeASwitchoverJoinsAgain(isPrimary: Bool, isLinkDown: Bool) async throws {
        try await ModelBridge.with(.init(sizes: [2, 2])) { bridge, a, b in
            let site = isPrimary ? b : a
            let snapshot = try site.takeSnapshot()
            try await bridge.commit(1, at: a)
            try await bridge.switchOver(.init(), at: a)
            try await bridge.commit(2, at: b)
            try await bridge.settle()
            let repair = isLinkDown ? bridge.isolate(site) : {}
            try await restore(site, to: snapshot, primary: b, in: bridge)
            try b.insert(3)
            repair()
            try await bridge.expectRows([1, 2, 3])
            #expect(bridge.primary === b && site.rejoinCount == 1)
            #expect(try bridge.agents.allSatisfy { try $0.exportedRows().isEmpty })
        }
    }

    /// Only the other agent's log shows this, unless the agent has restarted since the snapshot.
    @Test(arguments: [false, true]) func thePrimarySitesAgentLosesTheEndOfItsLog(hasRestarted: Bool) async throws {
        try await ModelBridge.with(.init(sizes: [1, 1])) { bridge, a, b in
            let snapshot = try a.takeSnapshot()
            if hasRestarted {
                a.kill()
                try a.start()
                try await bridge.settle()
            }
            for id in 1...3 { try await bridge.commit(id, at: a) }
            try await bridge.settle()
            let repair = bridge.isolate(b)
            try await restore(a, to: snapshot, primary: a, in: bridge)
            #expect(a.backend.writableAddress != nil)
            #expect(a.backend.warnings.contains { $0.code == .agentOutdated } == hasRestarted)
            try a.insert(4)
            repair()
            try await bridge.expectRows([1, 2, 3, 4])
            #expect(bridge.primary === a && a.rejoinCount == 1 && b.transfers == [.reload])
            #expect(try bridge.agents.allSatisfy { try $0.exportedRows().isEmpty })
        }
    }

    @Test func withAWitnessThePrimarySitesAgentCatchesUpWithinItsLease() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            let snapshot = try b.takeSnapshot()
            try await bridge.switchOver(.init(), at: a)
            try await bridge.commit(1, at: b)
            try await bridge.settle()
            await b.shutDown()
            try b.insert(2)
            try b.restore(snapshot)
            try b.start()
            try await bridge.expectRows([1, 2])
            #expect(bridge.primary === b)
        }
    }

    @Test func aRestoredStandbyKeepsTheMajorityWhileTheWitnessIsOffline() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            let snapshot = try a.takeSnapshot()
            try await bridge.switchOver(.init(), at: a)
            try await bridge.settle()
            bridge.witness?.kill()
            try await restore(a, to: snapshot, primary: b, in: bridge)
            try await bridge.commit(1, at: b)
        }
    }

    /// The witness has forgotten its vote, so both sites' agents get to lead the same term.
    @Test func thePrimarySiteResumesAfterARestoredWitnessHasElectedAnotherAgent() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            let witness = try #require(bridge.witness)
            let snapshot = try witness.takeSnapshot()
            b.kill()
            b.nodes[0].shutDown()
            await a.shutDown()
            try a.start()
            try await bridge.wait("a leads a new term") { a.state == .primary }
            for id in 1...3 { try await bridge.commit(id, at: a) }
            a.kill()
            try witness.restore(snapshot)
            witness.host.configuration.cluster.disableAutoElection = true
            try witness.start()
            try b.start()
            try await bridge.wait("b leads") { b.cluster.isLeader && b.cluster.noOpCommitted }
            try a.start()
            try await bridge.wait("a takes writes again") { a.state == .primary && a.isWritable }
        }
    }

    @Test func withoutItsRecordAnOutdatedAgentStillYieldsToThePrimarySite() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1])) { bridge, a, b in
            let snapshot = try a.takeSnapshot()
            try await bridge.switchOver(.init(), at: a)
            try await bridge.commit(1, at: b)
            try await bridge.settle()
            let repair = bridge.isolate(a)
            try a.restore(snapshot)
            a.nodes[0].disk.engine.primarySiteRecords = [:]
            // Each start raises its term further above the real leader's.
            for _ in 0..<3 {
                a.kill()
                try a.start()
                try await bridge.clock.sleep(for: .seconds(3))
            }
            let term = b.cluster.term
            repair()
            try await bridge.wait("a is fenced", within: .seconds(2)) { !a.isWritable }
            try await bridge.expectRows([1])
            #expect(bridge.primary === b && b.cluster.term == term)
        }
    }

    @Test func twoAgentsThatClaimThePrimaryRoleAreNotHealthy() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1])) { bridge, a, b in
            b.node.onReport = { $0.database = .primary }
            try await bridge.wait("both agents report it") {
                bridge.agents.allSatisfy { $0.status.summary.hasPrefix("Degraded: two sites claim to be the primary") }
            }
            #expect(a.isWritable && a.backend.health == .ok)
        }
    }
}
