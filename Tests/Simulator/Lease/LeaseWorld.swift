import ClusterCore

/// Two sites and a witness, with drifting clocks, paused and killed agents, partitions, and statements that reach the Galera
/// nodes late. Checks B7: two sites are never writable at once.
final class LeaseWorld {
    struct Counts {
        var moves = 0
        var switchovers = 0
        var cleanRestarts = 0
        var writablePercent = 0
    }

    private var chance: SplitMix64
    private let sabotage: LeaseSabotage?
    private var agents: [LeaseAgent] = []
    private var messages: [(arrival: UInt64, from: Int, to: Int, message: RaftMessage)] = []
    /// True times until which a direction between two members, or from an agent to its nodes, is cut.
    private var cutUntil = [[UInt64]](repeating: [0, 0, 0], count: 3)
    private var nodesCutUntil: [UInt64] = [0, 0]
    private var time = 1_000 * millisecond
    private var lastWritable: Int?
    private(set) var counts = Counts()

    private static let step = 50 * millisecond
    private static let second = 1_000 * millisecond
    private static let electionTimeout = Duration.seconds(2)
    private static let founders = Membership(
        (1...3).map {
            Member(id: "\($0)", number: NodeNumber(UInt16($0)), role: $0 == 3 ? .witness : .voter, address: "")
        })

    init(seed: UInt64, sabotage: LeaseSabotage? = nil) {
        chance = SplitMix64(seed: seed)
        self.sabotage = sabotage
        for member in Self.founders.members {
            let clock = someClock()
            agents.append(
                LeaseAgent(
                    number: member.number, clock: clock, raft: recover(member.number, HardState(), [], clock),
                    lease: SiteWriteLease(electionTimeout: Self.electionTimeout),
                    nodes: member.role.hasDatabase
                        ? [LeasedNode(clock: someClock()), LeasedNode(clock: someClock())] : []))
        }
    }

    private func someClock() -> SimulatedClock { SimulatedClock(ratePerMille: 980 + chance.below(41)) }

    private func recover(_ number: NodeNumber, _ state: HardState, _ log: [LogBatchDescriptor], _ clock: SimulatedClock)
        -> Raft
    {
        let runs = log.indices.filter { $0 == 0 || log[$0].term != log[$0 - 1].term }
            .map { RaftTermStart(first: log[$0].first, term: log[$0].term) }
        let records = log.compactMap { batch in
            batch.membership.map { MembershipRecord(position: batch.end, membership: $0) }
        }
        guard let summary = try? LogTermMap(base: .zero, runs: runs, last: log.last?.last ?? .zero) else {
            preconditionFailure("the model's log is not in order: \(log)")
        }
        return Raft(
            configuration: RaftSettings(
                node: number, electionTimeoutMin: Self.electionTimeout, electionTimeoutMax: Self.electionTimeout * 2,
                seed: chance.below(.max)), hardState: state, log: summary,
            memberships: [MembershipRecord(position: .zero, membership: Self.founders)] + records, committed: .zero,
            now: clock.local(time))
    }

    // MARK: Running

    func run(seconds: UInt64) throws {
        var writableSteps = 0
        let steps = Int(seconds * Self.second / Self.step)
        for _ in 0..<steps {
            if chance.below(120) == 0 { fault() }
            if try advance() != nil { writableSteps += 1 }
        }
        counts.writablePercent = writableSteps * 100 / steps
        try checkCleanRestart()
    }

    /// Without faults one site becomes writable, and stays so through a restart of its agent.
    private func checkCleanRestart() throws {
        for _ in 0..<(90 * Self.second / Self.step) { _ = try advance() }
        guard let site = try advance() else { throw Violation("no site is writable at the end") }
        agents[site].plan = (.restart, time + 3 * Self.second)
        let restarts = counts.cleanRestarts
        for _ in 0..<(60 * Self.second / Self.step) {
            guard try advance() == site, agents[site].nodes.allSatisfy(\.isWritable) else {
                throw Violation("a clean restart fenced or moved site \(site)")
            }
        }
        guard counts.cleanRestarts > restarts else { throw Violation("the restart was not recorded") }
    }

