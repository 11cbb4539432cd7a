import APIModel
import ClusterCore
import ControlPlaneSupport
import Galera
import MariaDBClient
import MariaDBWire
import NIOCore
import Orphans
import Platform
import Probes
import Replication
import WANLink

/// The ``SiteNode`` of a ``ModelGaleraNode``. The model has no accounts and no scheduled events.
@NodeLoop
package final class ModelSiteNode: SiteNode {
    private let node: ModelGaleraNode
    private let agent: ProcessClock
    private let probes: ModelSQLSession
    private let control: ModelSQLSession
    private let timers: ModelSQLSession
    private let dumps: ModelSQLSession
    private let samples: ModelSQLSession

    private static let probeDeadline: Duration = .milliseconds(750)
    private static let timerDeadline: Duration = .seconds(2)
    private static let deadline: Duration = .seconds(8)
    private static let writeDeadline: Duration = .seconds(60)

    package init(_ node: ModelGaleraNode, from agent: ProcessClock) {
        (self.node, self.agent) = (node, agent)
        probes = ModelSQLSession(to: node, from: agent)
        control = ModelSQLSession(to: node, from: agent)
        timers = ModelSQLSession(to: node, from: agent)
        samples = ModelSQLSession(to: node, from: agent)
        dumps = ModelSQLSession(to: node, from: agent)
    }

    package var runner: SQLRunner? { nil }
    package func reconnect() { control.reconnect() }
    package func close() { for session in [probes, control, timers, dumps, samples] { session.close() } }

    /// Runs `body` in a session that is replaced after each failure.
    private func run<Value: Sendable>(
        in session: ModelSQLSession, deadline: Duration,
        _ body: @escaping @NodeLoop (ModelServer) throws(SQLError) -> Value
    ) async throws(SQLError) -> Value {
        do { return try await session.run(deadline: deadline, body) } catch {
            session.reconnect()
            throw error
        }
    }

    private func run<Value: Sendable>(
        deadline: Duration = deadline, _ body: @escaping @NodeLoop (ModelServer) throws(SQLError) -> Value
    ) async throws(SQLError) -> Value {
        try await control.run(deadline: deadline, body)
    }

    /// Runs `body` once the node has applied everything certified. Fails outside the primary component.
    private func runInSync<Value: Sendable>(
        deadline: Duration = writeDeadline, _ body: @escaping @NodeLoop (ModelServer) throws(SQLError) -> Value
    ) async throws(SQLError) -> Value {
        try await control.run(deadline: deadline, when: { !self.node.isBlocked }) { [node] server throws(SQLError) in
            guard node.isMember else { throw .notReady }
            node.catchUp()
            return try body(server)
        }
    }

    // MARK: Observing

    package func probe() async throws(SQLError) -> GaleraObservation {
        try await run(in: probes, deadline: Self.probeDeadline) { self.observation(of: $0) }
    }

    package func startedReadOnly() async throws(SQLError) -> Bool? {
        try await run(in: probes, deadline: Self.probeDeadline) { $0.startedReadOnly }
    }

    package func observe(inSync: Bool, deadline: Duration) async throws(SQLError) -> GaleraObservation {
        if inSync { return try await runInSync(deadline: deadline) { self.observation(of: $0) } }
        return try await run(deadline: deadline) { self.observation(of: $0) }
    }

    package func awaitCertified() async throws(SQLError) {
        _ = try await awaitServer(for: .seconds(30)) { !self.node.isDiskHung }
    }

    package func stallCause() -> NodeStallCause? { nil }

    /// Waits like a session, but draws no random numbers, so that periodic checks do not change what a seed replays.
    private func awaitServer(for limit: Duration, until isReady: @NodeLoop () -> Bool) async throws(SQLError)
        -> ModelServer
    {
        let hasAnswered: Bool? = try? await agent.wait(upTo: limit, pollingEvery: .milliseconds(200)) {
            node.server == nil || !node.isCutOffFromAgent && node.isResponsive && isReady()
        }
        guard hasAnswered == true, let server = node.server else {
            throw SQLError(kind: .timeout, message: "\(node.name) has not answered")
        }
        return server
    }

    private func observation(of server: ModelServer) -> GaleraObservation {
        let (cluster, engine, binlog) = (node.cluster, node.disk.engine, node.disk.binlog)
        var seen = GaleraObservation(syncedIn: engine.stateID, domain: server.lacksGTIDSettings ? 0 : cluster.domain)
        (seen.nodeID, seen.nodeName, seen.clusterName) = (node.groupID, node.name, cluster.name)
        if node.isMember {
            seen.members = cluster.members.map { GaleraMember(id: $0.groupID, name: $0.name, address: "\($0.address)") }
            (seen.confID, seen.clusterSize) = (cluster.confID, cluster.members.count)
            seen.view = GaleraView(id: cluster.confID, seqno: cluster.viewSeqno)
            seen.localState = node.localState
        } else {
            (seen.isPrimaryComponent, seen.clusterStatus, seen.confID) = (false, "non-Primary", .max)
            (seen.isReady, seen.localState, seen.localStateComment) = (false, 0, "Initialized")
        }
        (seen.lastCommitted, seen.receiveQueue) = (engine.seqno, node.receiveQueue.count)
        (seen.slavePosition, seen.binlogPosition) = (engine.replicaPosition, binlog.position)
        (seen.binlog, seen.binlogState, seen.binlogStart) = (server.binlog, binlog.state, binlog.start.position)
        (seen.isReadOnly, seen.runsEvents, seen.serverID) = (server.isReadOnly, server.runsEvents, server.serverID)
        if node.isMember, cluster.isStalled { seen.flowControlPausedNs = agent.now.nanoseconds }
        (seen.writeSetBytesMax, seen.writeSetRowsMax) = (UInt64(Int32.max), node.options.writeSetRowsMax)
        seen.channel = channel(ChannelSource.bridgeChannel).map { ReplicaStatusRow($0.status) }
        seen.native.channels = node.channels.filter { $0.name != ChannelSource.bridgeChannel }.map {
            NativeChannel($0.status)
        }
        (seen.native.serverID, seen.native.loggedServerID) = (server.serverID, engine.lastGTID.server)
        seen.positionRows = engine.positions.newest
        (seen.counter, seen.restarts) = (engine.lastGTID, binlog.restarts)
        seen.oldestBinlogFile = binlog.files.first?.number ?? 0
        (seen.startPosition, seen.appliers.threads) = (server.startPosition, node.options.parallelThreads)
        seen.binlogEnd = node.binlogEnd
        seen.syncing = .init(binlog: node.options.syncsBinlog, engine: node.options.syncsEngine)
        if cluster.isOrdinaryServer {
            seen.localDomain = seen.domain
            seen.describeOrdinaryServer(siteID: cluster.name, run: node.groupID)
        }
        return seen
    }

    package func hasRows(_ moment: RowMoment, _ transactions: [ByteBuffer]) async throws(SQLError) -> Bool? {
        let changes = transactions.flatMap { ModelTransaction($0).changes }
        return try await run { [node] _ in
            node.disk.engine.firstConflict(in: moment == .before ? changes : changes.reversed().map(\.inverse)) == nil
        }
    }

    package func hasAnyRow(writtenBy transactions: [ByteBuffer]) async throws(SQLError) -> Bool? {
        let writes = transactions.flatMap { ModelTransaction($0).changes }.filter {
            $0.table == .application && $0.after != nil
        }
        return try await run { [node] _ in
            guard let rows = node.disk.engine.tables[.application], !writes.isEmpty else { return nil }
            return writes.contains { rows[$0.id] == $0.after }
        }
    }

    package func contents(withSizes: Bool) async throws(SQLError) -> SiteContents {
        try await run { [node] _ in
            var contents = SiteContents.empty
            if node.disk.engine.tables[.application] != nil { (contents.databases, contents.tables) = (["shop"], 1) }
            return contents
        }
    }

    package func hasReloadMarker() async throws(SQLError) -> Bool { try await run { _ in !self.markers.isEmpty } }
    package func hasDrillMarker() async throws(SQLError) -> Bool { try await run { _ in self.markers[3] != nil } }
    private var markers: [Int: Int] { node.disk.engine.tables[.reloadMarker] ?? [:] }

    package func primarySiteRecord(of member: String) async throws(SQLError) -> PrimarySiteRecord? {
        try await run(in: probes, deadline: Self.probeDeadline) { _ in self.node.disk.engine.primarySiteRecords[member]
        }
    }

    package func store(_ record: PrimarySiteRecord, of member: String) async throws(SQLError) {
        let session = ModelSQLSession(to: node, from: agent)
        defer { session.close() }
        try await session.run(deadline: Self.deadline) { _ in self.node.disk.engine.primarySiteRecords[member] = record
        }
    }

    package func scheduledEvents() async throws(SQLError) -> SiteEventSchedulerState.Node? {
        try await run { $0.isReadOnly ? nil : SiteEventSchedulerState.Node(runs: $0.runsEvents, statuses: [:]) }
    }

    package func clientCount() async throws(SQLError) -> Int { try await run { _ in 0 } }
    package func privilegeObstacle(to feature: BridgeFeature) async throws(SQLError) -> String? {
        try await run { _ in nil }
    }

    // MARK: Fencing

    package func fence() async throws(SQLError) { try await run { $0.fence() } }

    package func guardFence() async throws(SQLError) -> Bool {
        let server: ModelServer = try await awaitServer(for: Self.timerDeadline) { true }
        if server.isReadOnly { server.isGuarded = true }
        return exchange(&server.hasRestoredFence, with: false)
    }

    package func makeWritable(runsEvents: Bool, requiresLease: Bool) async throws(SQLError) {
        try await run { server throws(SQLError) in
            if requiresLease, server.runningTimers.isEmpty {
                server.fence()
                throw .server(1644, "the lease has expired")
            }
            (server.isReadOnly, server.isGuarded) = (false, false)
            if runsEvents { server.runsEvents = true }
        }
    }

    package func openForDrill() async throws(SQLError) {
        try await makeWritable(runsEvents: false, requiresLease: false)
    }

    package func disconnectClients() async throws(SQLError) { try await run { _ in } }

    package func readClock() async throws(SQLError) -> Duration {
        try await run(in: timers, deadline: Self.timerDeadline) { $0.time }
    }

    package func start(_ timer: LeaseTimer) async throws(SQLError) {
        try await run(in: timers, deadline: Self.timerDeadline) { server throws(SQLError) in
            server.start(timer)
            if server.runningTimers.contains(timer) { return }
            throw SQLError(kind: .timeout, message: "the lease statement did not start")
        }
    }

    // MARK: Replica channels

    private func channel(_ name: String) -> ModelChannel? { node.channels.first { $0.name == name } }
    private static let channelRuns: SQLError = .server(
        1198, "This operation cannot be performed as you have a running slave")

    package func setReplicaPosition(_ position: GTIDPosition) async throws(SQLError) {
        try await run { [node] _ throws(SQLError) in
            guard !node.channels.contains(where: \.isApplying) else { throw Self.channelRuns }
            // Emptying the table is durable at once, unlike the new rows.
            node.disk.engine.replicaPosition = GTIDPosition()
            node.syncEngine()
            node.disk.engine.replicaPosition = position
        }
    }

    package func setServerID(_ id: UInt32) async throws(SQLError) { try await run { $0.serverID = id } }

    package func createChannel(_ name: String, from source: ChannelSource) async throws(SQLError) {
        try await run { [self] _ throws(SQLError) in
            try removeStoppedChannel(name)
            node.channels.append(ModelChannel(name, from: source, on: node))
        }
    }

    package func startChannel(_ name: String) async throws(SQLError) {
        try await run { [self] _ throws(SQLError) in
            guard let channel = channel(name) else { throw .server(1617, "There is no master connection '\(name)'") }
            channel.start()
        }
    }

    package func lengthenApplierQueues() async throws(SQLError) { try await run { _ in } }

    package func stopChannel(_ name: String, deadline: Duration) async throws(SQLError) {
        try await run(deadline: deadline) { _ in if let channel = self.channel(name) { channel.stop() } }
    }

    package func deleteChannel(_ name: String, deadline: Duration) async throws(SQLError) {
        try await run(deadline: deadline) { _ throws(SQLError) in try self.removeStoppedChannel(name) }
    }

    private func removeStoppedChannel(_ name: String) throws(SQLError) {
        guard channel(name)?.isRunning != true else { throw Self.channelRuns }
        node.channels.removeAll { $0.name == name }
    }

    package func channelStatus(_ name: String, deadline: Duration) async throws(SQLError) -> ReplicaStatusRow? {
        try await run(deadline: deadline) { _ in self.channel(name).map { ReplicaStatusRow($0.status) } }
    }

    // MARK: The binary log

    package func binlogPosition() async throws(SQLError) -> GTIDPosition {
        try await run { _ in self.node.disk.binlog.position }
    }

    /// The model's binlog offsets are seqnos.
    package func sample(after start: NodeBinlogOffset, in domain: UInt32) async throws(SQLError) -> NumberedSeqno? {
        try await run(in: samples, deadline: Self.deadline) { [node, file = start.file] _ in
            node.disk.binlog.transactions.first {
                $0.file == file && $0.gtid.domain == domain && $0.seqno ?? 0 > start.offset
            }
            .map { NumberedSeqno(seqno: $0.seqno ?? 0, sequence: $0.gtid.sequence) }
        }
    }

    package func streamBinlog(after start: GTIDPosition, to receiver: BinlogDumpReceiver) async throws
        -> any BinlogStream
    {
        let server = try await run(in: dumps, deadline: Self.deadline) { $0 }
        guard server === node.server else { throw BinlogClientError(.disconnected, "the server ended the stream") }
        let stream = ModelBinlogStream(from: node, to: receiver, in: agent)
        server.attach(stream, backlog: try node.disk.binlog.dump(after: start))
        return stream
    }

    package func exportBinlog(after start: GTIDPosition, skipping skipped: GTIDPosition, to store: any BinlogFileStore)
        async throws
    {
        let binlog = try await run(in: dumps, deadline: Self.deadline) { _ in self.node.disk.binlog }
        let dump = try binlog.dump(after: start)
        let events = dump.transactions.filter { !skipped.covers($0.gtid) }.map(\.events)
        if !events.isEmpty {
            try store.write(Array(buffer: BinlogFileBuilder.bytes(of: events)), number: 1)
        }
        if dump.endsAtTornEvent { throw BinlogClientError.fatal(ModelDump.tornEvent) }
    }

    // MARK: Writing

    package func commit(_ write: BookkeepingWrite) async throws(SQLError) {
        try await runInSync { [self] _ throws(SQLError) in try node.commit(writeSet(for: write)) }
    }

    package func commit(_ write: BookkeepingWrite, as sequence: UInt64) async throws(SQLError) -> UInt64 {
        try await runInSync { [self] _ throws(SQLError) in
            var writeSet = writeSet(for: write)
            writeSet.sequence = max(sequence, node.lastSequence + 1)
            try node.commit(writeSet)
            return node.lastSequence
        }
    }

    private func writeSet(for write: BookkeepingWrite) -> ModelWriteSet {
        let mark = ModelChange(.marks, id: 127, after: 1)
        var clearing = ModelWriteSet(
            markers.keys.sorted().map { ModelChange(.reloadMarker, id: $0, before: markers[$0], after: nil) })
        clearing.positions.deletesAll = !markers.isEmpty
        func setting(_ ids: Int...) -> ModelWriteSet {
            ModelWriteSet(ids.map { ModelChange(.reloadMarker, id: $0, before: markers[$0], after: 1) })
        }
        return switch write {
        case .createMarkerTable: ModelWriteSet(statement: "CREATE OR REPLACE TABLE \(ModelTable.marks.rawValue)")
        case .marker: ModelWriteSet([mark, mark.inverse])
        case .createReloadTable:
            ModelWriteSet(statement: "CREATE TABLE IF NOT EXISTS \(ModelTable.reloadMarker.rawValue)")
        case .setReloadMarker: setting(1)
        case .setDrillMarker: setting(1, 3)
        case .clearReloadMarker: clearing
        }
    }

    package func restoreGTIDDomain() async throws(SQLError) {
        try await run { [node] _ in node.disk.engine.lastGTID.domain = node.cluster.domain }
    }

    /// The model keeps the setting of a node whose option file has it, but does not enforce it.
    package func hasStrictGTIDs() async throws(SQLError) -> Bool {
        guard node.options.hasStrictGTIDs else { return false }
        return try await run { $0.hasStrictGTIDs }
    }

    package func setStrictGTIDs(_ isOn: Bool) async throws(SQLError) { try await run { $0.hasStrictGTIDs = isOn } }

    package func lastSequence() async throws(SQLError) -> UInt64 {
        try await runInSync { _ in self.node.lastSequence }
    }

    package func syncToDisk() async throws(SQLError) {
        try await runInSync { [node] _ in
            node.disk.binlog.openFile(beginsRun: false)
            node.sync()
        }
    }

    package func enableEvents(_ names: Set<ExactText>) async throws(SQLError) -> [String] { try await run { _ in [] } }

    /// The model has no counters, but the statements take their time, and need a site that no client writes at.
    package func raiseCounters(of tables: [TableName], within limit: Duration) async throws(SQLError) -> RaisedCounters
    {
        try? await node.cluster.world.clock.sleep(for: .seconds(1))
        return try await run { [node] _ in
            var result = RaisedCounters()
            result.skipped = node.cluster.nodes.filter(\.takesClientWrites).map { "\($0.name) is writable" }
            result.raised = tables.map { RaisedCounters.Counter(name: "\($0)", from: 0, to: 1) }
            return result
        }
    }

    package func undo(_ transactions: [ByteBuffer], isDryRun: Bool) async throws(SQLError) -> String? {
        try await runInSync { [node] _ throws(SQLError) in
            var changes: [ModelChange] = []
            for events in transactions.reversed() {
                let decoded = DecodedBinlogTransaction(events)
                if decoded.isBookkeeping { continue }
                if let obstacle = decoded.obstacle { return obstacle }
                let record = ModelChange(.undoneOrphans, id: Int(decoded.digest.prefix(15), radix: 16) ?? 0, after: 1)
                guard !decoded.changes.isEmpty, node.disk.engine.firstConflict(in: [record]) == nil else { continue }
                changes += [record] + ModelTransaction(events).changes.reversed().map(\.inverse)
            }
            if let conflict = node.disk.engine.firstConflict(in: changes) { return "row \(conflict.id) has changed" }
            if !isDryRun, !changes.isEmpty { try node.commit(ModelWriteSet(changes)) }
            return nil
        }
    }
}
