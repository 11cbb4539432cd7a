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

/// Crashes whose traces a state transfer, a purge or another bootstrap has erased, and routine work that looks alike.
extension PowerCutTests {
    @Test func lostCommitsAreReplayedAlthoughTheBootstrappedNodeHasLeft() async throws {
        try await ModelBridge.with { bridge, a, _ in
            try await bridge.commit(1, at: a)
            a.sync(binlog: false, engine: false)
            try await bridge.commit(2, at: a)
            a.nodes[0].syncEngine()
            try await bridge.commit(3, at: a)
            try await bridge.cyclePower(of: a)
            a.nodes[0].shutDown()
            try await bridge.wait("the site takes writes") { a.isWritable }
            a.nodes[0].start()
            try await bridge.expectRows([1, 2, 3])
        }
    }

    @Test(arguments: [(false, true), (true, true), (true, false)])
    func stateTransfersDoNotHideLostCommits(hasNewUUID: Bool, syncsBinlog: Bool) async throws {
        try await ModelBridge.with { bridge, a, _ in
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: syncsBinlog, engine: false)
            for id in 2...300 { try await bridge.commit(id, at: a) }
            try await bridge.hideCrash(of: a, withNewUUID: hasNewUUID)
            try await bridge.wait("the site takes writes") { a.isWritable }
            #expect(a.galera.rows[300] != nil)
            a.nodes[0].start()
            try await bridge.expectRows(Array(1...300))
        }
    }

    @Test(arguments: [false, true])
    func stateTransfersDoNotHideUnloggedCommits(failsOver: Bool) async throws {
        try await ModelBridge.with(.init(hasWitness: failsOver)) { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: false, engine: true)
            a.kill()
            for id in 2...3 { try a.insert(id) }
            for node in a.nodes where node.catchUp() { node.syncEngine() }
            a.galera.cutPower()
            if failsOver { try await bridge.wait("the standby site takes over") { b.isWritable } }
            try await bridge.hideCrash(of: a)
            try await bridge.wait("the sites are equal") { a.galera.rows == b.galera.rows }
            a.nodes[0].start()
            try await bridge.expectRows(failsOver ? [1] : [1, 2, 3])
            #expect(try a.exportedRows() == (failsOver ? [2, 3] : []))
        }
    }

    @Test func aSiteThatSeemsRestoredRecoversWhenTheBootstrappedNodeReturns() async throws {
        try await ModelBridge.with { bridge, a, _ in
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: false, engine: false)
            for id in 2...3 { try await bridge.commit(id, at: a) }
            try await bridge.hideCrash(of: a)
            try await bridge.wait("status asks for the node") {
                a.backend.problem?.reason.contains("has stopped, start it") == true
            }
            #expect(!a.isWritable)
            a.nodes[0].start()
            try await bridge.expectRows([1, 2, 3])
        }
    }

    @Test func aLossThatIsTooLongToFindIsNotReplayedInPart() async throws {
        try await ModelBridge.with(.init(sizes: [2, 1])) { bridge, a, _ in
            try await bridge.sync(a, binlog: true, engine: false)
            let ids = Array(1...RecoveredState.keptMax + 10)
            for id in ids {
                try a.insert(id)
                for node in a.nodes { node.catchUp() }
            }
            try await bridge.settle()
            try await bridge.hideCrash(of: a)
            try await bridge.wait("status advises a switchover") {
                a.backend.problem?.reason.contains("wolfscale switchover") == true
            }
            #expect(!a.isWritable)
            a.nodes[0].forgetState()
            a.nodes[0].start()
            try await bridge.switchOver(SwitchoverRequest(), at: a)
            try await bridge.expectRows(ids)
        }
    }

    @Test(arguments: [ModelTable.marks, .application])
    func theSearchForLostCommitsCrossesOnlyTheMarkersOfAnotherSite(table: ModelTable) async throws {
        try await ModelBridge.with { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.switchOver(SwitchoverRequest(), at: b)
            try await bridge.settle()
            try b.nodes[0].write([ModelChange(table, id: 99, after: 99)])
            try await bridge.switchOver(SwitchoverRequest(), at: a)
            try await bridge.settle()
            try await bridge.commit(2, at: a)

            let end = try await a.backend.site.continuity.logEnd()
            let state = try await a.backend.site.readLog { try RecoveredState(seqno: .max, idle: nil, end, $0) }
            let changes = state.kept.compactMap(\.events).flatMap { ModelTransaction($0).changes }
            #expect(changes.filter { $0.table == .application }.map(\.id) == (table == .marks ? [1, 2] : [2]))
        }
    }

    @Test func lostCommitsAreReplayedAlthoughTheBootstrappedNodeAnswersLast() async throws {
        try await ModelBridge.with { bridge, a, _ in
            try await bridge.commit(1, at: a)
            try await bridge.settle()
            let early = a.nodes[1].disk.engine
            for id in 2...10 { try await bridge.commit(id, at: a) }
            try await bridge.sync(a, binlog: false, engine: false)
            // The loss is longer than the search in the rows reaches, so only that node's position shows its start.
            for id in 11...300 { try await bridge.commit(id, at: a) }
            a.galera.cutPower()
            // Their IST repeats the GTIDs with which their binlogs end, and so leaves no trace.
            for node in a.nodes.dropFirst() {
                node.disk.engine = early
                node.sync()
            }
            a.nodes[0].isCutOffFromAgent = true
            try await bridge.cyclePower(of: a)
            try await bridge.wait("the agent waits for that node") {
                a.backend.problem?.reason.contains("cannot be queried") == true
            }
            // It answers from now on, but counts as usable only after several probes.
            a.nodes[0].isCutOffFromAgent = false
            try await bridge.expectRows(Array(1...300))
        }
    }

    @Test func aSecondBootstrapDoesNotHideLostCommits() async throws {
        try await ModelBridge.with { bridge, a, _ in
            try await bridge.commit(1, at: a)
            a.sync(binlog: true, engine: false)
            for id in 2...3 { try await bridge.commit(id, at: a) }
            a.kill()
            a.galera.cutPower()
            a.galera.bootstrap()
            for node in a.nodes { node.shutDown() }
            try await bridge.cyclePower(of: a)
            try await bridge.expectRows(Array(1...3))
        }
    }

    /// The transfer gives the node an empty first binlog, which looks like the one in which it was marked.
    @Test func aStateTransferBetweenTwoBootstrapsDoesNotHideLostCommits() async throws {
        try await ModelBridge.with(.init(sizes: [2, 1])) { bridge, a, _ in
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: false, engine: false)
            try await bridge.commit(2, at: a)
            a.kill()
            a.galera.cutPower()
            a.galera.bootstrap()
            let (joiner, donor) = (a.nodes[0], a.nodes[1])
            donor.disk.engine.lastGTID.sequence = 0
            joiner.shutDown()
            joiner.forgetState()
            joiner.start()
            try await bridge.wait("the node has joined") { joiner.canCommit }
            a.galera.cutPower()
            donor.forgetState()
            a.galera.bootstrap()
            try a.start()
            try await bridge.expectRows([1, 2])
        }
    }

    @Test func aWriteAtTheStandbyIsNotTakenForMaintenanceThatAPowerCutHasUndone() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1])) { bridge, _, b in
            try await bridge.sync(b, binlog: false, engine: false)
            b.nodes[0].sync()
            try b.nodes[0].commit(ModelWriteSet(statement: "ANALYZE TABLE shop.t"))
            try await bridge.wait("it is accepted") { bridge.hasLogged("has logged maintenance") }
            b.galera.cutPower()
            try await bridge.wait("the agent has lost the node") { b.backend.problem?.code == .noUsableNode }
            b.galera.bootstrap()
            try await bridge.settle()
            try b.nodes[0].commit(ModelWriteSet([ModelChange(id: 2, after: 2)]))
            try await bridge.wait("the write is noticed") { b.backend.problem?.code == .standbyWrite }
        }
    }

    @Test func aWriteAfterASecondBootstrapDoesNotHideLostCommits() async throws {
        try await ModelBridge.with { bridge, a, _ in
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: true, engine: false)
            for id in 2...3 { try await bridge.commit(id, at: a) }
            a.kill()
            for _ in 1...2 {
                a.galera.cutPower()
                a.galera.bootstrap()
                for node in a.nodes { node.syncEngine() }
            }
            try a.nodes[0].commit(ModelWriteSet([ModelChange(id: 9, after: 9)]))
            try a.start()
            try await bridge.expectRows([1, 2, 3, 9])
        }
    }

    @Test func aWriteThatReusesALostGTIDDoesNotHideTheLossAtAnUnprovenSite() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1])) { bridge, a, _ in
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: false, engine: false)
            try await bridge.commit(2, at: a)
            a.galera.cutPower()
            a.galera.bootstrap(withNewUUID: true)
            try a.nodes[0].commit(ModelWriteSet([ModelChange(id: 9, after: 9)]))
            try await bridge.waitForNewUUID(at: a)
            _ = try await a.backend.retryBridge(acceptingOrphans: false)
            try await bridge.expectRows([1, 2, 9])
        }
    }

    @Test(arguments: [0, 1])
    func aNodeWithANewBinlogDoesNotVouchForAReusedGTID(index: Int) async throws {
        try await ModelBridge.with(.init(sizes: [2, 1])) { bridge, a, _ in
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: false, engine: false)
            try await bridge.commit(2, at: a)
            let rebuilt = a.nodes[index]
            a.kill()
            a.galera.cutPower()
            a.galera.bootstrap()
            try a.nodes[0].commit(ModelWriteSet([ModelChange(id: 9, after: 9)]))
            rebuilt.shutDown()
            rebuilt.forgetState()
            rebuilt.start()
            try await bridge.wait("the node has joined") { rebuilt.canCommit }
            try rebuilt.commit(ModelWriteSet([ModelChange(id: 10, after: 10)]))
            for node in a.nodes { node.catchUp() }
            try a.start()
            try await bridge.expectRows([1, 2, 9, 10])
        }
    }

    @Test(arguments: ["a new binlog", "gtid_slave_pos"])
    func aFormerPrimaryRejoinsAlthoughNoExportCanHaveItsLastGTID(shownBy place: String) async throws {
        try await ModelBridge.with(.init(sizes: [2, 1], hasWitness: true)) { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: false, engine: true)
            a.kill()
            try a.insert(2)
            for node in a.nodes where node.catchUp() { node.syncEngine() }
            let last = a.nodes[0].disk.engine.lastGTID
            a.galera.cutPower()
            try await bridge.wait("the standby site takes over") { b.isWritable }
            a.galera.bootstrap()
            if place == "gtid_slave_pos" {
                for node in a.nodes { node.disk.engine.replicaPosition = GTIDPosition([last]) }
            } else {
                a.nodes[0].disk.engine.lastGTID = last
                a.nodes[1].shutDown()
                a.nodes[1].forgetState()
                a.nodes[1].start()
                try await bridge.wait("the node has joined") { a.nodes[1].canCommit }
            }
            try a.start()
            try await bridge.expectRows([1])
            #expect(try a.exportedRows() == [2])
        }
    }

    @Test func aDonorThatStopsRightAfterAStateTransferCausesNoResynchronisation() async throws {
        try await ModelBridge.with(.init(sizes: [2, 1])) { bridge, a, _ in
            try await bridge.commit(1, at: a)
            let (donor, joiner) = (a.nodes[0], a.nodes[1])
            joiner.shutDown()
            joiner.forgetState()
            joiner.isCutOffFromAgent = true
            joiner.start()
            for size in 1...2 {
                try await bridge.wait("the donor lists \(size) members") {
                    a.backend.site.endpoints[0].observation?.members?.count == size
                }
            }
            donor.shutDown()
            joiner.isCutOffFromAgent = false
            try await bridge.wait("the joiner takes writes") { joiner.takesClientWrites }
            donor.start()
            try a.insert(2)
            try await bridge.expectRows([1, 2])
            #expect(!bridge.hasResynchronised)
        }
    }

    @Test func aCleanRestartAfterTheBinlogsHaveExpiredNeedsNoResynchronisation() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1])) { bridge, a, _ in
            try await bridge.commit(1, at: a)
            a.nodes[0].purgeBinlogs()
            try await bridge.wait("the agent has seen the purge") { a.backend.site.chosen?.observation?.restarts == [] }
            a.nodes[0].shutDown()
            a.galera.bootstrap()
            try await bridge.insertWhenWritable(2, at: a)
            try await bridge.expectRows([1, 2])
            #expect(!bridge.hasResynchronised)
        }
    }
}
