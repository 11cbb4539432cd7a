import ClusterCore
import ReplicatedLog

/// The way of a write: clients, the capture, the log, the ACK; and the way of what others wrote: the relay.
extension DatabaseWorld {
    // MARK: Clients

    func write(_ index: Int) throws {
        later(.clients, at: index, within: 8 * millisecond)
        guard hasClients, agents[index].database.isWritable, agents[index].database.waiters < 20 else { return }
        for _ in 0...chance.below(3) {
            let id = make(server: index, sequence: agents[index].database.binlog.count + 1)
            agents[index].database.write(id)
            counts.writes += 1
            guard agents[index].database.waiters > 0 || sabotage == .forgetsToHold else {
                throw Violation("I1: database \(index + 1) commits \(describe(id)) without waiting")
            }
        }
        read(index)
    }

    // MARK: Capture

    /// Connects at the quorum-committed GTID; the server may take that as an ACK of everything before it. (I7)
    func attach(_ index: Int) throws -> Bool {
        let agent = agents[index]
        guard let raft = simulation.nodes[index].raft, simulation.nodes[index].replica?.failure == nil else {
            return false
        }
        agent.disconnect()
        let committed = position(of: index, through: raft.committed)
        var start = committed.map { transactions[$0].sequence } ?? 0
        if sabotage == .attachesAtEnd { start = agent.database.binlog.count }
        // The server refuses a GTID that its binlog has not.
        guard start >= agent.database.binlogStart else { return false }
        if start > 0, sabotage != .attachesAtEnd {
            guard start <= agent.database.binlog.count, agent.database.binlog[start - 1] == committed else {
                return false
            }
        }
        let known = agent.database.binlog.prefix(start)
        let own = known.dropFirst(agent.database.binlogStart).last { transactions[$0].server == index }
        let owed = agent.owesAcknowledgement ? own : nil
        agent.owesAcknowledgement = false
        if sabotage == .forgetsOldAcknowledgements { agent.detach() }
        agent.gate.attach(
            at: gtids(known.last),
            logged: gtids(sabotage == .forgetsWhatIsLogged ? known.last : position(of: index, through: raft.last)),
            end: raft.last, in: raft.term,
            acknowledging: sabotage == .forgetsOldAcknowledgements ? nil : owed.map { place(of: $0, at: index) })
        agent.connections += 1
        agent.capture = DatabaseAgent.Capture(connection: agent.connections, next: start)
        // It does so after its binlog was rotated, and otherwise waits on.
        if chance.below(2) == 0 { try release(index, through: start) }
        let waits = agent.database.waiters > 0 && agent.database.committed < start
        if !acknowledgeCommitted(index), waits, raft.mayConfirm(simulation.nodes[index].clock.local(simulation.time)) {
            throw Violation("I7: database \(index + 1) keeps waiting for a transaction that is committed")
        }
        read(index)
        return true
    }

    private func gtids(_ id: Int?) -> GTIDPosition { GTIDPosition(id.map { [gtid($0)] } ?? []) }
    private func place(of id: Int, at index: Int) -> SourceBinlogPosition {
        SourceBinlogPosition(
            file: "binlog", offset: UInt64(transactions[id].sequence - agents[index].database.binlogStart))
    }

    /// The database is no primary any more.
    func detach(_ index: Int) { agents[index].detach(forgets: sabotage != .remembersOldServers) }

    private func read(_ index: Int) {
        guard let capture = agents[index].capture, !capture.isReading else { return }
        agents[index].capture?.isReading = true
        later(
            .capture(life: simulation.nodes[index].life, connection: capture.connection), at: index, within: millisecond
        )
    }

    func capture(_ index: Int, _ connection: Int) throws {
        let agent = agents[index]
        guard agent.capture?.connection == connection, agent.database.isRunning else { return }
        agent.capture?.isReading = false
        let arrived = agent.database.binlog.dropFirst(agent.capture?.next ?? 0).prefix(8)
        guard admits(arrived, through: (simulation.nodes[index].raft?.last ?? .zero) + arrived.count, at: index) else {
            return read(index)
        }
        for id in arrived {
            let transaction = SemiSyncCommitGate.Transaction(
                gtid: gtid(id), part: .whole, position: place(of: id, at: index),
                ackWanted: transactions[id].sequence > agent.database.committed, bytes: 100)
            var intake = agent.gate.captured(transaction)
            if intake == .proposeFirst {
                guard try propose(at: index) else { return }
                intake = agent.gate.captured(transaction)
            }
            if intake == .gather { agent.capture?.gathered.append(id) }
            agent.capture?.next += 1
        }
        guard try propose(at: index) else { return }
        acknowledgeCommitted(index)
        if let capture = agent.capture, capture.next < agent.database.binlog.count { read(index) }
    }

