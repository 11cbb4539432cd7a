import APIModel
import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import Reconciler
import Replication
import Testing

/// The lease of a model bridge with a witness. (B7)
@NodeLoop @Suite struct SiteLeaseTests {
    @Test(arguments: [0, 3, 15]) func aCleanRestartNeitherFencesNorMovesTheSite(seconds: Int) async throws {
        try await ModelBridge.with(.init(hasWitness: true)) { bridge, a, _ in
            let isFenced: @NodeLoop () -> Bool = { !a.nodes.allSatisfy(\.takesClientWrites) }
            await a.shutDown()
            try a.insert(1)
            #expect(await !bridge.clock.run(for: .seconds(seconds), until: isFenced))
            try a.start()
            #expect(await !bridge.clock.run(for: .seconds(40), until: isFenced))
            try await bridge.expectRows([1])
        }
    }

    @Test func aSiteThatNobodyCouldReplaceResumesWithItsWrites() async throws {
        try await ModelBridge.with(.init(hasWitness: true)) { bridge, a, b in
            for node in b.nodes { node.shutDown() }
            a.node.process.isFrozen = true
            try a.insert(1)
            try await bridge.wait("a caretaker leads") { bridge.agents.contains { $0 !== a && $0.cluster.isLeader } }
            try await bridge.wait("the nodes have fenced themselves") { !a.isWritable }
            a.node.process.isFrozen = false
            try await bridge.wait("a is writable again") { a.isWritable }
            b.galera.bootstrap()
            try await bridge.expectRows([1])
        }
    }

    @Test func forcingASiteThatIsTakingOverDoesNotAdviseTheLostOne() async throws {
        try await ModelBridge.with(.init(hasWitness: true)) { bridge, a, b in
            a.kill()
            try await bridge.wait("b waits for the lease") {
                bridge.hasLogged("waiting for the lease") && b.cluster.recentReport(of: a.number) == nil
            }
            await bridge.expectRefusal("is taking over already", .init(force: true), at: b)
        }
    }

    @Test func aPlannedSwitchoverReleasesTheLease() async throws {
        try await ModelBridge.with(.init(hasWitness: true)) { bridge, a, b in
            try await bridge.switchOver(.init(), at: a)
            #expect(b.isWritable && !bridge.hasLogged("waiting for the lease"))
        }
    }
}
