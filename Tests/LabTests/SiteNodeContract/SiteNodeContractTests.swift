import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import MariaDBClient
import MariaDBWire
import Platform
import Probes
import Replication
import Testing
import WANLink

/// Runs the same expectations on the simulator's model and on real servers, so that the model cannot drift.
@NodeLoop @Suite(.serialized) struct SiteNodeContractTests {
    @Test func theModelKeepsTheContract() async throws {
        try await VirtualClock.simulate { clock in
            let world = ModelWorld(clock)
            defer { withExtendedLifetime(world) {} }
            try await SiteNodeContract(
                pair: ModelContractCluster(galera: ModelGaleraCluster("a", domain: 1, size: 2, in: world)),
                single: ModelContractCluster(galera: ModelGaleraCluster("b", domain: 2, size: 1, in: world)),
                clock: clock
            ).run()
        }
    }

    @Test(.needs(.loopDevices)) func realNodesKeepTheContract() async throws {
        try await RealContractCluster.with("a", domain: 1, size: 2) { pair in
            try await RealContractCluster.with("b", domain: 2, size: 1) { single in
                try await SiteNodeContract(pair: pair, single: single, clock: SystemClock()).run()
                let refusal = #expect(throws: SQLError.self) { try pair.execute("SET GLOBAL server_id = 8", at: 0) }
                #expect(refusal?.errno == 1231, "`setServerID` has to switch wsrep_gtid_mode off")
                var source = single.source
                source.login.password = String(repeating: "secret", count: 50)
                do {
                    try await pair.connect(to: 0).createChannel("long", from: source)
                    Issue.record("a password of 300 characters was accepted")
                } catch { #expect("\(error)".contains("too long") && !"\(error)".contains("secret")) }

                #expect(try pair.countAfterSyncWait(rows: 30_000) == 30_000)

                // A channel by file and position must not be left to sync for every event.
                try single.execute("SET GLOBAL sync_master_info = 70, sync_relay_log_info = 80", at: 0)
                try single.execute(
                    "CHANGE MASTER 'native' TO MASTER_HOST='127.0.0.1', MASTER_PORT=\(source.address.port), "
                        + "MASTER_USE_GTID=no", at: 0)
                try await single.connect(to: 0).createChannel("beside", from: pair.source)
                #expect(
                    try single.execute("SELECT @@sync_master_info, @@sync_relay_log_info", at: 0).rows == [
                        ["70", "80"]
                    ])
            }
        }
    }
}

/// What the bridge relies on in a ``SiteNode``, and what it must not rely on. Each step continues where the last ended.
@NodeLoop
private struct SiteNodeContract {
    /// A cluster of two nodes with the GTID domain 1 and the server id 101.
    let pair: any ContractCluster
    /// A cluster of one node with the GTID domain 2 and the server id 102.
    let single: any ContractCluster
    let clock: any NodeClock

    private let channel: String = ChannelSource.bridgeChannel
    private let deadline: Duration = .seconds(30)

    // Each use opens new connections, because nodes restart.
    private var a1: any SiteNode { pair.connect(to: 0) }
    private var a2: any SiteNode { pair.connect(to: 1) }
    private var b1: any SiteNode { single.connect(to: 0) }

    func run() async throws {
        try await aFenceStopsApplicationsOnOneNode()
        try await theNewestLeaseTimerFencesTheNodeWithoutTheAgent()
        try await theXIDEventHoldsTheSeqno()
        try await aChannelFeedsAllNodesAndStopsAtAnError()
        try await withoutTheChannelThePositionCanBeBehindTheRowsOrAheadOfThem()
        try await aRunningNodeKeepsLoggingUnderItsOldServerID()
        try await eachNodeComputesItsOwnGTIDs()
        try await aHungDiskStopsAllCommits()
        try await refusedDDLSucceedsOnTheOtherNodes()
        try await aPowerCutLeavesAHoleInAnUnsyncedBinlog()
        try await aNodeRejoinsAfterATornEventAndAHole()
        try await aRecoveredTransactionRestartsTheGTIDs()
        try await aPowerCutLeavesASyncedBinlogAheadOfTheRows()
        try await aStreamNeedsAPositionThatTheBinlogHas()
    }

