import ClusterCore
import Reconciler

/// What a model server that skips syncs has recorded on its disk.
struct ModelCheckpoint {
    let role: DurabilityMachine.Role
    /// How many transactions the engine has stored durably.
    let count: Int
}

/// `database.durability = "log"`: the production ``DurabilityMachine`` decides when a server skips syncs, and
/// ``EnginePositionResolver`` where a former primary stands after a power cut. Checks the rules D1 to D3.
extension DatabaseWorld {
    static var durabilityIntervals: DurabilityMachine.Intervals {
        var intervals = DurabilityMachine.Intervals()
        (intervals.quiet, intervals.checkpoint) = (.milliseconds(30), .milliseconds(80))
        return intervals
    }

    private var now: Instant { Instant(nanoseconds: simulation.time) }

    private func count(through lsn: LSN, at index: Int) -> Int {
        position(of: index, through: lsn).map { transactions[$0].sequence } ?? 0
    }

    private func isAtomic(_ id: Int) -> Bool { transactions[id].statement == .insert }

    // MARK: Barriers

    func admits(through lsn: LSN, at index: Int) -> Bool {
        defer { beginDurabilityStep(index) }
        return agents[index].durability.admit(through: lsn, now: now)
    }

    /// Whether the capture or the relay may pass these transactions on.
    func admits(_ ids: some Sequence<Int>, through lsn: LSN, at index: Int) -> Bool {
        let ignored: DatabaseSabotage = agents[index].database.isPrimary ? .logsDDLUnsynced : .appliesDDLUnsynced
        return sabotage == ignored || ids.allSatisfy(isAtomic) || admits(through: lsn, at: index)
    }

    func admits(_ action: DatabaseAction, at index: Int) -> Bool {
        guard action.needsFullDurability, sabotage != .changesRoleUnsynced else { return true }
        let raft = simulation.nodes[index].raft
        return admits(through: raft?.role == .leader ? raft?.committed ?? .zero : .zero, at: index)
    }

    // MARK: Steps

    func reconcileDurability(_ index: Int) throws {
        let (agent, node) = (agents[index], simulation.nodes[index])
        later(.reconcileDurability(life: node.life), at: index, within: 20 * millisecond)
        guard let raft = node.raft, agent.database.isRunning, agent.state != .starting else { return }
        var role: DurabilityMachine.Role?
        if agent.backend?.reconciler.machine.finishedOrderID != nil, agents.count(where: { hasDatabase($0.index) }) > 1
        {
            if case .primary = agent.state { role = .primary }
            if agent.state == .replica { role = .replica }
        }
        if role == .primary || agent.database.committed >= count(through: raft.committed, at: index) {
            agent.applied = raft.committed
        }
        // A report stays visible for ever, which is worse than any delay.
        let reports = agents.prefix(simulation.scenario.voters).filter { $0 !== agent }.compactMap(\.reportedCheckpoint)
        agent.durability.update(
            DurabilityMachine.Conditions(
                role: role, applied: agent.applied,
                replicaCheckpoints: sabotage == .needsNoReplica ? [LSN(.max)] : reports),
            now: now)
        agent.reportedCheckpoint = agent.durability.replicaCheckpoint
        beginDurabilityStep(index)
        let released = sabotage == .purgesUnsynced ? agent.applied : agent.durability.durableLSN(applied: agent.applied)
        if agent.database.skipsSyncs, count(through: released, at: index) > agent.database.durable {
            throw Violation("D2: the log may drop entry \(released), which database \(index + 1) has not synced")
        }
    }

    private func beginDurabilityStep(_ index: Int) {
        guard let step = agents[index].durability.beginStep() else { return }
        let event = SimulatedDatabaseEvent.durabilityStep(
            life: simulation.nodes[index].life, process: agents[index].database.process, step)
        later(event, at: index, within: 10 * millisecond)
    }

    func perform(_ step: DurabilityMachine.Step, at index: Int) throws {
        let agent = agents[index]
        var succeeded = agent.database.isRunning && (simulation.isHealing || chance.below(20) > 0)
        switch step {
        case .barrier: if succeeded { agent.database.syncEachCommit() }
        case .checkpoint(let due): if succeeded { succeeded = try checkpoint(due, at: index) }
        }
        simulation.trace?.note(simulation.time, index, "  \(step): \(succeeded ? "done" : "failed")")
        agent.durability.finishStep(succeeded: succeeded, now: now)
        if agent.database.isRunning { beginDurabilityStep(index) }
    }

