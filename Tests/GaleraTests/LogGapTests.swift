import APIModel
import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import Reconciler
import Replication
import Testing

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
}