    // MARK: Fencing

    private func aFenceStopsApplicationsOnOneNode() async throws {
        let seen = try await a1.probe()
        #expect(GaleraNodeAssessment(seen, expected: nil).verdict == .healthy && seen.domain == 1 && seen.isReadOnly)
        #expect(seen.members?.count == 2 && seen.members?.contains { $0.id == seen.nodeID } == true)
        #expect(try await a1.startedReadOnly() == true)
        for node in [a1, a2, b1] { try await node.makeWritable(runsEvents: true, requiresLease: false) }
        #expect(try await a1.startedReadOnly() == nil)
        #expect(try await a2.scheduledEvents()?.runs == true)
        try await a2.fence()
        #expect(try await !a2.probe().runsEvents)
        #expect(await failure { try await pair.cause(.insert(1), at: 1) }?.errno == 1290)
        try await pair.cause(.insert(1), at: 0)
    }

    private func theNewestLeaseTimerFencesTheNodeWithoutTheAgent() async throws {
        let node = a2
        #expect(await failure { try await node.makeWritable(runsEvents: false, requiresLease: true) }?.errno == 1644)
        for seconds in [4, 6] {
            try await node.start(LeaseTimer(issuedAt: node.readClock(), duration: .seconds(seconds)))
        }
        let renewed = try await node.readClock()
        try await node.makeWritable(runsEvents: false, requiresLease: true)
        node.close()
        try await eventually("the node has fenced itself") { try await a2.probe().isReadOnly }
        #expect(try await a2.readClock() - renewed > .seconds(4), "the older timer is superseded")
    }

    // MARK: Positions

