import ClusterCore
import ControlPlaneSupport
import MariaDBClient
import Platform

/// What Galera delivers to every member of a cluster, in the same order.
package struct ModelWriteSet: Sendable {
    package var changes: [ModelChange] = []
    package var statement: String?
    package var positions: ModelPositionChange = ModelPositionChange()
    /// The GTID of a transaction that came through a replica channel.
    package var sourceGTID: GTID?
    /// The value of `wsrep_gtid_seq_no`.
    var sequence: UInt64?
    /// The names of the nodes on which the statement fails.
    var failsAt: Set<String> = []
    var origin: String = ""
    /// The server id under which the origin logs.
    var originID: UInt32 = 0
    var seqno: UInt64 = 0

    package init(_ changes: [ModelChange]) { self.changes = changes }
    package init(statement: String, failsAt: Set<String> = []) { (self.statement, self.failsAt) = (statement, failsAt) }

    var isMembershipChange: Bool { changes.isEmpty && positions.isEmpty && statement == nil }
    /// Whether the first row event is that of a sequence. Position rows precede all others.
    var beginsWithSequence: Bool { positions.isEmpty && changes.first?.table == .sequence }
}

/// A Galera cluster in memory: its primary component, and the order of its write sets.
@NodeLoop
package final class ModelGaleraCluster {
    package let name: String
    /// `wsrep_gtid_domain_id`
    package let domain: UInt32
    /// Whether this is one server without Galera. Its seqnos only order the model's commits, and no agent sees them.
    package let isOrdinaryServer: Bool
    package unowned let world: ModelWorld
    package private(set) var nodes: [ModelGaleraNode] = []
    /// Called before a write set commits, with the node that it comes from.
    package var willCommit: @NodeLoop (ModelWriteSet, ModelGaleraNode) -> Void = { _, _ in }
    package var willBootstrap: @NodeLoop () -> Void = {}
    /// Makes the replica channels drop the agent's position rows, as if an earlier release served them.
    package var dropsPositionRows: Bool = false
    /// How often an agent has checked the nodes' settings.
    package internal(set) var settingsChecks: Int = 0

    /// The members of the last primary component.
    private(set) var members: [ModelGaleraNode] = []
    package private(set) var hasQuorum: Bool = false
    private(set) var stateID: String
    private(set) var confID: UInt64 = 0
    private(set) var seqno: UInt64 = 0
    /// The seqno of the last change of membership.
    private(set) var viewSeqno: UInt64 = 0
    /// The write sets from which a returning node catches up.
    private var cache: [ModelWriteSet] = []
    /// The caches of the nodes that were left out of a bootstrap, by name.
    private var absentCaches: [String: [ModelWriteSet]] = [:]

    /// `evs.suspect_timeout`: all commits wait this long for a member that has fallen silent.
    package static let suspectTimeout: Duration = .seconds(5)
    /// A longer receive queue on any member stops all commits by flow control.
    private static let receiveQueueMax: Int = 24

    /// A running cluster without data.
    package init(_ name: String, domain: UInt32, size: Int, isOrdinaryServer: Bool = false, in world: ModelWorld) {
        self.isOrdinaryServer = isOrdinaryServer
        (self.name, self.domain, self.world) = (name, domain, world)
        stateID = (isOrdinaryServer ? "server-" : "uuid-") + name
        for _ in 0..<size { addNode() }
        bootstrap()
    }

    /// Adds a node that is not started.
    @discardableResult
    package func addNode() -> ModelGaleraNode {
        nodes.append(ModelGaleraNode(number: nodes.count + 1, of: self))
        return nodes[nodes.count - 1]
    }

    /// The application's rows, on the node that has applied the most.
    package var rows: [Int: Int] { furthest.rows }
    package var furthest: ModelGaleraNode { furthest(of: nodes) }

    private func furthest(of nodes: [ModelGaleraNode]) -> ModelGaleraNode {
        nodes.filter { $0.disk.engine.stateID == stateID }.max { $0.disk.engine.seqno < $1.disk.engine.seqno }
            ?? nodes[0]
    }

    // MARK: Commits

    /// Whether commits and causal reads wait for a member.
    package var isStalled: Bool {
        hasQuorum && members.contains { !$0.isInGroup || $0.receiveQueue.count >= Self.receiveQueueMax }
    }

    func replicate(_ writeSet: ModelWriteSet) {
        var writeSet = writeSet
        seqno += 1
        writeSet.seqno = seqno
        cache.append(writeSet)
        for member in members where member.isInGroup { member.receive([writeSet]) }
    }

    /// Galera's inconsistency voting. If a write set fails on some members, the minority leaves the cluster, and needs a
    /// full state transfer. Success wins a tie.
    func vote(on writeSet: ModelWriteSet, from origin: ModelGaleraNode) throws(SQLError) {
        guard members.contains(where: \.isDamaged) else { return }
        let failing: [ModelGaleraNode] = members.filter {
            $0.catchUp() && (try? $0.disk.engine.check(writeSet.changes)) == nil
        }
        let isOutvoted: Bool = failing.count * 2 > members.count
        for node in isOutvoted ? [origin] : failing {
            world.transcript.record(name, "\(node.name) is evicted as inconsistent")
            node.shutDown()
            node.forgetState()
        }
        if isOutvoted { throw .notReady }
    }

    // MARK: Membership

    /// Does what the runbook says when all nodes have stopped: starts the furthest as a new primary component, and
    /// then the others.
    ///
    /// - Parameter withNewUUID: Bootstraps without the UUID in `grastate.dat`, as after a crash during DDL.
    /// - Parameter withoutCache: The gcache is not recovered, so that the other nodes need a full state transfer.
    /// - Parameter absent: Nodes whose hosts are still down. They are neither compared nor started.
    package func bootstrap(
        withNewUUID: Bool = false, withoutCache: Bool = false, without absent: [ModelGaleraNode] = []
    ) {
        for node in nodes { node.kill() }
        willBootstrap()
        let present = nodes.filter { node in !absent.contains { $0 === node } }
        let first = furthest(of: present)
        for node in absent { absentCaches[node.name] = absentCaches[node.name] ?? cache }
        cache = absentCaches[first.name] ?? cache
        first.startNewCluster()
        if withNewUUID, !isOrdinaryServer { (first.disk.engine.stateID, first.disk.engine.seqno) = (stateID + "'", 0) }
        first.sync()
        (stateID, seqno) = (first.disk.engine.stateID, first.disk.engine.seqno)
        (members, cache, confID, hasQuorum) = ([], cache.filter { $0.seqno <= seqno }, 0, true)
        for node in [first] + present.filter({ $0 !== first }) {
            if withoutCache { cache = [] }
            node.start()
            admit(node)
        }
    }

    package func cutPower() { for node in nodes { node.cutPower() } }

    /// Stops all nodes, and brings the cluster back as it was on a copy of one node's disk.
    package func restore(_ backup: ModelDisk, withNewUUID: Bool = false, withBinlogs: Bool = true) {
        var backup = backup
        backup.binlog.endFile(.stopped)
        if !withBinlogs { (backup.binlog, backup.engine.lastGTID.sequence) = (ModelBinlog(), 0) }
        for node in nodes {
            node.kill()
            node.replaceDisk(by: backup)
        }
        bootstrap(withNewUUID: withNewUUID)
    }

    /// Lets a running node join the primary component, by an incremental or a full state transfer.
    func admit(_ node: ModelGaleraNode) {
        if isOrdinaryServer, node.isResponsive, !node.isMember {
            willBootstrap()
            (seqno, members, cache, hasQuorum) = (node.disk.engine.seqno, [], [], true)
        }
        guard hasQuorum, !isStalled, node.isResponsive, !node.isMember,
            !(members + [node]).contains(where: \.isPartitioned)
        else { return }
        let engine = node.disk.engine
        if engine.stateID == stateID, (seqno - UInt64(cache.count)...seqno).contains(engine.seqno) {
            node.receive(cache.filter { $0.seqno > engine.seqno })
        } else if let donor = members.first(where: { !$0.isDamaged }), donor.catchUp() {
            // The administrator keeps a damaged node out of `wsrep_sst_donor`.
            // The joiner's binlog begins at the GTID counter in InnoDB.
            let start = GTIDState([donor.disk.engine.lastGTID].filter { $0.sequence > 0 })
            node.replaceDisk(
                by: ModelDisk(engine: donor.disk.engine, binlog: ModelBinlog(after: start)))
        } else {
            return
        }
        absentCaches[node.name] = nil
        node.didJoin()
        install(members + [node])
        node.catchUp()
    }

    /// Removes a member that has announced its shutdown. That never costs the quorum.
    func release(_ node: ModelGaleraNode) {
        guard node.isMember, !isStalled else { return }
        install(members.filter { $0 !== node })
        hasQuorum = !members.isEmpty
    }

    /// Evicts the members that are still silent after the timeout, or loses the quorum over them.
    func suspect(_ node: ModelGaleraNode) {
        world.clock.schedule(after: Self.suspectTimeout) { [self, confID] in
            guard self.confID == confID, hasQuorum, !node.isInGroup, members.contains(where: { $0 === node }) else {
                return
            }
            let rest = members.filter(\.isInGroup)
            // A member without peers has nobody to evict it.
            if members.count == 1, node.hasJoined { return }
            hasQuorum = rest.map(\.weight).reduce(0, +) * 2 > members.map(\.weight).reduce(0, +)
            for member in members where !hasQuorum || !member.isInGroup { member.didLeave() }
            if hasQuorum { install(rest) }
            world.transcript.record(name, hasQuorum ? "the members are \(rest.map(\.name))" : "the quorum is lost")
        }
    }

    private func install(_ members: [ModelGaleraNode]) {
        self.members = members
        confID += 1
        replicate(ModelWriteSet([]))
        viewSeqno = seqno
    }
}
