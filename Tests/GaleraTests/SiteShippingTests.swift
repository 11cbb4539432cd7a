import APIModel
import ClusterCore
import Config
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import Reconciler
import Replication
import Testing

/// Which node a model bridge reads, and what it does when rows cannot be applied.
@NodeLoop @Suite struct SiteShippingTests {
    /// The newest file of the log is never purged, so this log stays above its limit.
    @Test func aFullLogDoesNotHoldBackASiteThatHasCaughtUp() async throws {
        try await ModelBridge.simulate(.init(sizes: [1, 1])) {
            $0.wal.maxSizeMB = 0
        } _: { bridge in
            for agent in bridge.agents { try agent.start() }
            for id in 1...3 {
                try await bridge.insertWhenWritable(id, at: bridge.sites[0])
                try await bridge.wait("row \(id) has arrived") { bridge.sites[1].galera.rows[id] != nil }
            }
        }
    }

    @Test func transactionsAreReadFromTheNodeThatHasThem() async throws {
        try await ModelBridge.with(.init(sizes: [2, 1])) { bridge, a, _ in
            let used = try #require(a.nodeInUse)
            a.kill()
            try used.write([ModelChange(id: 1, after: 1)])
            used.purgeBinlogs()
            try a.start()
            try await bridge.expectRows([1])
            #expect(a.nodeInUse !== used)
        }
    }

    /// The log still ends with the old primary site's writes then.
    @Test func theNewPrimarySiteStaysOpenWhenItsAgentEndsBeforeTheFirstWrite() async throws {
        try await ModelBridge.with { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.switchOver(.init(), at: a)
            b.kill()
            try b.insert(2)
            try b.start()
            try await bridge.expectRows([1, 2])
            #expect(bridge.primary === b)
        }
    }

    /// The first channel starts after the writes of the other site's load, which only that node's position shows.
    @Test(arguments: [[], [1]]) func theChannelMovesBeforeItHasAppliedAnything(backlog: [Int]) async throws {
        try await ModelBridge.with { bridge, a, b in
            try await bridge.switchOver(.init(), at: a)
            try await bridge.settle()
            let first = try await restartChannel(at: a, of: bridge)
            first.shutDown()
            for id in backlog { try b.insert(id) }
            try await bridge.wait("another node has the channel") { a.state == .replica && a.nodeInUse !== first }
            first.start()
            try b.insert(2)
            try await bridge.expectRows(backlog + [2])
        }
    }

    @Test func aStandbySiteThatWasSetBackWaitsForAnAdministrator() async throws {
        try await ModelBridge.with { bridge, a, b in
            let backup = b.nodes[0].disk
            try a.insert(1)
            try await bridge.expectRows([1])
            try await restartChannel(at: b, of: bridge)
            b.galera.restore(backup)
            try await bridge.wait("the channel stays off") {
                b.backend.problem?.reason.contains("`wolfscale bridge retry`") == true
            }
            _ = try await b.backend.retryBridge(acceptingOrphans: false)
            try await bridge.expectRows([1])
        }
    }

    /// Stops the channel, so that the agent notes the node's position and starts it again. Returns that node.
    @discardableResult
    private func restartChannel(at site: ModelSite, of bridge: ModelBridge) async throws -> ModelGaleraNode {
        let node = try #require(site.nodeInUse)
        for channel in node.channels { channel.stop() }
        try await bridge.wait("the channel runs again") { node.channels.contains(where: \.canApply) }
        return node
    }

    @Test func whatStopsTheApplierIsExplainedAndNothingIsSkipped() async throws {
        try await ModelBridge.with { bridge, a, b in
            for node in b.nodes { node.disk.engine.tables[.application]?[1] = 0 }
            for id in 1...2 { try a.insert(id) }
            try await bridge.wait("the applier stops") { b.backend.problem?.code == .applierStopped }
            #expect(b.backend.problem?.reason.contains("error 1062: Duplicate entry in shop.t") == true)
            for node in b.nodes { node.disk.engine.tables[.application]?[1] = nil }
            _ = try await b.backend.retryBridge(acceptingOrphans: false)
            try await bridge.expectRows([1, 2])

            try b.nodes[0].commit(ModelWriteSet([ModelChange(id: 3, after: 0)]))
            try await bridge.wait("the stray write is reported") { b.backend.problem?.code == .standbyWrite }
            try a.insert(3)
            try await bridge.wait("it is exported") { b.backend.orphans != nil }
            try b.nodes[0].commit(ModelWriteSet([ModelChange(id: 3, before: 0, after: nil)]))
            _ = try await b.backend.retryBridge(acceptingOrphans: true)
            try await bridge.expectRows([1, 2, 3])
        }
    }

    @Test func failedDDLAtAStandbyIsNoWriteOfItsOwnAfterAnSST() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 3])) { bridge, a, b in
            let used: ModelGaleraNode = try #require(b.nodeInUse)
            let other: ModelGaleraNode = try #require(b.nodes.first { $0 !== used })
            try used.commit(ModelWriteSet(statement: "CREATE TABLE shop.t", failsAt: Set(b.nodes.map(\.name))))
            other.shutDown()
            other.forgetState()
            other.start()
            try await bridge.clock.sleep(for: .seconds(5))
            _ = try await b.backend.setService(NodeServiceRequest(node: "\(used.address)", inService: false))
            try await bridge.commit(1, at: a)
            try await bridge.clock.sleep(for: .seconds(15))
            try await bridge.expectRows([1])
            #expect(b.nodeInUse === other && !bridge.hasLogged("was written at this site"))
        }
    }
}