    private func theXIDEventHoldsTheSeqno() async throws {
        let before = try await state(a1)
        try await pair.cause(.failedDDL, at: 0)
        try await a1.commit(.createMarkerTable)
        try await pair.cause(.insert(2), at: 0)
        for node in [a1, a2] {
            let logged = try await read(node, after: before.binlogPosition, through: 2)
            #expect(
                logged.map(\.seqno) == [nil, before.lastCommitted + 3], "DDL has no XID, and a failure uses a seqno")
            #expect(logged.last?.changes == [ModelChange(id: 2, after: 2)])
            #expect(try await state(node).lastCommitted == before.lastCommitted + 3)
        }
        let position = try await a1.binlogPosition()
        try await pair.cause(.shutDown, at: 1)
        try await pair.cause(.start, at: 1)
        let after = try await state(a1)
        #expect(after.lastCommitted > before.lastCommitted + 3 && after.binlogPosition == position)
        #expect(try await state(a2).restarts.last?.cause == .cleanStop)
    }

    private func aRunningNodeKeepsLoggingUnderItsOldServerID() async throws {
        try await a1.setServerID(7)
        try await pair.cause(.insert(3), at: 0)
        let seen = try await state(a1)
        #expect(seen.serverID == 7 && seen.binlogPosition[1]?.server == 101 && seen.native.loggedServerID == 101)
    }

    private func eachNodeComputesItsOwnGTIDs() async throws {
        let before = try await state(a2).binlogPosition
        #expect(try await a1.commit(.createMarkerTable, as: 100) == 100)
        try await pair.cause(.insert(4), at: 0)
        let first = try #require(try await read(a1, after: before, through: 4).last)
        let second = try #require(try await read(a2, after: before, through: 4).last)
        #expect(first.seqno == second.seqno && first.gtid.sequence == 101 && second.gtid.sequence < 101)

        // A row write carries its number to all nodes.
        try await a1.commit(.createReloadTable)
        #expect(try await a1.commit(.setReloadMarker, as: 200) == 200)
        #expect(try await a2.lastSequence() == 200)
        #expect(try await a2.hasReloadMarker())
        #expect(try await a1.commit(.clearReloadMarker, as: 200) == 201)
        #expect(try await !a1.hasReloadMarker())
    }

    private func refusedDDLSucceedsOnTheOtherNodes() async throws {
        let before = try await state(a2).binlogPosition
        try await pair.cause(.refusedDDL, at: 0)
        try await pair.cause(.insert(5), at: 0)
        for (node, count) in [(a1, 0), (a2, 1)] {
            let statements = try await read(node, after: before, through: 5).compactMap(\.statement)
            #expect(statements.count { $0.contains("TRIGGER") } == count)
        }
    }

    private func aStreamNeedsAPositionThatTheBinlogHas() async throws {
        let before = try await a1.binlogPosition()
        try await pair.cause(.insert(6), at: 0)
        try await pair.cause(.purgeBinlogs, at: 0)
        let seen = try await state(a1)
        #expect(seen.binlogStart == seen.binlogPosition)
        let future = GTIDPosition(before.gtids + [GTID(domain: 1, server: 101, sequence: 1_000_000)])
        for (position, code) in [(before, BinlogClientError.Code.positionPurged), (future, .positionUnknown)] {
            do {
                _ = try await read(a1, after: position, through: 6)
                Issue.record("the binlog was read after \(position)")
            } catch let error as BinlogClientError { #expect(error.code == code) }
        }
    }

    // MARK: Replica channels

    private func aChannelFeedsAllNodesAndStopsAtAnError() async throws {
        for node in 0...1 { try await pair.cause(.insertLocally(13), at: node) }
        try await single.cause(.insert(11), at: 0)
        try await a1.setReplicaPosition(b1.binlogPosition())
        #expect(try await state(a2).slavePosition[2] == nil, "the position is set on one node only")
        try await single.cause(.insert(12), at: 0)
        let (applied, counter) = try await (b1.binlogPosition()[2], a1.lastSequence())
        for id in [13, 14] { try await single.cause(.insert(id), at: 0) }
        try await a1.createChannel(channel, from: single.source)
        try await a1.startChannel(channel)
        try await eventually("the applier has stopped") { try await a1.probe().channel?.sqlFailure?.errno == 1062 }
        for node in [a1, a2] {
            let seen = try await state(node)
            #expect(seen.slavePosition[2] == applied && seen.binlogPosition[2] == applied)
            #expect(try await node.lastSequence() == counter)
        }
        #expect(try await pair.rowIDs(at: 1) == [1, 2, 12, 13])
        // The IO thread still runs. That prevents the channel's removal, but not a change of the position.
        #expect(await failure { try await a1.deleteChannel(channel, deadline: deadline) }?.errno == 1198)
        try await a1.setReplicaPosition(state(a1).slavePosition)
        for _ in 1...2 { try await removeChannel(at: a1) }
    }

    /// Both depend on the timing of threads, so each has several tries.
    private func withoutTheChannelThePositionCanBeBehindTheRowsOrAheadOfThem() async throws {
        try await a1.setReplicaPosition(b1.binlogPosition())
        try await a1.createChannel(channel, from: single.source)
        try await a1.startChannel(channel)
        try await pair.cause(.useAppliers(8), at: 1)
        var (isBehind, isAhead) = (false, try pair.hangsOnSequences)
        for round in 1...300 where !isBehind {
            try await pair.cause(.pauseAppliers(true), at: 1)
            for id in 0..<8 { try await single.cause(.insert(-10 * round - id), at: 0) }
            let written = try await b1.binlogPosition()
            try await eventually("the channel has applied them") { try await a1.probe().slavePosition.covers(written) }
            try await pair.cause(.pauseAppliers(false), at: 1)
            isBehind = try await !state(a2).slavePosition.covers(written)
            #expect(try await pair.rowIDs(at: 1).first == -10 * round - 7)
        }
        // Without a restart, surplus appliers end only with their next write sets.
        for event in [NodeEvent.useAppliers(1), .shutDown, .start] { try await pair.cause(event, at: 1) }
        for id in -5 ... -1 where !isAhead {
            try await single.cause(.insertAfterNextval(id), at: 0)
            let written = try #require(try await b1.binlogPosition()[2])
            try await clock.wait(upTo: deadline, pollingEvery: .milliseconds(1)) {
                let (sequence, hasRow) = try await pair.snapshot(at: 1, row: id)
                isAhead = sequence == written.sequence && !hasRow
                return isAhead || hasRow
            }
        }
        #expect(isBehind && isAhead)
        try await removeChannel(at: a1)
    }

    private func removeChannel(at node: any SiteNode) async throws {
        try await node.stopChannel(channel, deadline: deadline)
        try await node.deleteChannel(channel, deadline: deadline)
        #expect(try await node.channelStatus(channel, deadline: deadline) == nil)
    }

    // MARK: Disks and power

    private func aHungDiskStopsAllCommits() async throws {
        try await pair.cause(.hangDisk(true), at: 1)
        var id = 1_000
        while id < 1_100, await failure({ try await pair.cause(.insert(id), at: 0) }) == nil { id += 1 }
        #expect((10..<60).contains(id - 1_000), "flow control begins with a short receive queue")
        try await pair.cause(.hangDisk(false), at: 1)
        try await eventually("commits continue") {
            await failure { try await pair.cause(.insert(1_100), at: 0) } == nil
        }
    }

    private func aPowerCutLeavesAHoleInAnUnsyncedBinlog() async throws {
        let earlier = try await state(b1)
        try await b1.syncToDisk()
        #expect(try await state(b1).restarts == earlier.restarts, "a rotation is no restart")
        try await single.cause(.syncDisk, at: 0)
        let before = try await b1.binlogPosition()
        // The last transaction may be only prepared on disk. Without its binlog entry, recovery rolls it back.
        for id in [20, 21] { try await single.cause(.insert(id), at: 0) }
        try await restartSingle(after: .cutPower)
        let recovered = try await state(b1)
        let crash = try #require(recovered.restarts.first { $0.file > earlier.binlogEnd.file })
        #expect(crash.cause == .crash && crash.state.position == before)
        #expect(recovered.startPosition?.seqno == recovered.lastCommitted - 1)
        #expect(recovered.view == GaleraView(id: 1, seqno: recovered.lastCommitted))
        try await single.cause(.insert(22), at: 0)
        let next = NumberedSeqno(seqno: recovered.lastCommitted + 1, sequence: recovered.counter.sequence + 1)
        #expect(try await b1.sample(after: recovered.binlogEnd, in: 2) == next)
        #expect(try await single.rowIDs(at: 0).contains(20))
        #expect(try await read(b1, after: before, through: 22).flatMap(\.changes).map(\.id) == [22])
    }

    private func aNodeRejoinsAfterATornEventAndAHole() async throws {
        try await pair.cause(.outweighPeer, at: 0)
        let start = try await state(a2).binlogPosition
        try await pair.cause(.insert(50), at: 0)
        let synced = try await state(a2).binlogPosition
        try await pair.cause(.syncDisk, at: 1)
        try await a2.makeWritable(runsEvents: false, requiresLease: false)
        for id in [51, 52] { try await pair.cause(.insert(id), at: 1) }
        for event in [NodeEvent.cutPower, .tearBinlog] { try await pair.cause(event, at: 1) }
        try await eventually("the node is evicted") { try await a1.probe().clusterSize == 1 }
        let alone = try #require(try await state(a1).view)
        try await pair.cause(.insert(53), at: 0)
        try await pair.cause(.start, at: 1)
        #expect(try await state(a2).view == GaleraView(id: alone.id + 1, seqno: alone.seqno + 2))

        // Row 53 came by an incremental state transfer, since a full one logs nothing.
        #expect(try await !read(a2, after: synced, through: 53).contains { $0.changes.first?.id == 51 })
        #expect(try await pair.rowIDs(at: 1).contains([50, 51, 52, 53]))
        do {
            _ = try await read(a2, after: start, through: 53)
            Issue.record("the binlog was read across a torn event")
        } catch let error as BinlogClientError { #expect(error.code == .serverError) }
    }

    private func aRecoveredTransactionRestartsTheGTIDs() async throws {
        let before = try await state(b1)
        try await restartSingle(after: .killWhilePrepared(31, nextServerID: 9))
        try await single.cause(.insert(32), at: 0)
        let after = try await state(b1)
        #expect(try await single.rowIDs(at: 0).suffix(2) == [31, 32])
        #expect(after.binlogPosition[2] == GTID(domain: 2, server: 9, sequence: 1))
        #expect(after.stateID == before.stateID && after.lastCommitted > before.lastCommitted + 1)
    }

    private func aPowerCutLeavesASyncedBinlogAheadOfTheRows() async throws {
        let start = try await a1.binlogPosition()
        try await b1.setReplicaPosition(start)
        try await b1.createChannel(channel, from: pair.source)
        try await b1.startChannel(channel)
        try await single.cause(.syncOnlyBinlog, at: 0)
        #expect(await failure { try await b1.setReplicaPosition(start) }?.errno == 1198)
        // InnoDB may sync at any time for reasons of its own, so only a cut that has lost the row counts.
        for id in 41...45 {
            try await single.cause(.syncDisk, at: 0)
            try await pair.cause(.insert(id), at: 0)
            let written = try #require(try await a1.binlogPosition()[1])
            try await eventually("the row is applied") { try await single.rowIDs(at: 0).contains(id) }
            try await restartSingle(after: .cutPower)
            let (seen, hasRow) = try await (state(b1), single.rowIDs(at: 0).contains(id))
            #expect(seen.binlogPosition.covers(written) && seen.slavePosition.covers(written) == hasRow)
            #expect(seen.channel?.isRunning == false)
            if !hasRow { return try await removeChannel(at: b1) }
            try await single.cause(.syncOnlyBinlog, at: 0)
            try await b1.startChannel(channel)
        }
        Issue.record("no power cut has lost a row")
    }

    // MARK: Helpers

    private func restartSingle(after crash: NodeEvent) async throws {
        for event in [crash, .start] { try await single.cause(event, at: 0) }
        try await b1.makeWritable(runsEvents: false, requiresLease: false)
    }

    private func state(_ node: any SiteNode) async throws -> GaleraObservation {
        try await node.observe(inSync: true, deadline: deadline)
    }

    private func failure(_ body: @NodeLoop () async throws -> Void) async -> SQLError? {
        do { try await body() } catch { return error as? SQLError ?? SQLError(kind: .client, message: "\(error)") }
        return nil
    }

    private func eventually(_ expectation: String, _ condition: @NodeLoop () async throws -> Bool) async throws {
        if try await clock.wait(upTo: deadline, pollingEvery: .milliseconds(100), until: condition) { return }
        throw AgentError("not within \(deadline): \(expectation)")
    }

    /// Streams a node's binlog up to the insert of the row `id`.
    private func read(_ node: any SiteNode, after start: GTIDPosition, through id: Int) async throws
        -> [ModelTransaction]
    {
        var (logged, failure): ([ModelTransaction], BinlogClientError?) = ([], nil)
        let receiver = BinlogDumpReceiver {
            logged += $0.map { ModelTransaction($0.events) }
        } onClose: {
            failure = $0
        }
        let stream = try await node.streamBinlog(after: start, to: receiver)
        defer { withExtendedLifetime(receiver) { stream.close() } }
        try await eventually("row \(id) is in the binlog") {
            if let failure { throw failure }
            return logged.contains { $0.changes.first?.id == id }
        }
        return logged
    }
}
