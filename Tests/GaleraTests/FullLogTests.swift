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

/// A member that is offline until the log is full stops neither the primary site nor anybody else. (I28)
@NodeLoop @Suite struct FullLogTests {
    private func withBridge(
        sizes: [Int] = [1, 1], hasWitness: Bool = false, hasBackups: Bool = false,
        _ test: @escaping @NodeLoop (ModelBridge, ModelSite, ModelSite) async throws -> Void
    ) async throws {
        var layout = ModelBridge.Layout(sizes: sizes, hasWitness: hasWitness)
        layout.hasSmallLogs = true
        try await ModelBridge.with(layout, configure: { if hasBackups { $0.backup.destination = "/backups" } }, test)
    }

    @Test func anOfflineWitnessDoesNotHoldTheLogBack() async throws {
        try await withBridge(hasWitness: true) { bridge, a, b in
            let witness = try #require(bridge.witness)
            witness.kill()
            try await bridge.fillLog(at: a)
            try a.insert(1)
            try await bridge.wait("the standby site has the row", within: .seconds(10)) { b.galera.rows[1] != nil }
            try await bridge.wait("both logs are within their limit") {
                [a, b].allSatisfy { $0.cluster.log.sizeBytes <= 1 << 20 }
            }
            try witness.start()
            try await bridge.expectRows([1])
            #expect(b.transfers == [.reload])
        }
    }

    @Test func aSiteThatNobodyWaitsForKeepsItsClaim() async throws {
        try await withBridge { bridge, a, b in
            b.kill()
            try await bridge.fillLog(at: a)
            try a.insert(1)
            try await bridge.wait("the capture has paused") { a.backend.problem?.code == .logFull }
            try b.start()
            try await bridge.expectRows([1])
            #expect(b.transfers == [.reload])
        }
    }

    /// A log is normally full of entries that all sites have applied.
    @Test func whatAnOfflineSiteHadAppliedMakesRoom() async throws {
        try await withBridge { bridge, a, b in
            try await bridge.fillLog(at: a)
            try await bridge.wait("b has applied the log") { b.backend.appliedLSN == a.cluster.committed }
            try await bridge.clock.sleep(for: .seconds(1))
            b.kill()
            try await bridge.fillLog(at: a, percent: 50)
            try await bridge.commit(1, at: a)
        }
    }

    @Test(arguments: [false, true]) func aSiteThatOthersWaitForIsResynchronised(hasBackups: Bool) async throws {
        try await withBridge(sizes: hasBackups ? [1, 1] : [1, 1, 1], hasBackups: hasBackups) { bridge, a, b in
            b.kill()
            try await bridge.fillLog(at: a, percent: 30)
            try await bridge.wait("status says how long remains") {
                a.backend.warnings.contains {
                    $0.code == .logFilling && $0.reason.contains("db2 will fill the log in about")
                        && $0.reason.hasSuffix("need a resynchronisation")
                }
            }
            try await bridge.fillLog(at: a)
            try await bridge.commit(1, at: a)
            try await bridge.wait("the log is within its limit") { a.cluster.log.sizeBytes <= 1 << 20 }
            try b.start()
            try await bridge.expectRows([1])
            #expect(b.transfers == [.reload, .resync])
        }
    }

    @Test func aNewAgentThatStartsBeyondItsAdmissionDoesNotOutdateTheLeader() async throws {
        try await withBridge(hasBackups: true) { bridge, a, b in
            try b.loseHost()
            try b.start()
            try await bridge.wait("the new agent is admitted") { b.admission == nil }
            let repair = bridge.isolate(b)
            try await bridge.fillLog(at: a)
            #expect(b.cluster.last == .zero && a.cluster.membershipLSN < a.cluster.log.first)
            repair()
            try await bridge.commit(1, at: a)
            try await bridge.expectRows([1])
            #expect(a.rejoinCount == 0)
        }
    }

    @Test func aRestoredAgentThatNoLogReachesInventsNoOrphans() async throws {
        try await withBridge(hasWitness: true) { bridge, a, b in
            let snapshot = try b.takeSnapshot()
            try await bridge.fillLog(at: a)
            try await bridge.commit(1, at: a)
            try await bridge.settle()
            _ = a.node.peers.setPause(seconds: 3_600)
            try b.restore(snapshot)
            try b.start()
            try await bridge.wait("b needs a resynchronisation") { b.backend.problem?.code == .needsResync }
            b.backend.site.retry()
            #expect(try await !bridge.clock.wait(upTo: .seconds(5)) { b.state == .diverged })
            _ = a.node.peers.setPause(seconds: 0)
            try await bridge.expectRows([1])
            #expect(try b.exportedRows().isEmpty)
        }
    }

    @Test func aSiteReturnsAfterThePrimarySitesAgentWasReplaced() async throws {
        try await withBridge(sizes: [1, 1, 1]) { bridge, a, b in
            b.kill()
            try await bridge.switchOver(SwitchoverRequest(), at: bridge.sites[2])
            try a.loseHost()
            try a.start()
            try await bridge.wait("a follows") { a.state == .replica }
            try await bridge.switchOver(SwitchoverRequest(), at: a)
            try await bridge.fillLog(at: a)
            try await bridge.commit(1, at: a)
            try b.start()
            try await bridge.expectRows([1])
        }
    }

    @Test(arguments: [false, true]) func restartedNodesTakeWritesAfterTheirBinlogsExpired(hasWitness: Bool) async throws
    {
        try await withBridge(sizes: [2, 1], hasWitness: hasWitness) { bridge, a, b in
            b.kill()
            try await bridge.fillLog(at: a)
            try a.insert(1)
            for node in a.nodes where node.catchUp() { node.purgeBinlogs() }
            for node in a.nodes {
                node.shutDown()
                try await bridge.clock.sleep(for: .seconds(2))
                node.start()
                try await bridge.wait("\(node.name) takes writes", within: .seconds(15)) { node.takesClientWrites }
            }
            try await bridge.commit(2, at: a)
            try b.start()
            try await bridge.expectRows([1, 2])
        }
    }

    @Test(arguments: [false, true]) func aMemberThatWasLeftBehindStillMakesAMajority(isWitness: Bool) async throws {
        try await withBridge(hasWitness: true, hasBackups: true) { bridge, a, b in
            let witness = try #require(bridge.witness)
            let (behind, other): (ModelAgent, ModelAgent) = isWitness ? (witness, b) : (b, witness)
            behind.kill()
            try await bridge.fillLog(at: a)
            await a.shutDown()
            other.kill()
            try behind.start()
            try a.start()
            try await bridge.wait("a is the primary again", within: .seconds(20)) { a.state == .primary }
            try await bridge.commit(1, at: a)
            try other.start()
            try await bridge.expectRows([1])
        }
    }
}
