import APIModel
import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import Reconciler
import Replication
import Testing

/// What a model bridge does before and after it replaces a site's data.
@NodeLoop @Suite struct SiteDataReloadTests {
    @Test func aFinishedReloadIsNotAdvisedAgain() async throws {
        try await ModelBridge.with { bridge, _, b in
            _ = try await b.backend.reloadSite(SiteReloadRequest())
            b.nodes[0].isCutOffFromAgent = true
            try await bridge.wait("the status shows the reload") { b.backend.problem?.code == .needsCopy }
            b.nodes[0].isCutOffFromAgent = false
            try await bridge.wait("the reload ends") { b.backend.reloadStatus.state == .finished }
            #expect(b.backend.problem?.advice == nil)
        }
    }

    @Test func aSiteThatLosesItsNodesDuringAReloadAdvisesABootstrap() async throws {
        try await ModelBridge.with { bridge, a, b in
            try await bridge.commit(1, at: a)
            _ = try await b.backend.reloadSite(SiteReloadRequest())
            for node in b.nodes { node.kill() }
            try await bridge.wait("status names the nodes") { b.backend.problem?.code == .noUsableNode }
            #expect(b.backend.reloadStatus.state == .running)
            #expect(b.status.overview?.cause?.nextStep.hasPrefix("Bootstrap the cluster") == true)
            b.galera.bootstrap()
            try await bridge.expectRows([1])
        }
    }

    @Test func aReloadIsRefusedOnlyIfANodeOfThePrimarySiteStaysSilent() async throws {
        try await ModelBridge.with { bridge, a, b in
            let silent = try #require(a.nodes.last { $0 !== a.nodeInUse })
            silent.isCutOffFromAgent = true
            try await bridge.wait("the node counts as unreachable") {
                a.backend.warnings.contains { $0.code == .nodeUnreachable }
            }
            let refusal = await #expect(throws: AdministrationError.self) {
                try await b.backend.reloadSite(SiteReloadRequest())
            }
            #expect(refusal?.reason.contains("\(silent.name) at the primary site does not answer") == true)
            silent.isCutOffFromAgent = false
            _ = try await b.backend.reloadSite(SiteReloadRequest())
            try await bridge.wait("the reload ends") { b.backend.reloadStatus.state == .finished }
        }
    }

    @Test func anInterruptedResyncResumesAsOneAndExports() async throws {
        try await ModelBridge.with { bridge, a, b in
            try b.nodes[0].commit(ModelWriteSet([ModelChange(id: 2, after: 2)]))
            try a.nodes[0].write([ModelChange(id: 1, after: 1)])
            try await bridge.wait("the row arrives") { b.galera.rows[1] != nil }
            _ = try await b.backend.resyncSite(SiteReloadRequest())
            try await bridge.wait("the transfer begins") { b.backend.reloadStatus.step == "copying" }
            b.kill()
            #expect(try b.exportedRows().isEmpty)
            try b.start()
            try await bridge.wait("the transfer ends") { b.backend.reloadStatus.state == .finished }
            try await bridge.expectRows([1])
            #expect(try b.backend.reloadStatus.resync != nil && b.exportedRows() == [2])
        }
    }

    @Test func orphansAreReadFromANodeThatReturnsDuringTheReload() async throws {
        try await ModelBridge.with { bridge, a, b in
            a.kill()
            try a.nodes[0].write([ModelChange(id: 1, after: 1)])
            try await bridge.clock.sleep(for: .seconds(5))
            for node in a.nodes.dropFirst() { node.purgeBinlogs() }
            try await bridge.switchOver(SwitchoverRequest(force: true), at: b)
            a.nodes[0].shutDown()
            try a.start()
            try await bridge.wait("the first export exists") { a.backend.orphans != nil }
            a.nodes[0].isCutOffFromAgent = true
            a.nodes[0].start()
            try await bridge.wait("the node has rejoined") { a.nodes[0].isMember }
            _ = try await a.backend.reloadSite(SiteReloadRequest())
            try await bridge.wait("the reload has begun") { a.state == .provisioning }
            #expect(try a.exportedRows().isEmpty)
            a.nodes[0].isCutOffFromAgent = false
            try await bridge.expectRows([])
            #expect(try a.exportedRows() == [1])
        }
    }
}