    private func checkpoint(_ due: DurabilityMachine.Checkpoint, at index: Int) throws -> Bool {
        let agent = agents[index]
        let (count, isFirst) = (count(through: due.lsn, at: index), !agent.database.skipsSyncs)
        guard agent.database.committed >= count else { return false }
        // The first checkpoint waits for the statements in flight.
        if isFirst, agent.durability.isBarrierPending { return false }
        if isFirst, !agent.database.binlog[agent.database.committed...].allSatisfy(isAtomic) { return false }
        agent.database.skipSyncs(after: ModelCheckpoint(role: due.role, count: count))
        counts.checkpoints += 1
        if due.role == .primary, isFirst { try checkRecoverableReplica(of: index) }
        return true
    }

    /// Some database's recovery does not depend on InnoDB's coordinates, and needs no DDL statement repeated. (D3)
    private func checkRecoverableReplica(of index: Int) throws {
        let database = agents[index].database
        let statements = database.binlog.lastIndex { !isAtomic($0) }.map { $0 + 1 } ?? 0
        let exists = agents.contains {
            hasDatabase($0.index) && $0.database.checkpoint?.role != .primary && $0.database.durable >= statements
        }
        if !exists { throw Violation("D3: database \(index + 1) skips syncs, and no other is exactly recoverable") }
    }

    // MARK: Power cuts

    /// Cuts the power of one host, or of all.
    func cutPower(of index: Int) {
        for agent in chance.below(3) == 0 ? agents : [agents[index]] {
            if simulation.nodes[agent.index].replica != nil { simulation.crash(agent.index) }
            crashDatabase(agent.index)
        }
    }

    /// A server with a checkpoint starts without its binlog. Statements may have run ahead of its engine.
    func rollBackAfterPowerLoss(_ index: Int) throws {
        let agent = agents[index]
        guard let checkpoint = agent.database.checkpoint, !agent.database.isRecovering else { return }
        let statements = agent.database.binlog[checkpoint.count...].filter { !isAtomic($0) }
        if let id = statements.first(where: { id in simulation.nodes.indices.contains { isLogged(id, at: $0) } }) {
            throw Violation("D1: database \(index + 1) ran \(describe(id)) unsynced, and would run it again")
        }
        agent.database.discardBinlog(ranAhead: !statements.isEmpty && chance.below(2) == 0)
    }

    private func isLogged(_ id: Int, at index: Int) -> Bool {
        find(sequence: transactions[id].sequence, in: index)?.id == id
    }

    /// - Returns: The outcome of the inspection, unless the database has its exact position.
    func recoverFromPowerLoss(_ index: Int, _ raft: Raft) throws -> RoleActionResult? {
        let agent = agents[index]
        guard let checkpoint = agent.database.checkpoint, agent.database.isRecovering else { return nil }
        var position: Int? = agent.database.applied
        if checkpoint.role == .primary {
            guard raft.isSettled else { return .failed(reason: "the log is not complete yet") }
            position = try resolvePosition(after: checkpoint, raft, at: index)
        }
        guard let position else {
            agent.doubt = .unusable
            counts.uncertainRecoveries += 1
            return .inspected(.purged(reason: "its position is unknown"))
        }
        guard position == agent.database.committed else {
            throw Violation("I10: database \(index + 1) resumes at \(position), and holds \(agent.database.committed)")
        }
        if agent.database.ranAhead, !agent.isTrusted {
            agent.doubt = .unconfirmedWrites
            return .inspected(.purged(reason: "it ran a statement that the log lacks"))
        }
        agent.database.endRecovery()
        counts.exactRecoveries += 1
        return nil
    }

    /// Sequence numbers stand in for both LSNs and binlog offsets.
    private func resolvePosition(after checkpoint: ModelCheckpoint, _ raft: Raft, at index: Int) throws -> Int? {
        func coordinates(_ count: Int) -> SourceBinlogPosition {
            SourceBinlogPosition(file: "binlog.100001", offset: UInt64(count))
        }
        let agent = agents[index]
        // InnoDB may report the coordinates of an earlier binlog.
        let isStale = chance.below(4) == 0
        var resolver = EnginePositionResolver(
            recorded: isStale
                ? SourceBinlogPosition(file: "mysql-bin.000007", offset: 4) : coordinates(agent.database.committed),
            checkpoint: LSN(UInt64(checkpoint.count)), end: coordinates(checkpoint.count))
        var next = checkpoint.count + 1
        while let found = find(sequence: next, in: index), found.lsn <= raft.committed,
            transactions[found.id].server == index
        {
            resolver.add(coordinates(next), at: LSN(UInt64(next)))
            next += 1
        }
        if let position = resolver.position { return Int(position.rawValue) }
        guard isStale || agent.isTainted else { throw Violation("database \(index + 1) needs a copy for no reason") }
        return sabotage == .guessesPosition ? checkpoint.count : nil
    }
}
