import APIModel
import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import Testing

@testable import Galera

/// What a bridge does when Galera nodes lose what they have not synced. (Decision 58)
@NodeLoop
struct PowerCutTests {
    @Test(arguments: [1, 3])
    func writesAreShippedAlthoughGTIDsStartAgain(size: Int) async throws {
        try await ModelBridge.with(.init(sizes: [size, 1])) { bridge, a, _ in
            a.sync(binlog: true, engine: true)
            for id in 1...5 { try await bridge.commit(id, at: a) }
            for node in a.nodes {
                node.options.serverID = 7
                node.loseGTIDCounter()
            }
            try await bridge.cyclePower(of: a)
            try await bridge.insertWhenWritable(6, at: a)
            try await bridge.expectRows(Array(1...6))
            #expect(a.hasAlignedGTIDs && !bridge.hasResynchronised)
        }
    }

    @Test(arguments: [false, true], [false, true])
    func aPrimaryGetsItsLastCommitsBackWhileTheStandbyIsDown(syncsBinlog: Bool, syncsEngine: Bool) async throws {
        try await ModelBridge.with { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: syncsBinlog, engine: syncsEngine)
            for id in 2...5 { try await bridge.commit(id, at: a) }
            b.kill()
            try await bridge.cyclePower(of: a)
            try await bridge.insertWhenWritable(6, at: a)
            #expect(a.galera.rows.count == 7)
            try b.start()
            try await bridge.expectRows(Array(1...6))
            #expect(bridge.hasResynchronised == (!syncsBinlog && !syncsEngine))
        }
    }

    @Test func commitsThatOnlyABinlogHasComeBack() async throws {
        try await ModelBridge.with { bridge, a, _ in
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: true, engine: false)
            a.kill()
            for id in 2...4 { try a.insert(id) }
            for node in a.nodes {
                node.catchUp()
                node.tearBinlog()
            }
            try await bridge.cyclePower(of: a)
            try await bridge.expectRows(Array(1...4))
            #expect(!bridge.hasResynchronised)
        }
    }

    @Test func commitsThatOnlyInnoDBHasReachTheStandby() async throws {
        try await ModelBridge.with { bridge, a, _ in
            try await bridge.commit(1, at: a)
            a.sync(binlog: false, engine: true)
            a.kill()
            for id in 2...4 { try a.insert(id) }
            for node in a.nodes where node.catchUp() { node.syncEngine() }
            try await bridge.cyclePower(of: a)
            try await bridge.wait("the bridge is healthy") { bridge.isHealthy }
            #expect(bridge.hasEqualRows && bridge.hasResynchronised)
            try a.insert(5)
            try await bridge.expectRows(Array(1...5))
        }
    }

    @Test(arguments: [0, 1])
    func aSiteThatGetsANewUUIDComesBackByItself(site index: Int) async throws {
        try await ModelBridge.with { bridge, a, _ in
            let site = bridge.sites[index]
            site.sync(binlog: false, engine: false)
            for id in 1...5 { try await bridge.commit(id, at: a) }
            try await bridge.cyclePower(of: site, withNewUUID: true)
            try await bridge.expectRows(Array(1...5))
            #expect(a.cluster.membership[site.number]?.galera?.stateID.hasSuffix("'") == true)
        }
    }

    @Test func aWriteAtTheStandbyIsExportedAlthoughItsBinlogEntryIsLost() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1])) { bridge, _, b in
            b.kill()
            try b.nodes[0].commit(ModelWriteSet([ModelChange(id: 9, after: 9)]))
            b.nodes[0].syncEngine()
            try await bridge.cyclePower(of: b)
            try await bridge.expectRows([])
            #expect(try b.exportedRows() == [9])
        }
    }

    @Test func aCutDuringTheReplayLosesNeitherRowsNorTheReplicaPosition() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1])) { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.switchOver(SwitchoverRequest(), at: b)
            try await bridge.settle()
            b.sync(binlog: true, engine: false)
            for id in 2...5 { try await bridge.commit(id, at: b) }
            b.nodes[0].channelDelay = .milliseconds(300)
            try await bridge.cyclePower(of: b)
            try await bridge.wait("the replay has begun") { b.galera.rows[2] != nil }
            try await bridge.cyclePower(of: b)
            try await bridge.expectRows(Array(1...5))
        }
    }

    @Test func nodesThatHaveLostTheirGTIDDomainGetItBack() async throws {
        try await ModelBridge.with { bridge, a, _ in
            try await bridge.commit(1, at: a)
            try await bridge.cyclePower(of: a)
            for node in a.nodes { node.disk.engine.lastGTID = GTID(domain: 0, server: 101, sequence: 0) }
            try await bridge.insertWhenWritable(2, at: a)
            try await bridge.expectRows([1, 2])
            #expect(a.nodes.allSatisfy { $0.disk.binlog.position[0] == nil })
        }
    }

    @Test(arguments: [3, 9])
    func afterAnEarlyWriteLostCommitsAreReplayedUnlessTheyConflict(id: Int) async throws {
        try await ModelBridge.with(.init(sizes: [1, 1])) { bridge, a, _ in
            try await bridge.commit(1, at: a)
            a.sync(binlog: false, engine: false)
            for id in 2...3 { try await bridge.commit(id, at: a) }
            try await bridge.cyclePower(of: a)
            try a.nodes[0].commit(ModelWriteSet([ModelChange(id: id, after: -1)]))
            try await bridge.expectRows(id == 3 ? [1, 3] : [1, 2, 3, 9])
            #expect(try a.galera.rows[id] == -1 && a.exportedRows() == (id == 3 ? [2, 3] : []))
        }
    }

    @Test func aLostWriteIsNotConfirmedWhenTheGTIDsJumpPastIt() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1])) { bridge, a, _ in
            try await bridge.commit(1, at: a)
            a.sync(binlog: false, engine: true)
            try a.insert(2)
            let position = a.nodes[0].disk.binlog.position
            a.galera.cutPower()
            a.galera.bootstrap()
            let answer = await RemoteDurabilityTracker(a.backend).waitForRemoteSite(
                toStore: position, timeout: .seconds(20))
            #expect(answer != .confirmed)
            try await bridge.expectRows([1])
        }
    }

    @Test func aFormerPrimaryExportsRowsThatOnlyItsUncommittedLogHas() async throws {
        try await ModelBridge.with(.init(hasWitness: true)) { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.settle()
            a.sync(binlog: false, engine: false)
            let (repair, last) = (bridge.isolate(a), a.cluster.last)
            try a.insert(2)
            try await bridge.wait("row 2 is on the agent's disk") { a.cluster.durable > last }
            a.galera.cutPower()
            try await bridge.insertWhenWritable(3, at: b)
            repair()
            try await bridge.cyclePower(of: a)
            try await bridge.expectRows([1, 3])
            #expect(try a.exportedRows() == [2])
        }
    }

    @Test func aStandbyResumesWhereInnoDBIs() async throws {
        try await ModelBridge.with { bridge, a, b in
            try a.insert(1)
            try await bridge.settle()
            b.sync(binlog: true, engine: false)
            for id in 2...5 { try a.insert(id) }
            try await bridge.settle()
            try await bridge.cyclePower(of: b)
            try await bridge.expectRows(Array(1...5))
            #expect(!bridge.hasResynchronised)
        }
    }

    @Test(arguments: [false, true])
    func aHoleIsReadFromAnotherNode(losesCounter: Bool) async throws {
        try await ModelBridge.with { bridge, a, _ in
            try await bridge.commit(1, at: a)
            let node = try #require(a.nodeInUse)
            a.sync(binlog: false, engine: true)
            a.kill()
            for id in 2...5 { try a.insert(id) }
            node.catchUp()
            node.cutPower()
            if losesCounter { node.loseGTIDCounter() }
            node.start()
            try await bridge.wait("the node is back") { node.canCommit }
            try a.start()
            try await bridge.expectRows(Array(1...5))
            try await bridge.wait("the GTIDs are aligned") { a.hasAlignedGTIDs }
            #expect(!bridge.hasResynchronised)
        }
    }

    /// Galera replicates the removal of the marker, but each node stores its own position.
    @Test func aReloadEndsOnlyWhenEveryNodeHasItsPositionOnDisk() async throws {
        try await ModelBridge.with { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.sync(b, binlog: false, engine: false)
            let first = b.nodes[0]
            _ = try await b.backend.reloadSite(SiteReloadRequest())
            try await bridge.catchMoment { first.disk.engine.tables[.reloadMarker]?[1] != nil }
            try a.insert(2)
            for node in a.nodes { node.catchUp() }
            try await bridge.catchMoment { first.disk.engine.tables[.reloadMarker]?[1] == nil }
            first.syncEngine()
            b.galera.cutPower()
            #expect(Set(b.nodes.map { $0.disk.engine.replicaPosition.sequence(in: a.galera.domain) }).count == 1)
            try await bridge.cyclePower(of: b)
            try await bridge.expectRows([1, 2])
        }
    }

    @Test func aFormerPrimaryExportsRowsThatItsBinlogLacks() async throws {
        try await ModelBridge.with(.init(hasWitness: true)) { bridge, a, b in
            try await bridge.commit(1, at: a)
            a.sync(binlog: false, engine: true)
            a.kill()
            for id in 2...4 { try a.insert(id) }
            for node in a.nodes where node.catchUp() { node.syncEngine() }
            a.galera.cutPower()
            try await bridge.insertWhenWritable(5, at: b)
            try await bridge.cyclePower(of: a)
            try await bridge.expectRows([1, 5])
            #expect(try a.exportedRows() == [2, 3, 4])
        }
    }

    @Test(arguments: [false, true])
    func aShiftedNodeIsRealigned(hasOtherID: Bool) async throws {
        try await ModelBridge.with { bridge, a, _ in
            for id in 1...5 { try await bridge.commit(id, at: a) }
            let source = try #require(a.nodeInUse)
            for node in a.nodes where node !== source && node.catchUp() {
                node.disk.engine.lastGTID.sequence -= 3
                if hasOtherID { node.disk.engine.lastGTID.server = 7 }
            }
            try await bridge.wait("the GTIDs are aligned") { a.hasAlignedGTIDs && bridge.isHealthy }
            // Until the log has the marker, only the source's binlog continues it.
            try await bridge.wait("the log has the marker") {
                try a.cluster.log.state(through: a.cluster.log.last).position.covers(source.disk.engine.lastGTID)
            }
            source.shutDown()
            for id in 6...9 { try a.insert(id) }
            source.start()
            try await bridge.expectRows(Array(1...9))
            #expect(!bridge.hasResynchronised)
        }
    }

    @Test func aRetryDoesNotStartTheChannelDuringAResynchronisation() async throws {
        try await ModelBridge.with { bridge, a, b in
            try await bridge.commit(1, at: a)
            _ = try await b.backend.resyncSite(SiteReloadRequest())
            try await bridge.wait("the site is fenced") { b.state == .provisioning }
            _ = try await b.backend.retryBridge(acceptingOrphans: false)
            #expect(b.state == .provisioning)
            try a.insert(2)
            try await bridge.expectRows([1, 2])
        }
    }

    @Test func aSiteThatCrashesWhileItDrainsIsRecoveredBeforeItTakesWritesAgain() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1])) { bridge, a, _ in
            try await bridge.sync(a, binlog: true, engine: false)
            try await bridge.commit(1, at: a)
            try await bridge.settle()
            // The dump connection falls silent, and stays open.
            let delay = exchange(&a.nodes[0].dumpDelayMax, with: .seconds(36_000))
            try a.insert(2)
            a.nodes[0].dumpDelayMax = delay
            let switchover = Task { try await bridge.switchOver(SwitchoverRequest(), at: a) }
            try await bridge.wait("the site is fenced") { !a.isWritable }
            a.galera.cutPower()
            a.galera.bootstrap()
            try await bridge.wait("the site takes writes") { a.isWritable }
            #expect(a.galera.rows[1] != nil)
            await #expect(throws: (any Error).self) { try await switchover.value }
            try await bridge.expectRows([1, 2])
        }
    }

    @Test func aSiteTakesWritesAfterBothHaveCrashedDuringASwitchover() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.settle()
            // The old primary site has not begun to follow, and the new one has no lease yet.
            let switchover = Task { try await bridge.switchOver(SwitchoverRequest(), at: a) }
            defer { switchover.cancel() }
            try await bridge.catchMoment { !a.cluster.isLeader }
            a.galera.cutPower()
            try await bridge.catchMoment { b.backend.site.continuity.record.hasLed }
            b.galera.cutPower()
            try await b.backend.site.continuity.save()
            for site in [a, b] { site.cutPower() }
            for site in [a, b] { try site.start() }
            try await bridge.wait("an agent leads") { bridge.agents.contains { $0.cluster.isLeader } }
            for site in [a, b] { site.galera.bootstrap() }
            try await bridge.expectRows([1])
        }
    }

    @Test func aReloadKeepsNodesWithMixedIDsAligned() async throws {
        try await ModelBridge.with { bridge, _, b in
            b.nodes[1].disk.engine.lastGTID.server = 7
            _ = try await b.backend.reloadSite(SiteReloadRequest())
            try await bridge.wait("the reload has ended") { b.backend.reloadStatus.state == .finished }
            try await bridge.settle()
            #expect(b.hasAlignedGTIDs)
        }
    }

    @Test func writesOfNodesWithoutTheirSettingsReachTheStandby() async throws {
        try await ModelBridge.with { bridge, a, _ in
            try await bridge.commit(1, at: a)
            for node in a.nodes {
                (node.options.lacksGTIDSettings, node.options.isReadOnly) = (true, false)
                node.shutDown()
                node.start()
                try await bridge.wait("the node is back") { node.canCommit }
            }
            for id in 2...4 { try a.insert(id) }
            for node in a.nodes where node.catchUp() { node.server?.lacksGTIDSettings = false }
            try a.insert(5)
            try await bridge.expectRows(Array(1...5))
        }
    }
}