    /// - Returns: the site that is writable.
    private func advance() throws -> Int? {
        time += Self.step
        let due = messages.filter { $0.arrival <= time && time >= agents[$0.to].pausedUntil }
        messages.removeAll { $0.arrival <= time && time >= agents[$0.to].pausedUntil }
        for item in due where agents[item.to].stoppedUntil == nil {
            handle(.message(from: agents[item.from].number, item.message), at: item.to)
        }
        for index in agents.indices {
            if let until = agents[index].stoppedUntil, time >= until { start(index) }
            if agents[index].isRunning(at: time) {
                handle(.tick, at: index)
                if !agents[index].nodes.isEmpty { keepLease(at: index) }
            }
            for node in agents[index].nodes.indices {
                let delay = Duration.milliseconds(chance.below(1_800))
                agents[index].nodes[node].advance(to: time, fencingDelay: delay, sabotage)
            }
        }
        let writable = agents.indices.filter { agents[$0].nodes.contains(where: \.isWritable) }
        guard writable.count < 2 else { throw Violation("B7: both sites are writable at \(time / millisecond) ms") }
        if let site = writable.first, site != lastWritable { (lastWritable, counts.moves) = (site, counts.moves + 1) }
        return writable.first
    }

    private func fault() {
        let (index, other) = (Int(chance.below(3)), Int(chance.below(3)))
        let until = time + chance.below(25) * Self.second + chance.below(1_000) * millisecond
        switch chance.below(7) {
        case 0: agents[index].stoppedUntil = until
        case 1: agents[index].pausedUntil = until
        case 2: cutUntil[index][other] = until
        case 3: for peer in agents.indices { (cutUntil[index][peer], cutUntil[peer][index]) = (until, until) }
        case 4: nodesCutUntil[index % 2] = until
        case 5: agents[index].plan = (.switchover, time + 5 * Self.second)
        default: agents[index].plan = (.restart, time + 3 * Self.second)
        }
    }

    private func start(_ index: Int) {
        let old = agents[index]
        agents[index] = LeaseAgent(
            number: old.number, clock: old.clock, raft: recover(old.number, old.raft.hardState, old.log, old.clock),
            lease: SiteWriteLease(electionTimeout: Self.electionTimeout), log: old.log, nodes: old.nodes,
            startedAt: old.clock.local(time))
    }

    // MARK: What `SiteWriteLeaseKeeper` and `BridgeActionExecutor` do

    private func keepLease(at index: Int) {
        let now = agents[index].clock.local(time)
        let raft = agents[index].raft
        agents[index].lease.observe(raft, now: now)
        let mayLead = !agents[index].lease.awaitsRestart(raft, now: now)
        if mayLead != raft.mayLead { handle(.mayLead(mayLead), at: index) }
        if !agents[index].hasCampaigned, raft.leader == nil, raft.membership[raft.node]?.lease != nil {
            handle(.campaign, at: index)
        }
        agents[index].hasCampaigned = true
        var status = agents[index].lease.status(raft, now: now)
        if sabotage == .skipsTheWait, case .heldBy = status { status = .held(until: now + Self.electionTimeout) }
        if let plan = agents[index].plan, raft.role == .leader {
            if time < plan.until || plan.kind == .restart {
                return follow(plan.kind, status, at: index, isLate: time >= plan.until)
            }
        }
        agents[index].plan = nil
        if case .held(let expiry) = status, now >= agents[index].renewedAt + agents[index].lease.duration / 4 {
            agents[index].renewedAt = now
            arm(index, until: expiry)
            if !raft.isCaretaker { send(index) { _ in .makeWritable } }
        }
        // The agent knows that no older expiry is left once its own statements have arrived, or the grace has passed.
        let isRearmed = agents[index].renewedAt > .zero && agents[index].nodes.allSatisfy(\.inbox.isEmpty)
        let mayShorten = isRearmed || now >= agents[index].startedAt + SiteWriteLease.restartGrace
        guard !raft.isCaretaker, raft.transferTarget == nil else { return }
        propose(agents[index].lease.claim(raft, now: now, mayShorten: mayShorten), at: index)
    }

