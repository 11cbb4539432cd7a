import ClusterCore
import Platform
import Reconciler

/// Adds model databases to a ``Simulation``, with their clients, capture and relay. The production ``RoleReconciler``
/// and ``DatabaseRoleMachine`` drive each of them. Checks the invariants I1 to I10, I13 and I14.
@NodeLoop
final class DatabaseWorld {
    struct Counts {
        var writes = 0
        var acknowledged = 0
        var promotions = 0
        var fences = 0
        var handOvers = 0
        var adoptedPrimaries = 0
        var cutTransactions = 0
        var divergences = 0
        var rebuilds = 0
        var restarts = 0
        var abandonedPromotions = 0
        var repeatedChanges = 0
        var trustedDatabases = 0
        var checkpoints = 0
        var exactRecoveries = 0
        var uncertainRecoveries = 0
    }

    unowned let simulation: Simulation
    let scheduler = ActionScheduler()
    let sabotage: DatabaseSabotage?
    var agents: [DatabaseAgent]
    var counts = Counts()
    /// Clients go on writing.
    var hasClients = true
    var blackout: Blackout?
    /// The transactions whose clients got an OK.
    var confirmed: Set<Int> = []

    private(set) var transactions: [ModelTransaction] = []
    /// Of each batch, by its number.
    private var batchTransactions: [[Int]] = []
    /// Of each batch: the last transaction in the log at its end; -1 when there is none.
    private var lastTransaction: [Int] = []
    /// What the log has committed, in its order: transaction `n` has sequence number `n + 1`.
    private(set) var history: [Int] = []
    /// What these have made.
    private(set) var content = ModelContent()
    /// Who was writable in a term. (I4)
    var writable: [Term: Int] = [:]

    init(_ simulation: Simulation, sabotage: DatabaseSabotage? = nil) {
        self.simulation = simulation
        self.sabotage = sabotage
        agents = simulation.nodes.map { DatabaseAgent(index: $0.index) }
        simulation.databases = self
        for index in agents.indices { later(.clients, at: index, within: 20 * millisecond) }
    }

    var chance: SplitMix64 {
        get { simulation.chance }
        set { simulation.chance = newValue }
    }

    func later(_ event: SimulatedDatabaseEvent, at index: Int, within nanoseconds: UInt64) {
        simulation.queue.add(.database(index, event), at: simulation.time + 1 + chance.below(nanoseconds))
    }

    func hasDatabase(_ index: Int) -> Bool {
        let scenario = simulation.scenario
        return index < scenario.voters || index >= scenario.voters + scenario.witnesses
    }

    // MARK: The log

    /// A leader put these transactions into its log.
    func logged(_ transactions: [Int], in batch: Int, after previous: Int?) {
        batchTransactions.append(transactions)
        lastTransaction.append(transactions.last ?? previous.map { lastTransaction[$0] } ?? -1)
    }

    /// For the first time anywhere, this batch is known to be committed. Every transaction is in the history once, in order. (I10)
    func committed(_ batch: Int) throws {
        for id in batchTransactions[batch] {
            guard transactions[id].sequence == history.count + 1 else {
                throw Violation(
                    "I10: transaction \(describe(id)) is committed as number \(history.count + 1) of its domain")
            }
            history.append(id)
            content.run(transactions[id].statement, of: id)
        }
    }

    func isCommitted(_ id: Int) -> Bool {
        let place = transactions[id].sequence - 1
        return place < history.count && history[place] == id
    }

    /// The last transaction in the node's log at or before `lsn`; nil when there is none.
    func position(of index: Int, through lsn: LSN) -> Int? {
        let log = simulation.nodes[index].log
        let batch = log.index(after: lsn)
        guard batch > 0 else { return nil }
        let last = lastTransaction[log.batches[batch - 1].id]
        return last < 0 ? nil : last
    }

