import ClusterCore
import ControlPlaneSupport
import Galera
import MariaDBClient
import MariaDBWire
import Platform
import Probes
import WANLink

/// One host of a ``ModelGaleraCluster``: its disk, its place in the cluster, and the faults that it can have.
@NodeLoop
package final class ModelGaleraNode {
    /// The option file, which takes effect at the next start.
    package struct Options: Sendable {
        package var serverID: UInt32
        package var isReadOnly: Bool = true
        /// `sync_binlog = 1`
        package var syncsBinlog: Bool = false
        /// `innodb_flush_log_at_trx_commit = 1`
        package var syncsEngine: Bool = true
        package var parallelThreads: Int = 0
        /// `wsrep_slave_threads`
        package var applierThreads: Int = 1
        package var writeSetRowsMax: UInt64 = 0
        package var lacksGTIDSettings: Bool = false
        /// `gtid_strict_mode`
        package var hasStrictGTIDs: Bool = false
    }

    package let name: String
    package unowned let cluster: ModelGaleraCluster
    package var options: Options
    /// What the server has written. A power cut takes back what is not synced.
    package var disk: ModelDisk
    private var syncedDisk: ModelDisk
    /// InnoDB before its last transaction. That is synced only as prepared, so recovery needs the binlog to commit it.
    private var engineBeforeLastCommit: ModelEngine?
    /// The running `mariadbd`; nil while there is none.
    package private(set) var server: ModelServer?
    package internal(set) var channels: [ModelChannel] = []

    /// Whether the running server has joined the primary component, and has not been evicted since.
    private(set) var hasJoined: Bool = false
    /// The write sets that are certified, but not applied here yet.
    private(set) var receiveQueue: [ModelWriteSet] = []
    private var hasLostCounter: Bool = false
    private var startCount: Int = 0
    private var seqnoAtStart: UInt64 = 0
    private var xidAtReset: UInt64 = 0
    /// Whether the cluster was last bootstrapped from this node, and its binlogs still show that.
    package private(set) var hasBinlogOfBootstrap: Bool = false

    /// `pc.weight`
    package var weight: Int = 1
    /// How long a write set from another node waits in the receive queue.
    package var applyDelay: Duration = .milliseconds(2)
    /// How long a replica channel takes for a transaction.
    package var channelDelay: Duration = .milliseconds(2)
    /// How long a transaction may take from the binlog to the agent.
    package var dumpDelayMax: Duration = .milliseconds(40)
    /// While this is set, all packets between the node and the agent wait.
    package var isCutOffFromAgent: Bool = false
    /// Whether the node is cut off from the other nodes.
    package var isPartitioned: Bool = false { didSet { if isPartitioned { cluster.suspect(self) } } }
    /// The `wsrep_local_state` of a member: 1 while it is joining, 2 while it is a donor, and 4 when it is synced.
    package var localState: Int = 4
    package var isDiskHung: Bool = false { didSet { if isResponsive { catchUp() } } }

    init(number: Int, of cluster: ModelGaleraCluster) {
        name = "\(cluster.name)\(number)"
        self.cluster = cluster
        options = Options(serverID: 100 + cluster.domain)
        let counter = GTID(domain: cluster.domain, server: options.serverID, sequence: 0)
        disk = ModelDisk(engine: ModelEngine(stateID: cluster.stateID, lastGTID: counter))
        syncedDisk = disk
        cluster.world.binlogSources[address] = self
    }

    package var address: PeerAddress { PeerAddress(host: "\(name).invalid", port: 3306) }
    package var rows: [Int: Int] { disk.engine.tables[.application] ?? [:] }
    package var hasReloadMarker: Bool { disk.engine.tables[.reloadMarker]?[1] != nil }
    /// `wsrep_gcomm_uuid`, which changes with each start.
    var groupID: String { "\(name)-\(startCount)" }
    /// The number in the XID event of the last commit. An ordinary server counts from its start.
    var xid: UInt64 { disk.engine.seqno - (cluster.isOrdinaryServer ? seqnoAtStart : 0) }
    /// `SHOW MASTER STATUS`. An offset counts commits.
    var binlogEnd: NodeBinlogOffset {
        NodeBinlogOffset(name: "binlog.\(disk.binlog.currentFile)", offset: xid - min(xid, xidAtReset))
    }
    /// The sequence number of the last GTID that the node has given out.
    var lastSequence: UInt64 {
        cluster.isOrdinaryServer
            ? disk.binlog.state.position[cluster.domain]?.sequence ?? 0 : disk.engine.lastGTID.sequence
    }
    var isResponsive: Bool { server?.process.isFrozen == false }
    var isInGroup: Bool { hasJoined && isResponsive && (!isPartitioned || cluster.members.count == 1) }
    package var isMember: Bool { hasJoined && cluster.hasQuorum }
    /// Whether a commit would wait. It may still fail if the node is no member.
    var isBlocked: Bool { !isResponsive || isDiskHung || isMember && cluster.isStalled }
    package var canCommit: Bool { isMember && !isBlocked }
    package var takesClientWrites: Bool { canCommit && server?.isReadOnly == false }

    // MARK: Starting and stopping

    /// Starts the server, which then tries to join its cluster.
    package func start() {
        guard server == nil else { return }
        (startCount, seqnoAtStart) = (startCount + 1, disk.engine.seqno)
        xidAtReset = 0
        server = ModelServer(options, in: cluster.world)
        server?.startPosition = RecoveredPosition(
            stateID: disk.engine.stateID,
            seqno: disk.engine.seqno, sequence: hasLostCounter ? 0 : disk.engine.lastGTID.sequence)
        if exchange(&hasLostCounter, with: false) { disk.engine.lastGTID = counterFromBinlog }
        disk.binlog.openFile(beginsRun: true)
        (syncedDisk, engineBeforeLastCommit) = (disk, nil)
        keepJoining()
    }

    package func shutDown() {
        guard isResponsive else { return kill() }
        catchUp()
        cluster.release(self)
        kill()
        disk.binlog.endFile(.stopped)
        sync()
    }

    /// Starts the server with `--wsrep-new-cluster`. Only then does it log under the configured `server_id`, and it
    /// continues after the last GTID that its binlog has under that id.
    func startNewCluster() {
        for node in cluster.nodes { node.hasBinlogOfBootstrap = node === self }
        let counter = hasLostCounter ? 0 : disk.engine.lastGTID.sequence
        start()
        let logged = disk.binlog.state.gtids.last { $0.domain == cluster.domain && $0.server == options.serverID }
        disk.engine.lastGTID = logged ?? GTID(domain: cluster.domain, server: options.serverID, sequence: counter)
    }

    private var counterFromBinlog: GTID {
        disk.binlog.position[cluster.domain] ?? GTID(domain: cluster.domain, server: options.serverID, sequence: 0)
    }

    package func kill() {
        guard let server = server.take() else { return }
        server.exit()
        for channel in channels { channel.reset() }
        (hasJoined, receiveQueue) = (false, [])
        cluster.suspect(self)
    }

    package func freeze() {
        server?.process.isFrozen = true
        cluster.suspect(self)
    }

    package func thaw() {
        server?.process.isFrozen = false
        catchUp()
    }

    func didJoin() {
        hasJoined = true
        server?.acceptsConnections = true
    }

    func didLeave() {
        guard hasJoined else { return }
        catchUp()
        (hasJoined, receiveQueue) = (false, [])
        if let server { server.wasEvictedWritable = !server.isReadOnly }
        for channel in channels { channel.abortTransaction() }
        keepJoining()
    }

    private func keepJoining() {
        server?.process.schedule(after: .seconds(1)) { [self] in
            cluster.admit(self)
            if !hasJoined { keepJoining() }
        }
    }

    // MARK: The disk

    /// Makes everything durable, as the kernel does about twice a minute.
    package func sync() {
        (syncedDisk, engineBeforeLastCommit) = (disk, nil)
    }

    /// Syncs the redo log, as InnoDB does every second.
    package func syncEngine() { (syncedDisk.engine, engineBeforeLastCommit) = (disk.engine, nil) }

    package func cutPower() {
        kill()
        if !options.syncsBinlog {
            (disk.binlog, disk.engine) = (syncedDisk.binlog, engineBeforeLastCommit ?? disk.engine)
        }
        if !options.syncsEngine { disk.engine = syncedDisk.engine }
        sync()
    }

    /// Leaves a part of an event at the end of a crashed node's binlog.
    package func tearBinlog() { disk.binlog.endFile(.torn) }

    /// Has the effect of a crash recovery that commits a prepared transaction. That keeps the seqno but loses the GTID
    /// counter, so the server takes it from its binlog.
    package func loseGTIDCounter() { hasLostCounter = true }

    /// Deletes `grastate.dat` of a stopped node, so that it joins by a full state transfer.
    package func forgetState() { (disk.engine.stateID, disk.engine.seqno) = ("", 0) }

    /// Starts a new binlog file, and purges all others.
    package func purgeBinlogs() {
        disk.binlog.purge()
        hasBinlogOfBootstrap = false
        sync()
    }

    /// Runs `RESET MASTER`. A dump thread notices that only if the new file has another name than the one that it reads.
    package func resetBinlog() {
        for reader in server?.binlogReaders ?? [] {
            if disk.binlog.currentFile == 1 { reader.stall() } else { reader.fail("could not find next log") }
        }
        disk.binlog = ModelBinlog()
        disk.binlog.openFile(beginsRun: true)
        xidAtReset = xid
        sync()
    }

    /// The row that only a damaged node has.
    package static let damagedRow: Int = 1_000_000_000

    /// Setting this inserts or deletes ``damagedRow`` with `wsrep_on = OFF`.
    package var isDamaged: Bool {
        get { rows[Self.damagedRow] != nil }
        set {
            disk.engine.apply([ModelChange(id: Self.damagedRow, after: newValue ? 1 : nil)])
            sync()
        }
    }

    func replaceDisk(by copy: ModelDisk) {
        for channel in exchange(&channels, with: []) { channel.reset() }
        (disk, hasBinlogOfBootstrap) = (copy, false)
        if server != nil { disk.binlog.openFile(beginsRun: true) }
        sync()
    }

    /// Turns `gtid_strict_mode` on, in the running server and in the option file.
    package func requireStrictGTIDs() {
        options.hasStrictGTIDs = true
        server?.hasStrictGTIDs = true
    }

    /// Starts a replica channel of an administrator's, which reads another node's binlog.
    package func replicateNatively(from source: ModelGaleraNode) {
        let login = MariaDBCredentials(user: "replica", password: "")
        channels.append(ModelChannel("native", from: ChannelSource(address: source.address, login: login), on: self))
        channels.last?.start()
    }

    package var replicatesNatively: Bool { channels.contains { $0.name != ChannelSource.bridgeChannel && $0.canApply } }

    package func removeNativeChannel() {
        for channel in channels where channel.name != ChannelSource.bridgeChannel { channel.stop() }
        channels.removeAll { $0.name != ChannelSource.bridgeChannel }
    }

    // MARK: Transactions

    /// Commits as an application, which `read_only` stops.
    package func write(_ changes: [ModelChange]) throws(SQLError) {
        guard server?.isReadOnly == false else { throw .server(1290, "The server is running with --read-only") }
        try commit(ModelWriteSet(changes))
    }

    /// Commits as an administrator. A commit that would wait is given up before it has any effect.
    package func commit(_ writeSet: ModelWriteSet) throws(SQLError) {
        guard !isBlocked else { throw SQLError(kind: .timeout, message: "the commit waits") }
        guard isMember else { throw .notReady }
        catchUp()
        try disk.engine.positions.check(writeSet.positions)
        try disk.engine.check(writeSet.changes)
        // Galera takes a transaction's rows from its binlog cache.
        guard server?.binlog == .open else { return disk.engine.apply(writeSet.changes) }
        var writeSet = writeSet
        (writeSet.origin, writeSet.originID) = (name, disk.engine.lastGTID.server)
        cluster.willCommit(writeSet, self)
        try cluster.vote(on: writeSet, from: self)
        cluster.replicate(writeSet)
        catchUp()
    }

    func receive(_ writeSets: [ModelWriteSet]) {
        if receiveQueue.isEmpty { server?.process.schedule(after: applyDelay) { self.catchUp() } }
        // A node without the channel commits such a transaction's `gtid_slave_pos` before its rows.
        if receiveQueue.isEmpty, let next = writeSets.first, next.origin != name, next.beginsWithSequence,
            let gtid = next.sourceGTID
        {
            disk.engine.replicaPosition = disk.engine.replicaPosition.setting(gtid)
        }
        receiveQueue += writeSets
    }

    /// Applies the receive queue. Returns false if that is impossible now.
    @discardableResult
    package func catchUp() -> Bool {
        guard !isDiskHung else { return receiveQueue.isEmpty }
        let writeSets = exchange(&receiveQueue, with: [])
        for writeSet in writeSets { apply(writeSet) }
        // `gtid_slave_pos` names the write set that an applier began last, and several begin in any order.
        let last = writeSets.suffix(2).filter { $0.origin != name && $0.statement == nil }.compactMap(\.sourceGTID)
        if options.applierThreads > 1, last.count == 2 {
            disk.engine.replicaPosition = disk.engine.replicaPosition.setting(last[0])
        }
        return true
    }

    private func apply(_ writeSet: ModelWriteSet) {
        precondition(writeSet.seqno == disk.engine.seqno + 1, "\(name) gets seqno \(writeSet.seqno) out of order")
        engineBeforeLastCommit = writeSet.changes.isEmpty && writeSet.positions.isEmpty ? nil : disk.engine
        disk.engine.seqno = writeSet.seqno
        if writeSet.isMembershipChange { return }
        var gtid = assignGTID(to: writeSet)
        if writeSet.failsAt.contains(name) { return }
        disk.engine.apply(writeSet.changes)
        disk.engine.positions.apply(writeSet.positions, statement: writeSet.statement)
        guard let server, server.binlog == .open else { return }
        if server.lacksGTIDSettings {
            gtid = GTID(domain: 0, server: 1, sequence: (disk.binlog.position[0]?.sequence ?? 0) + 1)
        }
        let transaction = ModelTransaction(
            gtid: gtid, changes: writeSet.changes, statement: writeSet.statement,
            seqno: writeSet.statement == nil ? xid : nil, file: disk.binlog.currentFile)
        disk.binlog.append(transaction)
        for reader in server.binlogReaders { reader.send([transaction]) }
    }

    /// A write set can bring a GTID. That moves the counter only if it has this node's domain and server id.
    private func assignGTID(to writeSet: ModelWriteSet) -> GTID {
        if cluster.isOrdinaryServer, writeSet.sourceGTID == nil {
            let sequence = writeSet.sequence ?? lastSequence + 1
            return GTID(domain: cluster.domain, server: server?.serverID ?? 0, sequence: sequence)
        }
        let (counter, isLocal) = (disk.engine.lastGTID, writeSet.origin == name)
        var sequence = counter.sequence + 1
        let numbered = writeSet.sequence.map { GTID(domain: cluster.domain, server: writeSet.originID, sequence: $0) }
        if let gtid = writeSet.sourceGTID ?? numbered {
            let isReplicated = writeSet.sourceGTID != nil
            if isReplicated || !isLocal { disk.engine.replicaPosition = disk.engine.replicaPosition.setting(gtid) }
            if isReplicated && isLocal || gtid.domain != counter.domain || gtid.server != counter.server { return gtid }
            if isLocal || writeSet.statement == nil { sequence = max(sequence, gtid.sequence) }
        }
        disk.engine.lastGTID.sequence = sequence
        return disk.engine.lastGTID
    }
}

extension ModelGaleraNode: ModelBinlogSource {
    func accept(_ replica: ModelReplicaSession, as login: MariaDBCredentials, at position: GTIDPosition) -> Bool {
        guard let server, server.acceptsConnections, isResponsive else { return false }
        do {
            server.attach(replica, backlog: try disk.binlog.dump(after: position))
        } catch { replica.fail(error.message) }
        return true
    }
}

extension GTIDPosition {
    /// The position with `gtid` in its domain, even if that moves it back.
    func setting(_ gtid: GTID) -> GTIDPosition { GTIDPosition(gtids.filter { $0.domain != gtid.domain } + [gtid]) }
}