    /// - Returns: whether the capture goes on.
    private func propose(at index: Int) throws -> Bool {
        let agent = agents[index]
        guard let group = agent.capture?.gathered, !group.isEmpty else { return agent.capture != nil }
        agent.capture?.gathered = []
        guard agent.gate.mayPropose(leading: simulation.nodes[index].raft?.leadingTerm),
            let first = try simulation.propose(group.count, transactions: group, at: index)
        else {
            agent.disconnect()
            agent.handle(.captureLost(reason: "a transaction can't be proposed"))
            return false
        }
        // It may have crashed at that.
        guard agent.capture != nil else { return false }
        agent.gate.proposed(at: first)
        return true
    }

    /// Acknowledges what the log has committed, unless that has failed.
    ///
    /// - Returns: whether it sent an ACK.
    @discardableResult
    func acknowledgeCommitted(_ index: Int) -> Bool {
        let (agent, node) = (agents[index], simulation.nodes[index])
        guard let raft = node.raft, let capture = agent.capture, node.replica?.failure == nil else { return false }
        let last = agent.gate.committed(
            through: sabotage == .acknowledgesBeforeQuorum ? raft.last : raft.committed,
            confirming: raft.mayConfirm(node.clock.local(simulation.time)) ? raft.leadingTerm : nil)
        guard let last else { return false }
        later(
            .acknowledge(
                process: agent.database.process, connection: capture.connection, through: Int(last.offset)),
            at: index, within: millisecond)
        return true
    }

    func acknowledge(_ index: Int, process: Int, connection: Int, through offset: Int) throws {
        let agent = agents[index]
        guard agent.database.isRunning, agent.database.process == process, agent.connections == connection else {
            return
        }
        try release(index, through: agent.database.binlogStart + offset)
    }

    /// Waiters commit, and their clients hear it. (I1)
    private func release(_ index: Int, through sequence: Int) throws {
        let agent = agents[index]
        let before = agent.database.committed
        agent.database.acknowledge(through: sequence, flushed: chance.below(3) == 0)
        let released = agent.database.binlog[before..<agent.database.committed]
        if let last = released.lastIndex(where: {
            transactions[$0].statement.flushes || transactions[$0].statement == .renameAccount
        }) {
            agent.database.flush(through: last + 1)
        }
        if blackout == nil { agent.prove() }
        for id in released {
            counts.acknowledged += 1
            confirmed.insert(id)
            guard isCommitted(id) else {
                throw Violation("I1: database \(index + 1) commits \(describe(id)), which no majority has")
            }
        }
    }

    // MARK: Relay

    /// The replica threads take some of what is committed. (I2, I10)
    func apply(_ index: Int, process: Int) throws {
        let agent = agents[index]
        guard agent.database.process == process, agent.database.isRunning, agent.database.isFollowing,
            let raft = simulation.nodes[index].raft, simulation.nodes[index].replica?.failure == nil
        else { return }
        let limit = sabotage == .servesUncommitted ? raft.last : raft.committed
        for _ in 0...chance.below(12) {
            guard let found = find(sequence: agent.database.binlog.count + 1, in: index), found.lsn <= limit else {
                return cutPowerIfDue()
            }
            guard isCommitted(found.id) else {
                throw Violation("I2: database \(index + 1) applies \(describe(found.id)), which is not committed")
            }
            guard admits([found.id], through: found.lsn, at: index) else { break }
            let flushes = transactions[found.id].statement.flushes
            agent.database.apply(found.id, flushed: flushes || blackout == nil && chance.below(4) == 0)
            if blackout == nil { agent.prove() }
        }
        cutPowerIfDue()
        later(.apply(process: process), at: index, within: 3 * millisecond)
    }
}