    /// The transaction with that sequence number in the node's log, and the end of its batch.
    func find(sequence: Int, in index: Int) -> (id: Int, lsn: LSN)? {
        let batches = simulation.nodes[index].log.batches
        var low = 0
        var high = batches.count
        while low < high {
            let middle = (low + high) / 2
            let last = lastTransaction[batches[middle].id]
            if last < 0 || transactions[last].sequence < sequence { low = middle + 1 } else { high = middle }
        }
        guard low < batches.count,
            let id = batchTransactions[batches[low].id].first(where: { transactions[$0].sequence == sequence })
        else { return nil }
        return (id, batches[low].end.lsn)
    }

    func make(server: Int, sequence: Int) -> Int {
        transactions.append(
            ModelTransaction(
                server: server, sequence: sequence, statement: blackout == .due ? .renameAccount : statement(at: server)
            ))
        if blackout == .due { blackout = .after(transactions.count - 1) }
        return transactions.count - 1
    }

    func gtid(_ id: Int) -> GTID {
        GTID(domain: 0, server: UInt32(transactions[id].server + 1), sequence: UInt64(transactions[id].sequence))
    }
    func describe(_ id: Int) -> String { "\(gtid(id))" }

    // MARK: The agents

    func agentStarted(_ index: Int) throws {
        guard hasDatabase(index) else { return }
        let agent = agents[index]
        agent.start(in: self)
        try simulation.handle(.mayLead(false), at: index)
        agent.backend?.reconciler.start()
        guard simulation.scenario.skipsSyncs else { return }
        later(.reconcileDurability(life: simulation.nodes[index].life), at: index, within: 20 * millisecond)
    }

    /// The agent's process ends; its server outlives it, unless the whole host went down.
    func agentCrashed(_ index: Int) {
        let agent = agents[index]
        agent.backend?.crash()
        agent.disconnect()
        agent.database.isFollowing = false
        if chance.below(2) == 0 { crashDatabase(index) }
    }

    func crashDatabase(_ index: Int) {
        agents[index].database.crash { Int(chance.below(UInt64($0) + 1)) }
        agents[index].disconnect()
    }

    /// After each Raft event: passes leadership to the reconciler, and the commit index to the capture and the relay.
    func raftAdvanced(_ index: Int) throws {
        let agent = agents[index]
        guard let reconciler = agent.backend?.reconciler, let view = leadership(index) else { return }
        if reconciler.machine.leadership.isLeader, !view.isLeader { detach(index) }
        reconciler.leadershipChanged(to: view)
        acknowledgeCommitted(index)
        if agent.database.isFollowing {
            later(.apply(process: agent.database.process), at: index, within: 3 * millisecond)
        }
        try checkServing(index)
    }

    private func leadership(_ index: Int) -> LocalLeadershipState? {
        guard let raft = simulation.nodes[index].raft else { return nil }
        let view = raft.leadershipView()
        guard sabotage == .comparesTooSoon, case .follower(let term, _) = view else { return view }
        return .follower(term: term, settled: raft.log.term(at: raft.committed) == term)
    }

    func handle(_ event: SimulatedDatabaseEvent, at index: Int) throws {
        let agent = agents[index]
        let life = simulation.nodes[index].life
        switch event {
        case .act(let pending, let process): try act(pending, process: process, at: index)
        case .finish(let pending, .failed(let reason)): pending.fail(reason)
        case .finish(let pending, let outcome): pending.finish(outcome)
        case .clients: try write(index)
        case .capture(life, let connection): try capture(index, connection)
        case .capture: break
        case .acknowledge(let process, let connection, let through):
            try acknowledge(index, process: process, connection: connection, through: through)
        case .apply(let process): try apply(index, process: process)
        case .serverLost(life, let process):
            guard agent.database.process == process, simulation.nodes[index].raft != nil else { return }
            agent.handle(.serverLost(reason: "the process ended"))
        case .probe(life, let process):
            guard agent.database.process == process, simulation.nodes[index].raft != nil else { return }
            probe(index)
        case .reconcileDurability(life): try reconcileDurability(index)
        case .durabilityStep(life, agent.database.process, let step): try perform(step, at: index)
        case .serverLost, .probe, .reconcileDurability, .durabilityStep: break
        }
    }
}
