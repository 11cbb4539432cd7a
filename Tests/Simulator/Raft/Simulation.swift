import ClusterCore
import Platform
import ReplicatedLog

/// A whole cluster in one thread and one seed: nodes, network, disks, clocks, faults, and checks after every step.
///
/// The nodes run the agent's own ``ReplicatedLog``, down to the bytes on their disks. A step is one event that a node takes in. The same
/// scenario always runs the same way.
final class Simulation {
    enum Event {
        case timer(Int, life: Int)
        case arrival(Int)
        case sync(Int, life: Int)
        case metadata(Int, life: Int, RaftMetadataWrite)
        case durable(Int, life: Int, WALSyncNotice)
        case link(Int, life: Int, to: NodeNumber)
        case read(Int, life: Int, to: NodeNumber, AppendEntriesPlan)
        case crash(Int, life: Int)
        case restart(Int, life: Int)
        case join(Int, life: Int)
        case resume(Int, life: Int)
        case provision(Int, life: Int)
        /// A node detects, rightly or wrongly, that a peer's process has exited.
        case processEnded(Int, life: Int, NodeNumber)
        case propose
        case fault
        case database(Int, SimulatedDatabaseEvent)
    }

    struct Envelope {
        let from: NodeNumber
        let to: NodeNumber
        let message: RaftMessage
        /// The batches attached to an append.
        let batches: [LogBatch]
    }

    /// Event counts that show whether a run exercised the faults it should survive.
    struct Counts {
        var steps = 0
        var elections = 0
        var crashes = 0
        var transfers = 0
        var membershipChanges = 0
        var rollbacks = 0
        var provisions = 0
        var quorumLosses = 0
        var commits = 0
        var caretakers = 0
        var failedDisks = 0
        var lostDisks = 0
        /// Batches forwarded by a standby site's feeder.
        var passedOn = 0
        /// Leaders that had to wait for their predecessor's lease to expire.
        var waits = 0
    }

    let scenario: Scenario
    var chance: SplitMix64
    var time: UInt64 = 0
    var queue = EventQueue<Event>()
    var nodes: [SimulatedNode]
    /// Maps member numbers to simulated hosts. A replaced number has no host.
    var places: [NodeNumber: Int] = [:]
    var network: SimulatedNetwork
    var ledger = BatchLedger()
    var counts = Counts()
    /// The last write that any leader has confirmed to its clients.
    var confirmed = LSN.zero
    /// No more faults: the cluster has to recover.
    var isHealing = false
    var trace: Trace?
    /// The simulated databases, if the scenario has any.
    weak var databases: DatabaseWorld?
    /// The transactions of the batch that is being proposed.
    var proposed: [Int] = []

    private var envelopes: [Envelope?] = []
    private var freeEnvelopes: [Int] = []

    init(_ scenario: Scenario, tracing: Bool = false) {
        self.scenario = scenario
        chance = SplitMix64(seed: scenario.seed)
        trace = tracing ? Trace() : nil
        nodes = []
        network = SimulatedNetwork(size: scenario.size, conditions: scenario.network)
        for index in 0..<scenario.size {
            let rate = scenario.clockJumps ? 950 + chance.below(101) : 1_000
            nodes.append(SimulatedNode(index: index, seed: chance.next(), clock: SimulatedClock(ratePerMille: rate)))
            places[nodes[index].number] = index
        }
    }

    /// Runs the scenario's steps with faults, heals everything, and sees that the cluster recovers.
    func run(isolation: isolated (any Actor)? = #isolation) async throws {
        try bootstrap()
        if databases == nil { queue.add(.propose, at: time + scenario.proposalInterval) }
        queue.add(.fault, at: time + scenario.faultInterval)
        try await advance(until: { counts.steps >= scenario.steps })
        try await recover()
    }

    func advance(until isDone: () -> Bool, isolation: isolated (any Actor)? = #isolation) async throws {
        while true {
            try await databases?.scheduler.endStep()
            if isDone() { return }
            try step()
        }
    }

    /// Runs `body` if the scenario has databases. Such a simulation runs on ``NodeLoop``, as their reconcilers do.
    @discardableResult
    func withDatabases<T: Sendable>(_ body: @NodeLoop (DatabaseWorld) throws -> T) rethrows -> T? {
        guard let databases else { return nil }
        return try NodeLoop.assumeIsolated { try body(databases) }
    }

