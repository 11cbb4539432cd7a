import ClusterCore

/// What must hold of databases, and what befalls them.
extension DatabaseWorld {
    /// It becomes writable. (I3, I4, I8)
    func open(_ index: Int) throws {
        let agent = agents[index]
        agent.database.setReadOnly(false)
        guard agent.database.holdsCommits else {
            throw Violation("I3: database \(index + 1) is opened and holds no commits")
        }
        guard agent.database.binlog.count <= history.count || agent.capture != nil else { return }
        guard case .promoting(.opening, let term) = agent.state else { return }
        if let other = writable[term], other != index {
            throw Violation("I4: databases \(other + 1) and \(index + 1) are writable in term \(term)")
        }
        writable[term] = index
        guard let raft = simulation.nodes[index].raft, raft.role == .leader, raft.term == term else { return }
        guard raft.noOpCommitted else {
            throw Violation("I3: database \(index + 1) is opened before its no-op is committed")
        }
        guard let last = position(of: index, through: raft.last) else { return }
        let place = transactions[last].sequence - 1
        guard place < agent.database.binlog.count, agent.database.binlog[place] == last else {
            throw Violation("I8: database \(index + 1) is opened without \(describe(last)), which the log has")
        }
    }

    /// What follows has nothing that the log has not. (I6)
    func checkContained(_ index: Int) throws {
        let binlog = agents[index].database.binlog
        guard binlog.count <= history.count, binlog.elementsEqual(history.prefix(binlog.count)) else {
            throw Violation("I6: database \(index + 1) follows with transactions that the log has not")
        }
    }

    /// A leader that lost its majority, or its term, does not go on serving. (I4) One that was found by a restarted agent waits for
    /// the election; nothing commits in it meanwhile.
    func checkServing(_ index: Int) throws {
        let agent = agents[index]
        guard agent.database.isWritable, let raft = simulation.nodes[index].raft, raft.role != .leader,
            agent.state != .adopted
        else {
            agent.servesInVainSince = nil
            return
        }
        let since = agent.servesInVainSince ?? simulation.time
        agent.servesInVainSince = since
        guard simulation.time - since < 1_500 * millisecond else {
            throw Violation(
                "I4: database \(index + 1) has been writable for 1.5 s without leadership: \(agent.state)")
        }
    }

    // MARK: Faults

    func fault() throws {
        guard let agent = agents.randomElement(using: &chance), hasDatabase(agent.index) else { return }
        let index = agent.index
        let life = simulation.nodes[index].life
        if simulation.scenario.skipsSyncs, chance.below(3) == 0 { return cutPower(of: index) }
        switch chance.below(9) {
        case 0:
            guard agent.database.isRunning else { return }
            let process = agent.database.process
            crashDatabase(index)
            later(.serverLost(life: life, process: process), at: index, within: 100 * millisecond)
        case 1:
            guard agent.capture != nil, simulation.nodes[index].raft != nil else { return }
            agent.disconnect()
            agent.handle(.captureLost(reason: "the connection broke"))
        case 2, 3:
            guard let leader = simulation.leaders.randomElement(using: &chance), hasDatabase(leader) else { return }
            let target = chance.below(2) == 0 ? nil : simulation.nodes[index].number
            agents[leader].handle(.stepDown(target: target))
        case 4:
            // A client's session is killed while it waits: it commits without its ACK.
            guard agent.database.isWritable, agent.database.waiters > 0, chance.below(4) == 0 else { return }
            agent.isTainted = true
            agent.database.releaseWaiters()
        case 5:
            // An administrator wants a copy, whatever the database is doing.
            guard simulation.scenario.rebuilds, simulation.nodes[index].raft != nil, chance.below(4) == 0 else {
                return
            }
            agent.handle(.rebuild(reason: "somebody asked for it"))
        case 6:
            guard simulation.scenario.rebuilds, agent.database.isRunning else { return }
            administrate(index)
            later(.probe(life: life, process: agent.database.process), at: index, within: 600 * millisecond)
        case 7:
            guard simulation.scenario.restarts, let raft = simulation.nodes[index].raft, raft.role != .leader else {
                return
            }
            agent.handle(.restart(reason: "another release is installed"))
        default:
            guard simulation.scenario.rebuilds else { return }
            blackout = chance.below(8) == 0 || sabotage?.needsBlackout == true ? .due : nil
            try heal()
        }
    }

    /// An administrator types something.
    private func administrate(_ index: Int) {
        let agent = agents[index]
        if agent.database.isWritable {
            // The statement waits for running commits.
            if agent.database.waiters == 0 { agent.database.setReadOnly(true) }
        } else {
            agent.database.isFollowing = false
        }
    }

    func probe(_ index: Int) {
        let agent = agents[index]
        let isRight: Bool? =
            switch agent.state {
            case .primary: agent.database.isWritable && agent.database.holdsCommits
            case .replica: agent.database.isFollowing
            default: nil
            }
        if isRight == false {
            agent.handle(.deviated(reason: "somebody has changed it"))
        }
        // As long as it takes: the agent looks every second.
        guard isRight != true, agent.database.isRunning else { return }
        later(
            .probe(life: simulation.nodes[index].life, process: agent.database.process), at: index,
            within: 600 * millisecond)
    }

    // MARK: Recovery

    /// One primary in the leader's term, and everybody has the whole history.
    var isRecovered: Bool {
        let primaries = agents.filter { $0.database.isWritable }
        guard primaries.count == 1, let primary = primaries.first, case .primary(let term) = primary.state,
            simulation.nodes[primary.index].raft?.term == term, primary.database.waiters == 0
        else { return false }
        return agents.allSatisfy { agent in
            !hasDatabase(agent.index) || agent.database.binlog.elementsEqual(history)
        }
    }

    /// Every database has the changes that the log has, not only their GTIDs. (I13)
    func checkChanges() throws {
        for agent in agents where hasDatabase(agent.index) {
            if let id = agent.database.undone.first {
                throw Violation(
                    "I13: database \(agent.index + 1) has \(describe(id)) in its binlog, and its change is gone")
            }
        }
    }

    var summary: String {
        agents.filter { hasDatabase($0.index) }.map { agent in
            "\(agent.index + 1) \(agent.state) binlog \(agent.database.binlog.count) waiting \(agent.database.waiters)"
        }.joined(separator: "; ") + " of \(history.count)"
    }
}
