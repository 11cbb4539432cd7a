import APIModel
import ClusterCore
import ControlPlaneSupport
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Testing

@testable import Galera

/// Waits for remote durability in virtual time. (B8)
@NodeLoop @Suite struct RemoteDurabilityTests {
    private static func site(_ number: UInt16, _ role: Role) -> Member {
        TestCluster.member(
            number, role, galera: GaleraClusterIdentity(stateID: "\(number)", domain: UInt32(number), baseline: ""))
    }

    /// Calls `test` with the primary site and the standby site.
    private func withBridge(
        witness: Bool = false, _ test: @NodeLoop (TestCluster, FakeSite, FakeSite) async throws -> Void
    ) async throws {
        let others = witness ? [Self.site(2, .voter), TestCluster.member(3, .witness)] : [Self.site(2, .learner)]
        try await TestCluster.with(Membership([Self.site(1, .voter)] + others)) { bridge in
            let (one, two) = (FakeSite(bridge.nodes[0]), FakeSite(bridge.nodes[1]))
            if witness { bridge.nodes[2].start(WitnessBackend(bridge.nodes[2].consensus)) }
            try await bridge.settle()
            try await one.isPrimary ? test(bridge, one, two) : test(bridge, two, one)
        }
    }

    @Test(arguments: [false, true]) func onlyTheOtherSiteConfirmsAWrite(witness: Bool) async throws {
        try await withBridge(witness: witness) { bridge, primary, standby in
            standby.node.isIsolated = true
            let written = try await bridge.commit(at: primary)
            for site in [primary, standby] {
                #expect(try await bridge.confirmation(of: written, at: site) != .confirmed)
            }

            standby.node.isIsolated = false
            try await bridge.wait("the standby has caught up") { standby.cluster.committed == primary.cluster.last }
            for site in [primary, standby] {
                #expect(try await bridge.confirmation(of: written, at: site) == .confirmed)
            }
        }
    }

    @Test func aWriteThatAForcedFailoverLostIsNeverConfirmed() async throws {
        try await withBridge { bridge, old, new in
            old.node.isIsolated = true
            await bridge.clock.run(for: .seconds(5))
            let orphan = try await bridge.commit(at: old)
            _ = try await bridge.complete { try await new.mover.run(SwitchoverRequest(force: true)) }
            old.node.isIsolated = false
            try await bridge.wait("the old site knows the new leader") { old.cluster.leader == new.identity.number }
            for site in [old, new] { #expect(try await bridge.confirmation(of: orphan, at: site) != .confirmed) }
        }
    }

    @Test func aNodesLocalDomainIsNeitherAwaitedNorConfirmed() async throws {
        try await withBridge { bridge, primary, _ in
            let local = GTID(domain: 1_001, server: 1, sequence: 5)
            var position = try await bridge.commit(at: primary)
            position.advance(to: local)
            #expect(try await bridge.confirmation(of: position, at: primary) == .confirmed)
            #expect(try await bridge.confirmation(of: GTIDPosition([local]), at: primary) != .confirmed)
        }
    }

    @Test func aSwitchoverWaitsForHTTPWritesAndAdmitsNoNewOnes() async throws {
        try await withBridge { bridge, primary, standby in
            let drain = primary.node.leadership.drain
            #expect(drain.beginAPIWrite())
            let move = Task { try await primary.mover.run(SwitchoverRequest()) }
            try await bridge.wait("the drain begins") { drain.announced != nil }
            await bridge.clock.run(for: .milliseconds(200))
            #expect(primary.isWritable && !drain.beginAPIWrite())

            drain.endAPIWrite()
            _ = try await bridge.complete { try await move.value }
            #expect(standby.isWritable && drain.beginAPIWrite())
        }
    }
}

extension TestCluster {
    fileprivate func commit(at site: FakeSite) async throws -> GTIDPosition {
        let lsn = try site.write()
        try await wait("the write is committed") { site.cluster.committed >= lsn }
        return try await site.cluster.position(through: lsn)
    }

    fileprivate func confirmation(of position: GTIDPosition, at site: FakeSite) async throws -> RemoteConfirmation {
        try await complete {
            await RemoteDurabilityTracker(site).waitForRemoteSite(toStore: position, timeout: .seconds(1))
        }
    }
}
