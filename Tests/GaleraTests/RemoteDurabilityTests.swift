import APIModel
import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Testing

@testable import Galera

/// Waits for remote durability in virtual time. (B8)
@NodeLoop @Suite struct RemoteDurabilityTests {
    @Test(arguments: [false, true]) func onlyTheOtherSiteConfirmsAWrite(witness: Bool) async throws {
        try await ModelBridge.with(.init(hasWitness: witness)) { bridge, primary, standby in
            let repair = bridge.isolate(standby)
            let written = try await bridge.commit(1, at: primary)
            for site in [primary, standby] {
                #expect(await !site.confirms(written))
            }

            repair()
            try await bridge.wait("the standby has caught up") { standby.cluster.committed == primary.cluster.last }
            for site in [primary, standby] {
                #expect(await site.confirms(written))
            }
        }
    }

    @Test func aWriteThatAForcedFailoverLostIsNeverConfirmed() async throws {
        try await ModelBridge.with { bridge, old, new in
            let repair = try await bridge.lose(old)
            let orphan = try await bridge.commit(1, at: old)
            try await bridge.switchOver(SwitchoverRequest(force: true), at: new)
            repair()
            try await bridge.wait("the old site knows the new leader") { old.cluster.leader == new.number }
            for site in [old, new] { #expect(await !site.confirms(orphan)) }
        }
    }

    @Test func aNodesLocalDomainIsNeitherAwaitedNorConfirmed() async throws {
        try await ModelBridge.with { bridge, primary, _ in
            let local = GTID(domain: 1_001, server: 1, sequence: 5)
            var position = try await bridge.commit(1, at: primary)
            position.advance(to: local)
            #expect(await primary.confirms(position))
            #expect(await !primary.confirms(GTIDPosition([local])))
        }
    }

    @Test func aSwitchoverWaitsForHTTPWritesAndAdmitsNoNewOnes() async throws {
        try await ModelBridge.with { bridge, primary, standby in
            let drain = primary.node.leadership.drain
            #expect(drain.beginAPIWrite())
            let move = Task { try await bridge.switchOver(SwitchoverRequest(), at: primary) }
            try await bridge.wait("the drain begins") { drain.announced != nil }
            await bridge.clock.run(for: .milliseconds(200))
            #expect(primary.isWritable && !drain.beginAPIWrite())

            drain.endAPIWrite()
            _ = try await move.value
            #expect(standby.isWritable && drain.beginAPIWrite())
        }
    }
}

extension ModelSite {
    fileprivate func confirms(_ position: GTIDPosition) async -> Bool {
        await RemoteDurabilityTracker(backend).waitForRemoteSite(toStore: position, timeout: .seconds(1)) == .confirmed
    }
}
