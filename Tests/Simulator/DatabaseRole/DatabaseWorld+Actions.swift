import ClusterCore

/// The backend of the simulated reconcilers: performs their actions on the model databases.
extension DatabaseWorld: BackendModel {
    typealias Machine = DatabaseRoleMachine

    // MARK: Leadership

    func setMayLead(_ mayLead: Bool, at index: Int) throws { try simulation.handle(.mayLead(mayLead), at: index) }
    func resign(at index: Int) throws { try transferLeadership(to: nil, at: index) }

    func handOver(to target: NodeNumber?, at index: Int) throws {
        counts.handOvers += 1
        try transferLeadership(to: target, at: index)
    }

    private func transferLeadership(to target: NodeNumber?, at index: Int) throws {
        guard let successor = simulation.nodes[index].raft.map({ LeaderSuccessionPolicy($0, reports: reports).voter })
        else {
            return
        }
        try simulation.handle(.transferLeadership(to: target ?? successor), at: index)
    }

    /// What the members report about their databases. A crashed agent's last state stays visible.
    private var reports: [NodeNumber: LeaderSuccessionPolicy.DatabaseReport] {
        simulation.places.mapValues { index in
            LeaderSuccessionPolicy.DatabaseReport(
                database: agents[index].state.serving,
                applied: find(sequence: agents[index].database.committed, in: index)?.lsn ?? .zero,
                isRecent: simulation.nodes[index].replica != nil, lagSeconds: nil)
        }
    }

    // MARK: Actions

    static func failure(_ reason: String) -> RoleActionResult { .failed(reason: reason) }

    func report(_ note: DatabaseNotice, at index: Int) throws {
        let agent = agents[index]
        if case .diverged(let reason) = agent.state, !agent.isTainted,
            agent.database.unremovable.allSatisfy(isCommitted)
        {
            throw Violation("I6: database \(index + 1) counts as diverged without having been tampered with: \(reason)")
        }
        switch note.kind {
        case .promoted: counts.promotions += 1
        case .fenced: counts.fences += 1
        case .diverged: counts.divergences += 1
        case .promotionFailed: counts.abandonedPromotions += 1
        case .rebuilt: counts.rebuilds += 1
        case .restarting: counts.restarts += 1
        case .started, .adopted, .lost, .following, .drained, .drainFailed, .needsProvision, .guaranteeBroken,
            .repairing, .rebuilding, .rebuildFailed:
            break
        }
    }

    func begin(_ pending: PendingAction<DatabaseRoleMachine>, at index: Int) {
        simulation.trace?.note(simulation.time, index, "  order \(pending.action)")
        if [.kill, .shutDown, .rebuild].contains(pending.action) { detach(index) }
        let longest: UInt64 = pending.action == .pause ? 100 : pending.action == .start ? 80 : 10
        later(
            .act(pending, process: agents[index].database.process), at: index,
            within: longest * millisecond)
    }

    private func finish(_ pending: PendingAction<DatabaseRoleMachine>, _ outcome: RoleActionResult, at index: Int) {
        simulation.trace?.note(simulation.time, index, "  done \(pending.action): \(outcome)")
        later(.finish(pending, outcome), at: index, within: 3 * millisecond)
    }

    /// Ends an action that was superseded, or whose agent died. Its statement may already have been sent.
    private func actLate(_ pending: PendingAction<DatabaseRoleMachine>, process: Int, at index: Int) throws {
        pending.abort()
        guard agents[index].database.process == process, agents[index].database.isRunning, chance.below(2) == 0 else {
            return
        }
        try statement(pending.action, at: index)
    }

