import APIModel
import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Probes
import Replication
import Testing

@testable import Galera

/// On a node without the channel, `gtid_slave_pos` can be behind the data, or empty after a crash.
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

    @Test func aStandbySiteWhoseCrashEmptiedItsPositionAppliesNothingTwice() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1])) { bridge, a, b in
            for id in 1...3 { try await bridge.commit(id, at: a) }
            try await bridge.expectRows([1, 2, 3])
            b.nodes[0].disk.engine.replicaPosition = GTIDPosition()
            b.nodes[0].sync()
            try await bridge.cyclePower(of: b)
            try await bridge.commit(4, at: a)
            try await bridge.expectRows([1, 2, 3, 4])
            #expect(bridge.hasLogged("the crash emptied mysql.gtid_slave_pos") && !bridge.hasLogged("error 1062"))
        }
    }
}
