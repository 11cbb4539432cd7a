import ClusterCore
import Platform
import Reconciler

/// Two Galera sites, each driven by the production ``RoleReconciler`` and ``BridgeRoleMachine``, with faults from a seed.
///
/// An oracle with one shared log replaces Raft: a term has at most one leader, and committed entries are never lost.
@NodeLoop
final class BridgeWorld {
    struct Counts {
        var writes = 0
        var applied = 0
        var channels = 0
        var promotions = 0
        var handOvers = 0
        var divergences = 0
        var setBacks = 0
        var proofsRefused = 0
    }

    var chance: SplitMix64
    let scheduler = ActionScheduler()
    let sabotage: BridgeSabotage?
    var sites = [ModelSite(), ModelSite()]
    var agents: [ModelAgent] = []
    var counts = Counts()
    /// Entries by index; LSN is the index plus one. Nil is a no-op.
    var log: [SiteTransaction?] = []
    var committed = 0
    var leader: Int?
    var term = Term.zero
    var noOp = 0
    var faultsHappen = true
    /// Logins are never given twice.
    var grants = 0

    init(seed: UInt64, sabotage: BridgeSabotage? = nil) {
        chance = SplitMix64(seed: seed)
        self.sabotage = sabotage
        agents = sites.indices.map(makeAgent)
        elect(0)
    }

    func often(_ perMille: UInt64) -> Bool { chance.below(1_000) < perMille }

    // MARK: Running

    func run(steps: Int) async throws {
        for index in agents.indices { startAgent(index) }
        defer { for agent in agents { agent.backend.crash() } }
        try await advance(steps: steps)
        faultsHappen = false
        for index in sites.indices {
            for node in sites[index].nodes.indices { restore(node, at: index) }
            if !agents[index].isRunning { startAgent(index) }
        }
        if leader == nil { elect(agents[0].mayLead ? 0 : 1) }
        try await advance(steps: 20_000)
        try checkConverged()
    }

    private func advance(steps: Int) async throws {
        try await scheduler.endStep()
        for _ in 0..<steps {
            let index = Int(chance.below(2))
            try step(at: index)
            try await scheduler.endStep()
            try checkChannels(at: index)
        }
    }

    private func step(at index: Int) throws {
        switch chance.below(100) {
        case 0..<6: try write(at: index)
        case 6..<24: capture(at: index)
        case 24..<32: commitSome()
        case 32..<46: fetch(at: index)
        case 46..<60: try apply(at: index)
        case 60..<72: try finishAction(at: index)
        case 72..<80: deliverLeadership(at: index)
        case 80..<88: probe(at: index)
        case 88..<92: enforcePolicy(at: index)
        case 92..<95: repairSite(at: index)
        default: fault(at: index)
        }
    }

    // MARK: Clients, capture, commit

    private func write(at index: Int) throws {
        guard sites[index].canCommit,
            sites[index].nodes.contains(where: { $0.life == .alive && $0.isMember && !$0.isReadOnly })
        else { return }
        let sequence = sites[index].last[index] + 1
        // What was captured and not committed may be gone from the log, too. Then its numbers are free again.
        if sequence <= sites[index].lostThrough, log.contains(SiteTransaction(site: index, sequence: sequence)) {
            throw Violation("B6: site \(index) writes \(sequence) anew, which was captured before it was set back")
        }
        sites[index].commit(SiteTransaction(site: index, sequence: sequence))
        counts.writes += 1
    }

    private func capture(at index: Int) {
        guard agents[index].isRunning, agents[index].isCapturing else { return }
        guard agents[index].gate.mayPropose(leading: leader == index ? term : nil) else {
            agents[index].isCapturing = false
            return
        }
        let read = agents[index].gate.logged[UInt32(index)]?.sequence ?? 0
        guard let next = sites[index].history.first(where: { $0.site == index && $0.sequence > read }) else { return }
        let transaction = SemiSyncCommitGate.Transaction(
            gtid: next.gtid, part: .whole,
            position: SourceBinlogPosition(file: "binlog", offset: UInt64(next.sequence)),
            ackWanted: false, bytes: 100)
        guard agents[index].gate.captured(transaction) == .gather else { return }
        log.append(next)
        agents[index].gate.proposed(at: LSN(UInt64(log.count)))
    }

    /// The leader's capture hears what is committed.
    func release() {
        guard let leader else { return }
        _ = agents[leader].gate.committed(through: LSN(UInt64(committed)), confirming: term)
    }