    func act(_ pending: PendingAction<DatabaseRoleMachine>, process: Int, at index: Int) throws {
        let agent = agents[index]
        guard !pending.isCancelled else { return try actLate(pending, process: process, at: index) }
        guard admits(pending.action, at: index) else {
            guard agent.database.isRunning else { return finish(pending, .failed(reason: "no server"), at: index) }
            return later(.act(pending, process: process), at: index, within: 5 * millisecond)
        }
        if pending.action != .kill, pending.action != .pause, chance.below(100) < failuresPercent {
            if chance.below(2) == 0 { try statement(pending.action, at: index) }
            return finish(pending, .failed(reason: "injected failure"), at: index)
        }
        switch pending.action {
        case .start: finish(pending, .started(try start(index)), at: index)
        case .kill:
            kill(index)
            finish(pending, .killed, at: index)
        case .shutDown:
            try shutDown(index)
            finish(pending, .done, at: index)
        case .rebuild:
            rebuild(index)
            finish(pending, .done, at: index)
        case .pause, .exportOrphans: finish(pending, .done, at: index)
        case .inspect: finish(pending, try inspect(index), at: index)
        case .awaitApplied, .settle:
            if isReached(pending.action, at: index) { return finish(pending, .done, at: index) }
            if case .awaitApplied = pending.action, !agent.database.isFollowing {
                return finish(pending, .failed(reason: "the replica channel was stopped"), at: index)
            }
            later(.act(pending, process: process), at: index, within: 10 * millisecond)
        case .follow, .unfollow, .holdCommits, .attachCapture, .openWrites, .closeWrites, .releaseCommits:
            guard agent.database.isRunning else { return finish(pending, .failed(reason: "no server"), at: index) }
            finish(pending, try statement(pending.action, at: index) ? .done : .failed(reason: "refused"), at: index)
        }
    }

    private var failuresPercent: UInt64 { simulation.isHealing ? 0 : 3 }

    private func start(_ index: Int) throws -> ServerStateAtStart {
        let agent = agents[index]
        agent.durability = DurabilityMachine(
            hasCheckpoint: agent.database.isRunning && agent.database.skipsSyncs, intervals: Self.durabilityIntervals)
        agent.applied = .zero
        if agent.database.isRunning {
            if agent.database.isPrimary { counts.adoptedPrimaries += 1 }
            agent.owesAcknowledgement = agent.database.isPrimary
            // A primary was compared before it became one, and has not been killed since.
            agent.mayLackChanges = !agent.database.isPrimary
            return agent.database.isPrimary ? .adoptedPrimary : .adoptedReplica
        }
        try rollBackAfterPowerLoss(index)
        counts.cutTransactions += agent.database.waiters
        agent.database.start(cutsTail: sabotage != .keepsTail, fate: fate)
        agent.mayLackChanges = true
        return .fresh
    }

    private func kill(_ index: Int) {
        if sabotage == .stopsPolitely { agents[index].database.releaseWaiters() }
        crashDatabase(index)
        agents[index].database.syncEachCommit()
    }

    /// SIGTERM: it keeps what it has, and lets waiting commits through.
    private func shutDown(_ index: Int) throws {
        let agent = agents[index]
        if agent.database.isRunning, agent.database.waiters > 0, sabotage == nil {
            throw Violation("I5: database \(index + 1) is stopped in order while commits wait in it")
        }
        agent.database.crash { $0 }
        agent.database.syncEachCommit()
    }

    /// Whether everything that the database holds is committed in the log, as this node knows it. (I6)
    private func inspect(_ index: Int) throws -> RoleActionResult {
        let agent = agents[index]
        guard agent.database.isRunning, let raft = simulation.nodes[index].raft else {
            return .failed(reason: "no server")
        }
        if sabotage == .skipsInspection { return .inspected(.contained) }
        if let outcome = try recoverFromPowerLoss(index, raft) { return outcome }
        if agent.isTrusted { acceptAsComplete(index) }
        let last = position(of: index, through: raft.last)
        agent.doubt = last.map(agent.database.binlog.contains) ?? true ? .unconfirmedWrites : .unusable
        for (place, id) in agent.database.binlog.enumerated().reversed() {
            guard let found = find(sequence: place + 1, in: index), found.id == id else {
                return .inspected(.orphans([GTID(domain: 0, server: UInt32(index), sequence: UInt64(place + 1))]))
            }
            // What the log has is committed, or will be cut from the log; that is for time to tell.
            guard found.lsn <= raft.committed else {
                let orphan = GTID(domain: 0, server: UInt32(index), sequence: UInt64(place + 1))
                return sabotage == .takesLateForOrphans
                    ? .inspected(.orphans([orphan])) : .failed(reason: "not committed yet")
            }
            // Below its end, a history that agrees at its end agrees.
            break
        }
        guard try sabotage == .trustsPositions || recoverLostChanges(index) else {
            return .inspected(.purged(reason: "nobody can tell whether it has all changes"))
        }
        return .inspected(.contained)
    }

