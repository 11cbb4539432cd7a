import APIModel
import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Probes
import Reconciler
import Replication
import Testing

@testable import Galera

/// The primary site is bootstrapped under a new UUID, from a node that lacks data.
extension PowerCutTests {
    @Test(arguments: ["no tables", "no rows", "an old backup"], [false, true])
    func aClusterWithoutTheDataDoesNotBecomeThePrimary(contents: String, hasBinlogs: Bool) async throws {
        try await ModelBridge.with { bridge, a, b in
            var disk = a.nodes[0].disk
            if contents != "an old backup" { disk.engine.tables[.application] = contents == "no rows" ? [:] : nil }
            for id in 1...3 { try a.insert(id) }
            try a.nodes[0].commit(ModelWriteSet([ModelChange(id: 0, before: a.galera.rows[0], after: nil)]))
            try await bridge.settle()
            a.galera.restore(disk, withNewUUID: true, withBinlogs: hasBinlogs)
            try await bridge.waitForNewUUID(at: a)

            for acceptsOrphans in [false, true] {
                let refusal = await #expect(throws: (any Error).self) {
                    try await a.backend.retryBridge(acceptingOrphans: acceptsOrphans)
                }
                #expect(String(describing: refusal).contains("must not be the primary site"))
            }
            try await bridge.switchOver(SwitchoverRequest(to: b.id, force: true), at: a)
            try await bridge.insertWhenWritable(0, at: b)
            _ = try await a.backend.resyncSite(SiteReloadRequest())
            try await bridge.expectRows([1, 2, 3])
        }
    }

    @Test(arguments: ["nobody", "an administrator", "an application"])
    func whatAStaleNodeLacksIsReplayedOrExported(writer: String) async throws {
        try await ModelBridge.with { bridge, a, _ in
            try a.insert(1)
            try await bridge.settle()
            let stale = a.nodes[0].disk
            for id in 2...5 { try a.insert(id) }
            try await bridge.settle()
            a.nodes[0].options.isReadOnly = writer != "an application"
            a.galera.restore(stale, withNewUUID: true)
            if writer != "nobody" { try a.nodes[0].commit(ModelWriteSet([ModelChange(id: 9, after: 9)])) }
            try await bridge.waitForNewUUID(at: a)

            _ = try await a.backend.retryBridge(acceptingOrphans: true)
            if writer == "an application" {
                try await bridge.expectRows([1, 9])
                #expect(try Set(a.exportedRows()).isSuperset(of: 2...5))
            } else {
                try await bridge.expectRows(Array(1...5) + (writer == "nobody" ? [] : [9]))
            }
        }
    }

    @Test func anEmptyClusterCanBeKeptOnceTheOtherSiteIsRemoved() async throws {
        try await ModelBridge.with { bridge, a, b in
            var disk = a.nodes[0].disk
            disk.engine.tables[.application] = [:]
            try await bridge.commit(1, at: a)
            b.kill()
            a.galera.restore(disk, withNewUUID: true, withBinlogs: false)
            try await bridge.waitForNewUUID(at: a)
            await #expect(throws: (any Error).self) { try await a.backend.retryBridge(acceptingOrphans: false) }

            try await a.backend.site.consensus.members.change(to: a.cluster.membership.removing(b.number))
            _ = try await a.backend.retryBridge(acceptingOrphans: false)
            try await bridge.insertWhenWritable(2, at: a)
        }
    }
}
