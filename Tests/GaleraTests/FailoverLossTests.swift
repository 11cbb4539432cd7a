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

/// An automatic failover loses no more than its limit, and takes no longer than status says.
@NodeLoop @Suite struct FailoverLossTests {
    /// Calls `test` when the primary site has had an unshipped row for `seconds`, because its log is full.
    private func withUnshippedWrites(
        for seconds: Int, _ test: @escaping @NodeLoop (ModelBridge, ModelSite, ModelSite) async throws -> Void
    ) async throws {
        var layout = ModelBridge.Layout(sizes: [1, 1], hasWitness: true)
        layout.hasSmallLogs = true
        try await ModelBridge.with(layout) { bridge, a, b in
            // The standby site stores the log, but applies none of it.
            b.nodes[0].shutDown()
            try await bridge.fillLog(at: a)
            try a.insert(1)
            try await bridge.clock.sleep(for: .seconds(seconds))
            try await test(bridge, a, b)
        }
    }

    private func expectNoTakeover(by b: ModelSite, in bridge: ModelBridge) async throws {
        #expect(try await !bridge.clock.wait(upTo: .seconds(60)) { b.isWritable })
        for agent in bridge.agents where agent.isResponsive {
            let overview = try #require(agent.status.overview)
            #expect(overview.cause?.nextStep.contains("`wolfscale failover` on db2") == true, "\(overview)")
            #expect(overview.takeover.hasPrefix("Manual, because site b would lack"), "\(overview)")
        }
    }

    @Test func neitherABacklogNorTheTimeSinceTheFailureCounts() async throws {
        try await withUnshippedWrites(for: 30) { bridge, a, b in
            a.nodes[0].kill()
            try await bridge.clock.sleep(for: .seconds(120))
            b.galera.bootstrap()
            try await bridge.wait("b has taken over") { b.isWritable }
        }
    }

    @Test func beyondTheLimitTheOldSiteResumes() async throws {
        try await withUnshippedWrites(for: 75) { bridge, a, b in
            a.kill()
            // The limit outlasts a restart of all that know of it.
            for agent in bridge.agents.dropFirst() {
                agent.kill()
                try agent.start()
            }
            b.galera.bootstrap()
            try await expectNoTakeover(by: b, in: bridge)
            #expect(b.status.overview?.cause?.reason.contains("would lack the last 1 m") == true)
            try a.start()
            try await bridge.expectRows([1])
            #expect(bridge.primary === a)
        }
    }

    @Test(arguments: [false, true]) func beyondTheLimitAPersonDecides(losesAgent: Bool) async throws {
        try await withUnshippedWrites(for: 75) { bridge, a, b in
            if losesAgent { a.kill() }
            a.nodes[0].kill()
            try await bridge.clock.sleep(for: .seconds(3))
            b.galera.bootstrap()
            try await expectNoTakeover(by: b, in: bridge)
            try await bridge.switchOver(SwitchoverRequest(force: true), at: b)
            try await bridge.wait("b has taken over") { b.isWritable }
        }
    }

    @Test(arguments: [false, true]) func aSiteThatNoLogReachesCanBeForced(hasBackups: Bool) async throws {
        var layout = ModelBridge.Layout(sizes: [1, 1], hasWitness: true)
        layout.hasSmallLogs = true
        try await ModelBridge.with(layout, configure: { if hasBackups { $0.backup.destination = "/backups" } }) {
            bridge, a, b in
            b.kill()
            try await bridge.fillLog(at: a)
            try await bridge.clock.sleep(for: .seconds(2))
            a.kill()
            try b.start()
            try await expectNoTakeover(by: b, in: bridge)
            try await bridge.switchOver(SwitchoverRequest(force: true), at: b)
            try await bridge.wait("b has taken over") { b.isWritable }
        }
    }

    @Test func aNewAgentResumesASiteThatNoStandbyCanReplace() async throws {
        var layout = ModelBridge.Layout(sizes: [1, 1], hasWitness: true)
        layout.hasSmallLogs = true
        try await ModelBridge.with(layout) { bridge, a, b in
            b.kill()
            try await bridge.fillLog(at: a)
            try a.insert(1)
            try a.loseHost()
            try b.start()
            try await bridge.wait("b awaits a decision") { b.backend.problem?.code == .failoverLossLimit }
            try a.start()
            try await bridge.expectRows([1])
            #expect(bridge.primary === a)
        }
    }

    enum Failure: CaseIterable { case site, linkAndThenSite, nodes }

    @Test(arguments: Failure.allCases, [1_500, 5_000])
    func aTakeoverIsAsQuickAsStatusSays(failure: Failure, electionTimeoutMs: Int) async throws {
        for seed: UInt64 in 1...2 {
            try await ModelBridge.simulate(ModelBridge.Layout(sizes: [1, 1], hasWitness: true), seed: seed) {
                $0.cluster.electionTimeoutMinMs = electionTimeoutMs
                $0.cluster.electionTimeoutMaxMs = 2 * electionTimeoutMs
            } _: { bridge in
                let (a, b) = (bridge.sites[0], bridge.sites[1])
                bridge.network.latency = .milliseconds(40)
                try await bridge.start()
                let promise = try #require(b.status.overview?.takeover.firstMatch(of: /within about (\d+) s/))
                if failure == .linkAndThenSite {
                    _ = bridge.network.cutLink(from: a.number, to: b.number)
                    try await bridge.commit(1, at: a)
                }
                if failure != .nodes { a.kill() }
                a.nodes[0].freeze()
                let start = bridge.clock.now
                try await bridge.wait("b has taken over") { b.isWritable }
                #expect(try bridge.clock.now - start <= .seconds(#require(Int(promise.1))))
            }
        }
    }
}