    private func step() throws {
        guard let (time, event) = queue.next() else { throw Violation("nothing will ever happen again") }
        self.time = time
        switch event {
        case .timer(let index, let life): try timer(index, life)
        case .arrival(let slot): try arrive(slot)
        case .sync(let index, let life): if isUp(index, life) { sync(index) }
        case .metadata(let index, let life, let write): if isUp(index, life) { try finish(write, at: index) }
        case .durable(let index, let life, let notice): if isUp(index, life) { try durable(notice, at: index) }
        case .link(let index, let life, let peer):
            guard isUp(index, life) else { return }
            nodes[index].waitingLinks.remove(peer)
            try pump(index, to: peer)
        case .read(let index, let life, let peer, let request): try finishRead(index, life, peer, request)
        case .crash(let index, let life): if isUp(index, life) { crash(index) }
        case .restart(let index, let life): if nodes[index].life == life { try start(index) }
        case .join(let index, let life): if nodes[index].life == life { try join(index) }
        case .resume(let index, let life): if isUp(index, life) { nodes[index].isPaused = false }
        case .provision(let index, let life): if isUp(index, life) { try provision(index) }
        case .processEnded(let index, let life, let peer):
            if isUp(index, life) { try handle(.processEnded(peer), at: index) }
        case .propose: try propose()
        case .fault: try fault()
        case .database(let index, let event): try withDatabases { try $0.handle(event, at: index) }
        }
    }

    func isUp(_ index: Int, _ life: Int) -> Bool { nodes[index].life == life && nodes[index].replica != nil }

    /// The member with that number; nil when its log is lost.
    func node(_ number: NodeNumber) -> SimulatedNode? { places[number].map { nodes[$0] } }

    /// The first membership is on every member's disk.
    private func bootstrap() throws {
        let logs = nodes.map { _ in LogIncarnationID(chance.next()) }
        let members = nodes.prefix(scenario.size - scenario.spares).map { node in
            let role: Role =
                node.index < scenario.voters
                ? .voter : node.index < scenario.voters + scenario.witnesses ? .witness : .learner
            return Member(
                id: "n\(node.index + 1)", number: node.number, role: role, site: scenario.site(of: role),
                address: "n\(node.index + 1)",
                log: logs[node.index])
        }
        let record = MembershipRecord(position: .zero, membership: Membership(members))
        for node in nodes {
            let isMember = node.index < members.count
            try OpenedRaftLog.adopt(
                LogMetadata(log: logs[node.index], identity: node.identity, membership: isMember ? record : nil),
                in: SimulatedNode.directory, disk: node.disk)
            try start(node.index)
        }
    }

    func start(_ index: Int) throws {
        let node = nodes[index]
        trace?.note(time, index, "starts")
        guard try node.hasLog else {
            node.life += 1
            node.joiningWith = LogIncarnationID(chance.next())
            return queue.add(.join(index, life: node.life), at: time + 1)
        }
        try node.open(time)
        node.replica?.onFailure = { [unowned self, life = node.life] _ in diskFailed(index, life) }
        queue.add(.timer(index, life: node.life), at: time + 1)
        try withDatabases { try $0.agentStarted(index) }
    }

    private func timer(_ index: Int, _ life: Int) throws {
        guard isUp(index, life) else { return }
        try handle(.tick, at: index)
        guard isUp(index, life), let raft = nodes[index].raft else { return }
        let due = nodes[index].clock.time(of: raft.nextDeadline)
        queue.add(.timer(index, life: life), at: min(max(due, time + millisecond), time + 40 * millisecond))
    }

    // MARK: Messages

    func send(_ message: RaftMessage, batches: [LogBatch] = [], from: Int, to peer: NodeNumber) {
        guard let to = places[peer] else { return }
        network.arrivals(from: from, to: to, isBulk: message.isBulk, now: time, &chance) { arrival in
            let envelope = Envelope(from: nodes[from].number, to: peer, message: message, batches: batches)
            let slot: Int
            if let free = freeEnvelopes.popLast() {
                slot = free
                envelopes[slot] = envelope
            } else {
                slot = envelopes.count
                envelopes.append(envelope)
            }
            queue.add(.arrival(slot), at: arrival)
        }
    }

    private func arrive(_ slot: Int) throws {
        guard let envelope = envelopes[slot] else { return }
        let node = node(envelope.to)
        if let node, node.replica != nil, node.isPaused { return queue.add(.arrival(slot), at: time + millisecond) }
        envelopes[slot] = nil
        freeEnvelopes.append(slot)
        // Connections belong to a member number, so messages from or to a host's previous log are dropped.
        guard let node, node.replica != nil, places[envelope.from] != nil else { return }
        try receive(tampered(envelope, at: node), envelope.batches, from: envelope.from, at: node.index)
    }

    private func tampered(_ envelope: Envelope, at node: SimulatedNode) -> RaftMessage {
        guard scenario.sabotage == .skipsConsistencyCheck, case .append(var append) = envelope.message,
            let raft = node.raft, append.prev.lsn <= raft.last, append.prev.lsn > raft.committed,
            let term = raft.log.term(at: append.prev.lsn), term <= append.prev.term
        else { return envelope.message }
        append.prev.term = term
        return .append(append)
    }
}