    private func follow(_ plan: LeaseAgent.Plan, _ status: SiteWriteLease.Status, at index: Int, isLate: Bool) {
        let (raft, now) = (agents[index].raft, agents[index].clock.local(time))
        let isCommitted = raft.membershipLSN <= raft.committed
        switch plan {
        case .switchover:
            guard agents[index].nodes.allSatisfy(\.inbox.isEmpty) else { return }
            if agents[index].nodes.contains(where: \.isWritable) { return send(index) { _ in .fence } }
            if let released = agents[index].lease.release(raft) { return propose(released, at: index) }
            guard isCommitted else { return }
            agents[index].plan = nil
            counts.switchovers += 1
            handle(.transferLeadership(to: nil), at: index)
        case .restart where sabotage == .extendsUnannounced:
            arm(index, until: now + SiteWriteLease.restartGrace)
            agents[index].stoppedUntil = time + 15 * Self.second
        case .restart:
            let isAnnounced = raft.membership[raft.node]?.lease?.restartTerm == raft.term
            if !isAnnounced { propose(agents[index].lease.announceRestart(raft, now: now), at: index) }
            guard isAnnounced && isCommitted || isLate else { return }
            if case .held(let expiry) = status { arm(index, until: expiry) }
            if !isLate { counts.cleanRestarts += 1 }
            // Long enough for a caretaker to be elected, in some runs.
            agents[index].stoppedUntil = time + chance.below(15) * Self.second
        }
    }

    private func arm(_ index: Int, until expiry: Instant) {
        let lasts = expiry.duration(since: agents[index].clock.local(time))
        send(index) { [time] in .arm(issuedAt: $0.clock.local(time), lasts: lasts) }
    }

    private func send(_ index: Int, _ command: (LeasedNode) -> LeasedNode.Command) {
        for node in agents[index].nodes.indices {
            let arrival = max(time + chance.below(20) * millisecond, nodesCutUntil[index])
            agents[index].nodes[node].inbox.append((arrival, command(agents[index].nodes[node])))
        }
    }

    // MARK: Raft's runtime

    private func propose(_ membership: Membership?, at index: Int) {
        let now = agents[index].clock.local(time)
        guard let membership, let effects = try? agents[index].raft.propose(membership, bytes: 1, now: now) else {
            return
        }
        carryOut(effects, at: index)
    }

    private func handle(_ event: RaftInput, at index: Int) {
        let now = agents[index].clock.local(time)
        carryOut(agents[index].raft.handle(event, now: now), at: index)
    }

    private func carryOut(_ effects: RaftEffects, at index: Int) {
        if let last = effects.truncateAfter { agents[index].log.removeAll { $0.first > last } }
        let written = effects.store + [effects.append].compactMap(\.self)
        agents[index].log += written
        for outbound in effects.messages { post(outbound.message, from: index, to: outbound.to) }
        if let last = written.last { handle(.durable(last.end), at: index) }
        for peer in agents[index].raft.peers.map(\.peer) {
            guard let request = agents[index].raft.nextAppend(to: peer) else { continue }
            var append = request.head
            append.batches = agents[index].log.filter { $0.first > request.prev.lsn && request.mayCarry($0.last) }
            agents[index].raft.sent(request, to: peer, through: append.batches.last?.last ?? request.prev.lsn)
            post(.append(append), from: index, to: peer)
        }
    }

    private func post(_ message: RaftMessage, from: Int, to peer: NodeNumber) {
        let to = Int(peer.rawValue) - 1
        guard time >= cutUntil[from][to] else { return }
        messages.append((time + chance.below(150) * millisecond, from, to, message))
    }
}
