import APIModel
import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Reconciler
import Replication
import Testing

@testable import Galera

/// A primary site that has lost a commit from its binlogs ships nothing until another site is compared with it.
@NodeLoop
@Suite struct LogGapTests {
    private func loseBinlog(ofRow id: Int, at site: ModelSite, in bridge: ModelBridge) async throws {
        try await bridge.sync(site, binlog: false, engine: true)
        site.kill()
        try site.insert(id)
        site.nodes[0].syncEngine()
        try await bridge.cyclePower(of: site)
        try await bridge.wait("the site takes writes") { site.isWritable && site.state == .primary }
    }

    @Test func aThirdSiteAppliesNothingAfterTheGapUntilItIsCompared() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1, 1])) { bridge, a, b in
            let c: ModelSite = bridge.sites[2]
            try await bridge.commit(1, at: a)
            _ = a.node.peers.setPause(seconds: 3_600)
            try await loseBinlog(ofRow: 2, at: a, in: bridge)
            try await bridge.clock.sleep(for: .seconds(2))
            _ = try await c.backend.resyncSite(SiteReloadRequest())
            try await bridge.wait("c is resynchronised") { c.backend.reloadStatus.state == .finished }
            try await bridge.insertWhenWritable(3, at: a)
            try await bridge.wait("c has the next row") { c.galera.rows[3] != nil }
            #expect(try await !bridge.clock.wait(upTo: .seconds(5)) { b.galera.rows[3] != nil })
            _ = a.node.peers.setPause(seconds: 0)
            try await bridge.expectRows([1, 2, 3])
        }
    }

    @Test func statusDoesNotWaitForASiteThatAwaitsItsAdoption() async throws {
        try await ModelBridge.simulate(ModelBridge.Layout(sizes: [1, 1], nativeReplicas: [1])) { bridge in
            let a: ModelSite = bridge.sites[0]
            for agent in bridge.agents { try agent.start() }
            try await bridge.insertWhenWritable(1, at: a)
            try await loseBinlog(ofRow: 2, at: a, in: bridge)
            try await bridge.wait("status names the command") {
                a.status.overview?.cause?.nextStep.hasPrefix("Run `wolfscale bridge resync` on db2") == true
            }
        }
    }

    /// A site records anew that it follows if its own writes have changed, as after accepted maintenance.
    @Test func aSiteRemembersTheGapWhenItsChannelRestarts() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1, 1])) { bridge, a, b in
            let c: ModelSite = bridge.sites[2]
            _ = a.node.peers.setPause(seconds: 3_600)
            try await loseBinlog(ofRow: 2, at: a, in: bridge)
            _ = try await c.backend.resyncSite(SiteReloadRequest())
            try await bridge.wait("c is resynchronised") { c.backend.reloadStatus.state == .finished }
            let continuity: SiteContinuity = b.backend.site.continuity
            let gap: LSN = try #require(continuity.record.standby?.gap)
            continuity.record.standby?.own = GTIDState()
            try await continuity.becomeStandby(holding: GTIDPosition())
            #expect(b.node.applyDelay.gap == gap)
        }
    }

    @Test func aSiteThatHasNotRecordedTheGapAppliesNothingAfterARestart() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1, 1])) { bridge, a, b in
            let c: ModelSite = bridge.sites[2]
            _ = a.node.peers.setPause(seconds: 3_600)
            try await loseBinlog(ofRow: 2, at: a, in: bridge)
            _ = try await c.backend.resyncSite(SiteReloadRequest())
            try await bridge.wait("c is resynchronised") { c.backend.reloadStatus.state == .finished }
            b.backend.site.continuity.record.standby?.gap = nil
            try await b.backend.site.continuity.save()
            b.kill()
            try b.start()
            #expect(b.node.applyDelay.gap != nil)
            _ = a.node.peers.setPause(seconds: 0)
            try await bridge.expectRows([2])
        }
    }

    @Test func aSiteThatStopsAtAGapIsNotElectedButCanBeForced() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1, 1], hasWitness: true)) { bridge, a, b in
            let c: ModelSite = bridge.sites[2]
            _ = a.node.peers.setPause(seconds: 3_600)
            a.backend.site.continuity.markUnproven("a test says so")
            a.backend.site.reconciler.handle(.captureLost(reason: "a test says so"))
            try await bridge.wait("b knows that") { b.backend.problem?.code == .needsResync }
            _ = try await c.backend.resyncSite(SiteReloadRequest())
            try await bridge.wait("c is resynchronised") { c.backend.reloadStatus.state == .finished }
            #expect(!b.cluster.mayLead && c.cluster.mayLead)
            for site in [a, c] { site.kill() }
            try await bridge.clock.sleep(for: .seconds(15))
            let preview = try await b.backend.switchover(SwitchoverRequest(force: true, dryRun: true))
            #expect(preview?.risk?.contains("stops at one that needs a missing row") == true)
            try await bridge.switchOver(SwitchoverRequest(force: true), at: b)
            try await bridge.insertWhenWritable(3, at: b)
        }
    }

    @Test func aReloadOfTheFormerPrimaryDoesNotHideTheGap() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1, 1])) { bridge, a, b in
            let c: ModelSite = bridge.sites[2]
            b.kill()
            try await loseBinlog(ofRow: 1, at: a, in: bridge)
            try await bridge.wait("c is resynchronised") { c.galera.rows[1] != nil && c.backend.health == .ok }
            try await bridge.clock.sleep(for: .seconds(3))
            try await bridge.switchOver(SwitchoverRequest(), at: c)
            try await bridge.wait("a follows") { a.state == .replica }
            _ = try await a.backend.reloadSite(SiteReloadRequest())
            try await bridge.wait("a is reloaded") { a.backend.reloadStatus.state == .finished }
            try b.start()
            try await bridge.wait("b finds that it lacks the gap") {
                b.backend.problem != nil && b.state == .provisioning
            }
            #expect(b.galera.rows[1] == nil)
        }
    }
}