    private func isReached(_ action: DatabaseAction, at index: Int) -> Bool {
        let agent = agents[index]
        switch action {
        case .awaitApplied(let lsn):
            if sabotage == .opensBeforeApplied { return true }
            guard let target = position(of: index, through: barrier(lsn, at: index)) else { return true }
            return agent.database.committed >= transactions[target].sequence
        case .settle:
            return agent.capture != nil && agent.database.waiters == 0 && agent.gate.isIdle
                && agent.database.binlog.last.map { agent.gate.logged.covers(gtid($0)) } ?? true
        case .start, .kill, .shutDown, .inspect, .exportOrphans, .follow, .unfollow, .holdCommits, .attachCapture,
            .openWrites,
            .closeWrites, .releaseCommits, .rebuild, .pause:
            return true
        }
    }

    /// The server gives way to a copy of what the log has committed, as far as this node knows.
    private func rebuild(_ index: Int) {
        let agent = agents[index]
        crashDatabase(index)
        guard let raft = simulation.nodes[index].raft else { return }
        let last = position(of: index, through: raft.committed)
        agent.database.provision(Array(history.prefix(last.map { transactions[$0].sequence } ?? 0)))
        agent.isTainted = false
        agent.wasReplaced()
    }

    /// What a new primary must have: everything before the term's first entry, and what it proposed itself if it was a primary of
    /// this term before.
    private func barrier(_ lsn: LSN, at index: Int) -> LSN {
        sabotage == .forgetsOwnProposals ? lsn : max(lsn, simulation.nodes[index].raft?.last ?? .zero)
    }

    /// What reaches the server. Returns whether it did what was asked.
    @discardableResult
    private func statement(_ action: DatabaseAction, at index: Int) throws -> Bool {
        let agent = agents[index]
        guard agent.database.isRunning else { return false }
        switch action {
        case .follow:
            try follow(index)
        case .unfollow(let lsn):
            agent.database.isFollowing = false
            guard let target = position(of: index, through: barrier(lsn, at: index)) else { return true }
            return sabotage == .opensBeforeApplied || agent.database.committed >= transactions[target].sequence
        case .holdCommits: if sabotage != .forgetsToHold { agent.database.setHoldsCommits(true) }
        case .attachCapture: return try attach(index)
        case .openWrites: try open(index)
        // It waits for running commits.
        case .closeWrites:
            guard agent.database.waiters == 0 else { return false }
            agent.database.setReadOnly(true)
        case .releaseCommits:
            guard agent.database.isReadOnly, agent.database.waiters == 0 else { return false }
            agent.database.setHoldsCommits(false)
            detach(index)
        case .start, .kill, .shutDown, .inspect, .exportOrphans, .awaitApplied, .settle, .rebuild, .pause: break
        }
        return true
    }

    private func follow(_ index: Int) throws {
        let agent = agents[index]
        guard simulation.nodes[index].raft != nil else { return }
        detach(index)
        if agent.database.waiters > 0, sabotage == nil {
            throw Violation("I5: commits wait in database \(index + 1) while it is made a replica")
        }
        agent.database.setHoldsCommits(false)
        agent.database.follow()
        try checkContained(index)
        later(.apply(process: agent.database.process), at: index, within: millisecond)
    }
}