    private func commitSome() {
        guard leader != nil, committed < log.count else { return }
        committed = min(log.count, committed + 1 + Int(chance.below(4)))
        release()
    }

    // MARK: Leadership

    /// What a new leader of the other site did not receive is gone, as far as it was not committed.
    func elect(_ index: Int) {
        let isNew = index != leader
        if isNew, committed < log.count { log.removeLast(Int(chance.below(UInt64(log.count - committed + 1)))) }
        term = term.next
        leader = index
        log.append(nil)
        noOp = log.count
        for other in agents.indices { notify(other) }
    }

    func leadership(_ index: Int) -> LocalLeadershipState {
        guard let leader else { return .unknown(term: term) }
        let settled = committed >= noOp
        return leader == index
            ? .leader(term: term, noOp: LSN(UInt64(noOp)), settled: settled) : .follower(term: term, settled: settled)
    }

    func notify(_ index: Int) { agents[index].undeliveredViews.append(leadership(index)) }

    private func deliverLeadership(at index: Int) {
        guard agents[index].isRunning else { return }
        if agents[index].undeliveredViews.isEmpty { agents[index].undeliveredViews.append(leadership(index)) }
        let view = agents[index].undeliveredViews.removeFirst()
        if !view.isLeader { agents[index].isCapturing = false }
        agents[index].backend.reconciler.leadershipChanged(to: view)
    }

    // MARK: Agents

    private func makeAgent(_ index: Int) -> ModelAgent {
        ModelAgent(backend: SimulatedBackend(BridgeRoleMachine(), in: self, at: index))
    }

    func startAgent(_ index: Int) {
        agents[index] = makeAgent(index)
        agents[index].sentThrough = committed
        agents[index].undeliveredViews = [leadership(index)]
        agents[index].backend.reconciler.start()
    }

    func handle(_ event: BridgeRoleInput, at index: Int) { agents[index].backend.reconciler.handle(event) }
    func setMayLead(_ mayLead: Bool, at index: Int) { agents[index].mayLead = mayLead }

    func resign(at index: Int) {
        guard leader == index else { return }
        leader = nil
        for other in agents.indices { notify(other) }
    }

    func handOver(to target: NodeNumber?, at index: Int) throws {
        guard leader == index else { return }
        switch agents[index].bridge.state {
        case .draining where agents[index].bridge.isAbandoned: break
        case .draining(.handingOver, _, _), .needsCopy: try checkHandOver(from: index)
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .diverged, .stopped: break
        }
        if often(300) || !agents[1 - index].isRunning {
            handle(.handOverFailed(reason: "injected fault"), at: index)
        } else {
            counts.handOvers += 1
            committed = log.count
            elect(1 - index)
        }
    }

    // MARK: Channels

    private func someChannel(at index: Int) -> Int? {
        // One whose login is no longer valid gets nothing more, and applies what it has.
        let numbers = sites[index].nodes.indices.filter {
            sites[index].nodes[$0].channel.map { $0.grant == agents[index].validGrant || !$0.queue.isEmpty } == true
        }
        return numbers.isEmpty ? nil : numbers[Int(chance.below(UInt64(numbers.count)))]
    }

    private func fetch(at index: Int) {
        guard let node = someChannel(at: index) else { return }
        guard var channel = sites[index].nodes[node].channel, sites[index].nodes[node].life == .alive,
            agents[index].isRunning, channel.grant == agents[index].validGrant, channel.next < committed
        else { return }
        if let entry = log[channel.next], !sites[index].covers([entry]) { channel.queue.append(entry) }
        channel.next += 1
        agents[index].sentThrough = max(agents[index].sentThrough, channel.next)
        sites[index].nodes[node].channel = channel
    }

    private func apply(at index: Int) throws {
        guard let number = someChannel(at: index) else { return }
        let node = sites[index].nodes[number]
        guard sites[index].canCommit, node.life == .alive, node.isMember, let next = node.channel?.queue.first else {
            return
        }
        sites[index].nodes[number].channel?.queue.removeFirst()
        guard !sites[index].holds(next) else { throw Violation("site \(index) applies \(next) twice") }
        guard sites[index].last[next.site] == next.sequence - 1 else {
            throw Violation("site \(index) applies \(next) after \(sites[index].last[next.site]): something is skipped")
        }
        sites[index].commit(next)
        counts.applied += 1
    }
}
