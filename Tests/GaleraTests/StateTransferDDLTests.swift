import APIModel
import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Testing

@Suite struct StateTransferDDLTests {
    @Test(arguments: [false, true]) func ddlWaitsUntilAStandbyNodeHasItsSST(joinerAnswers: Bool) async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 3])) { bridge, a, b in
            let (donor, joiner) = try await Self.beginSST(at: b, joinerAnswers: joinerAnswers, bridge)
            try await Self.commitDDLBetweenRows(at: a, bridge)
            try await bridge.clock.sleep(for: .seconds(90))
            #expect(donor.rows.keys.sorted() == [0, 1])
            #expect(bridge.hasLogged("DDL is held back until \(donor.address)"))
            #expect(!bridge.hasLogged("applied nothing for over a minute"))

            donor.localState = 4
            joiner.localState = 4
            joiner.isCutOffFromAgent = false
            try await bridge.expectRows([1, 2])
        }
    }

    @Test func ddlDoesNotWaitForADonorWithoutAJoiner() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 3])) { bridge, a, b in
            let donor: ModelGaleraNode = try #require(b.nodes.first { $0 !== b.nodeInUse })
            donor.localState = 2
            try await bridge.clock.sleep(for: .seconds(5))
            try await Self.commitDDLBetweenRows(at: a, bridge)
            try await bridge.clock.sleep(for: .seconds(5))
            #expect(donor.rows.keys.sorted() == [0, 1, 2])
        }
    }

    @Test func aFailoverDoesNotWaitForAnSST() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 3])) { bridge, a, b in
            let (donor, _) = try await Self.beginSST(at: b, joinerAnswers: true, bridge)
            try await Self.commitDDLBetweenRows(at: a, bridge)
            try await bridge.clock.sleep(for: .seconds(2))
            try await bridge.lose(a)
            #expect(donor.rows[2] == nil)
            try await bridge.switchOver(SwitchoverRequest(force: true), at: b)
            try await bridge.insertWhenWritable(3, at: b)
            try await bridge.wait("the donor has all rows") { donor.rows.keys.sorted() == [0, 1, 2, 3] }
        }
    }

    @NodeLoop
    private static func beginSST(at site: ModelSite, joinerAnswers: Bool, _ bridge: ModelBridge) async throws
        -> (donor: ModelGaleraNode, joiner: ModelGaleraNode)
    {
        let others: [ModelGaleraNode] = site.nodes.filter { $0 !== site.nodeInUse }
        others[0].localState = 2
        others[1].localState = 1
        others[1].isCutOffFromAgent = !joinerAnswers
        // A real donor waits this long before it copies anything.
        try await bridge.clock.sleep(for: .seconds(10))
        return (others[0], others[1])
    }

    @NodeLoop
    private static func commitDDLBetweenRows(at site: ModelSite, _ bridge: ModelBridge) async throws {
        try site.insert(1)
        try site.nodes[0].commit(ModelWriteSet(statement: "ALTER TABLE shop.t ADD KEY (v)"))
        try await bridge.commit(2, at: site)
    }
}
