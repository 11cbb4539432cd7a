import APIModel
import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Probes
import Replication
import Testing

@testable import Galera

/// On a node without the channel, `gtid_slave_pos` can be behind the data, ahead of it, or empty after a crash. The
/// position rows are exact.
@NodeLoop @Suite struct ReplicaPositionTests {
    @Test func aPrimarySiteKeepsItsRoleAfterAStateTransferFromANodeWhosePositionWasBehind() async throws {
        try await ModelBridge.with(.init(sizes: [1, 2])) { bridge, a, b in
            let earlier = try await bridge.commit(1, at: a)
            try await bridge.commit(2, at: a)
            try await bridge.expectRows([1, 2])
            let (joiner, donor) = (b.nodes[0], b.nodes[1])
            donor.disk.engine.replicaPosition = earlier
            try await bridge.switchOver(.init(site: "b"), at: a)
            try await bridge.insertWhenWritable(3, at: b)

            joiner.shutDown()
            joiner.forgetState()
            joiner.start()
            try await bridge.insertWhenWritable(4, at: b)
            try await bridge.expectRows([1, 2, 3, 4])
            donor.shutDown()
            try b.insert(5)
            try await bridge.wait("the other site has the row") { a.galera.rows[5] != nil }
            #expect(b.isWritable && !bridge.hasResynchronised)
            #expect(try b.exportedRows().isEmpty)
        }
    }

    @Test func aChannelMovesToANodeWhosePositionIsBehindAndAppliesNothingTwice() async throws {
        try await ModelBridge.with(.init(sizes: [1, 2])) { bridge, a, b in
            let earlier = try await bridge.commit(1, at: a)
            try await bridge.commit(2, at: a)
            try await bridge.expectRows([1, 2])
            let (holder, joiner) = (b.nodes[0], b.nodes[1])
            joiner.shutDown()
            joiner.forgetState()
            joiner.start()
            for size in 1...2 {
                try await bridge.wait("the channel's node lists \(size) members") {
                    b.backend.site.endpoints[0].observation?.members?.count == size
                }
            }
            joiner.disk.engine.replicaPosition = earlier
            holder.shutDown()
            try a.insert(3)
            try await bridge.wait("the joiner has the row") { joiner.rows[3] != nil }
            #expect(!bridge.hasLogged("error 1062") && !bridge.hasResynchronised)
        }
    }

    @Test(arguments: [true, false]) func aCrashThatEmptiedThePositionAppliesNothingTwice(hasRows: Bool) async throws {
        try await ModelBridge.with(.init(sizes: [1, 1])) { bridge, a, b in
            b.galera.dropsPositionRows = !hasRows
            for id in 1...3 { try await bridge.commit(id, at: a) }
            try await bridge.expectRows([1, 2, 3])
            b.nodes[0].disk.engine.replicaPosition = GTIDPosition()
            if !hasRows { b.nodes[0].disk.engine.positions = ModelPositionTable() }
            b.nodes[0].sync()
            try await bridge.cyclePower(of: b)
            try await bridge.commit(4, at: a)
            try await bridge.expectRows([1, 2, 3, 4])
            #expect(bridge.hasLogged("the crash emptied mysql.gtid_slave_pos") == !hasRows)
            #expect(bridge.hasResynchronised == !hasRows && !bridge.hasLogged("error 1062"))
        }
    }

    @Test func aCrashWhileThePositionIsBehindAppliesNothingTwice() async throws {
        try await ModelBridge.with(.init(sizes: [1, 2])) { bridge, a, b in
            let (holder, other) = (b.nodes[0], b.nodes[1])
            other.options.applierThreads = 8
            other.isDiskHung = true
            for id in 1...2 {
                try a.insert(id)
                try await bridge.wait("the channel has applied row \(id)") { holder.rows[id] != nil }
            }
            other.isDiskHung = false
            try #require(other.disk.engine.replicaPosition[1] != holder.disk.engine.replicaPosition[1])
            try await crash(b, losing: holder, in: bridge)
            try await bridge.commit(3, at: a)
            try await bridge.expectRows([1, 2, 3])
            #expect(!bridge.hasLogged("error 1062") && !bridge.hasResynchronised)
        }
    }

    @Test func aCrashInATransactionThatBeginsWithASequenceSkipsNothing() async throws {
        try await ModelBridge.with(.init(sizes: [1, 2])) { bridge, a, b in
            let (holder, other) = (b.nodes[0], b.nodes[1])
            other.applyDelay = .seconds(1)
            try a.nodes[0].write([ModelChange(.sequence, id: 1, after: 1), ModelChange(id: 1, after: 1)])
            try await bridge.catchMoment { holder.rows[1] != nil }
            other.applyDelay = .milliseconds(2)
            try await crash(b, losing: holder, in: bridge)
            try await bridge.commit(2, at: a)
            try await bridge.expectRows([1, 2])
            #expect(!bridge.hasResynchronised)
        }
    }

    @Test func aRowThatAnEarlierReleaseHasPassedIsNotTrustedAndIsRenewed() async throws {
        try await ModelBridge.with(.init(sizes: [1, 2])) { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.expectRows([1])
            b.galera.dropsPositionRows = true
            let written = try await bridge.commit(2, at: a)
            try await bridge.expectRows([1, 2])
            b.galera.dropsPositionRows = false
            try await crash(b, losing: b.nodes[0], in: bridge)
            try await bridge.wait("the row is renewed") {
                b.backend.site.endpoints.allSatisfy { $0.observation?.rowPosition == written }
            }
            try await bridge.expectRows([1, 2])
            #expect(!bridge.hasLogged("error 1062") && !bridge.hasResynchronised)
        }
    }

    @Test func theRowsOfAnotherSiteOrBridgeDoNotCount() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1])) { bridge, a, b in
            let written = try await bridge.commit(1, at: a)
            try await bridge.expectRows([1])
            let rows = try await b.backend.site.endpoints[0].observe(inSync: true).positionRows
            #expect(b.backend.site.position(in: rows, ofSite: b.galera.domain) == written)
            #expect(b.backend.site.position(in: rows, ofSite: 3).isEmpty)
        }
    }

    /// Kills the site and its agent. The lost node returns by a state transfer from the other one.
    private func crash(_ site: ModelSite, losing lost: ModelGaleraNode, in bridge: ModelBridge) async throws {
        site.kill()
        site.galera.bootstrap(without: [lost])
        lost.forgetState()
        lost.start()
        try site.start()
        try await bridge.wait("both nodes run") { lost.isMember }
    }

    @Test func aSiteThatHasOnlyAnEstimateOfItsPositionIsNotElected() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            b.galera.dropsPositionRows = true
            try await bridge.sync(b, binlog: true, engine: false)
            for id in 1...3 { try await bridge.commit(id, at: a) }
            try await bridge.expectRows([1, 2, 3])
            a.kill()
            b.cutPower()
            b.galera.cutPower()
            b.nodes[0].disk.engine.replicaPosition = GTIDPosition()
            b.nodes[0].disk.engine.positions = ModelPositionTable()
            b.galera.bootstrap(withNewUUID: true)
            try b.start()
            try #require(b.galera.rows[3] == nil)
            #expect(try await !bridge.clock.wait(upTo: .seconds(30)) { b.isWritable })
            try a.start()
            try await bridge.expectRows([1, 2, 3])
        }
    }
}
