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

/// What a third site, a witness or a lent vote means for copies and for status.
@NodeLoop
@Suite struct ThirdSiteTests {
    /// Every node of the primary site has had a state transfer, so no binlog there shows the earlier primary's writes.
    @Test func aCopyDoesNotRepeatWhatAnEarlierPrimarySiteWrote() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 3, 1])) { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.switchOver(SwitchoverRequest(), at: b)
            for (index, node) in b.nodes.enumerated() {
                try await bridge.settle()
                node.shutDown()
                node.forgetState()
                node.start()
                try await bridge.clock.sleep(for: .seconds(5))
                try await bridge.commit(index + 2, at: b)
            }
            let c: ModelSite = bridge.sites[2]
            _ = try await c.backend.reloadSite(SiteReloadRequest())
            try await bridge.wait("c is reloaded") { c.backend.reloadStatus.state == .finished }
            try await bridge.commit(5, at: b)
            try await bridge.expectRows([1, 2, 3, 4, 5])
        }
    }

    @Test func aWitnessWithoutAVoteDoesNotDegradeADelayedBridge() async throws {
        try await ModelBridge.simulate(ModelBridge.Layout(sizes: [1, 1], hasWitness: true)) { configuration in
            if configuration.node.site == "b" { configuration.replication.delaySeconds = 100 }
        } _: { bridge in
            try await bridge.start()
            try await bridge.wait("status is healthy") { bridge.sites[0].status.summary.hasPrefix("Healthy") }
        }
    }

    @Test func aHostThatIsLostWithALentVoteIsNotSaidToBeReplaceable() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1])) { bridge, a, b in
            let switchover = Task { try await bridge.switchOver(SwitchoverRequest(), at: b) }
            try await bridge.clock.wait(upTo: .seconds(10), pollingEvery: .microseconds(200)) { b.cluster.isLeader }
            b.kill()
            _ = await switchover.result
            try await bridge.wait("status offers the forced failover") {
                a.status.overview?.cause?.nextStep.contains("If its host or the whole site is lost") == true
            }
            #expect(a.status.overview?.cause?.nextStep.contains("let a new one join") == false)
        }
    }
}
