import ClusterCore
import DiskSimulation
import NIOCore
import ReplicatedLog

/// The agent's work around a node's ``ReplicatedLog``: sending its messages, running its writes and reporting their
/// results.
extension Simulation {
    func handle(_ event: RaftInput, at index: Int) throws {
        let node = nodes[index]
        trace?.event(time, index, event)
        guard let output = node.replica?.handle(event, now: node.clock.local(time)) else { return }
        try take(output, at: index)
    }

    func receive(_ message: RaftMessage, _ batches: [LogBatch], from peer: NodeNumber, at index: Int) throws {
        let node = nodes[index]
        if case .append(let append) = message, append.isForwarded, let last = batches.last {
            counts.passedOn += batches.count
            guard last.last <= ledger.committedEnd.lsn else {
                throw Violation("\(peer) passes on \(last.last), uncommitted")
            }
        }
        trace?.note(time, index, "from \(peer): \(message) \(batches.map(\.last))")
        guard
            let output = try node.replica?.receive(message, batches: batches, from: peer, now: node.clock.local(time))
        else { return }
        try take(output, at: index)
    }

    func durable(_ notice: WALSyncNotice, at index: Int) throws {
        let node = nodes[index]
        guard let output = node.replica?.durable(notice, now: node.clock.local(time)) else { return }
        try take(output, at: index)
    }

    func take(_ output: ReplicatedLog.Output, at index: Int) throws {
        counts.steps += 1
        let node = nodes[index]
        let life = node.life
        guard let replica = node.replica else { return }
        try readLog(index)
        if replica.failure != nil, !output.messages.isEmpty || output.committed != nil || !output.pump.isEmpty {
            throw Violation("node \(index) goes on after its disk has failed")
        }
        trace?.output(time, index, output)
        for outbound in output.messages {
            send(sabotaged(outbound.message), from: index, to: outbound.to)
            if crashesHere(index) { return }
        }
        for notice in output.notices { try note(notice, at: index) }
        if let committed = output.committed { try checkCommitted(committed, at: index) }
        try checkSabotagedCommit(at: index)
        for peer in output.pump { try pump(index, to: peer) }
        guard isUp(index, life) else { return }
        if let write = replica.nextMetadataWrite() {
            queue.add(.metadata(index, life: life, write), at: time + syncDuration())
        }
        if output.hasUnwritten {
            try reportAtOnce(index)
            startSync(index)
        }
        guard replica.failure != nil || replica.raft.last == replica.entries.last else {
            throw Violation("node \(index) believes its log ends at \(replica.raft.last), not \(replica.entries.last)")
        }
        try confirm(index)
        try withDatabases { try $0.raftAdvanced(index) }
    }

    /// Records the node's current log, and adds new batches to the ledger.
    private func readLog(_ index: Int) throws {
        let node = nodes[index]
        guard let replica = node.replica else { return }
        node.log.drop(unlike: replica.entries)
        node.durable = replica.entries.durable
        if scenario.sabotage == .sendsBeforePersisting { node.remember(replica.metadata) }
        while node.log.last < replica.entries.last {
            for batch in try replica.entries.read(from: node.log.last.next, bytesMax: .max) {
                try add(batch, at: index)
            }
        }
    }

    private func add(_ batch: LogBatch, at index: Int) throws {
        let node = nodes[index]
        let id: Int
        if let known = ledger.number(of: batch) {
            id = known
            // This sabotage must be detected through its consequences.
            if scenario.sabotage != .skipsConsistencyCheck {
                try ledger.stored(batch, id, after: node.log.end, by: index)
            }
        } else {
            id = try ledger.make(batch, after: node.log.end)
            let previous = node.log.batches.last?.id
            withDatabases { [proposed] in $0.logged(proposed, in: id, after: previous) }
        }
        node.log.append(
            SimulatedBatch(end: RaftLogPosition(lsn: batch.last, term: batch.term), first: batch.first, id: id))
    }

    // MARK: Proposals

    /// - Parameter transactions: as ``DatabaseWorld`` knows them; without them just so many entries.
    /// - Returns: the first of their LSNs; nil when the node takes none now.
    func propose(_ count: Int, transactions: [Int] = [], at index: Int) throws -> LSN? {
        guard let replica = nodes[index].replica else { return nil }
        let entries = (0..<count).map { offset in
            RaftLogEntry.transaction(
                GTID(domain: 0, server: UInt32(index), sequence: UInt64(ledger.batchesMade * 8 + offset + 1)),
                events: ByteBuffer())
        }
        proposed = transactions
        defer { proposed = [] }
        let first: LSN
        do { first = try replica.propose(entries) } catch { return nil }
        counts.steps += 1
        try readLog(index)
        try reportAtOnce(index)
        startSync(index)
        if !crashesHere(index) { try pumpAll(index) }
        return first
    }

    // MARK: The disk

    private func startSync(_ index: Int) {
        let node = nodes[index]
        guard !node.isSyncing else { return }
        node.isSyncing = true
        queue.add(.sync(index, life: node.life), at: time + syncDuration())
    }

    private func syncDuration() -> UInt64 {
        let isSlow = !isHealing && chance.below(1_000) < scenario.slowSyncsPerMille
        return scenario.syncMin + chance.below(isSlow ? 500 * millisecond : scenario.syncSpread)
    }

    func finish(_ write: RaftMetadataWrite, at index: Int) throws {
        guard let output = nodes[index].replica?.written(write, write.run()) else { return }
        try take(output, at: index)
    }

    func sync(_ index: Int) {
        let node = nodes[index]
        node.isSyncing = false
        guard let log = node.replica?.entries else { return }
        while let notice = log.writeInline(bytesMax: .max) { report(notice, at: index) }
    }

    /// The durability notice reaches the node's thread after a short delay.
    private func report(_ notice: WALSyncNotice, at index: Int) {
        let node = nodes[index]
        node.lastReport = max(node.lastReport, time + chance.below(millisecond / 5))
        queue.add(.durable(index, life: node.life, notice), at: node.lastReport)
    }

    private func reportAtOnce(_ index: Int) throws {
        guard scenario.sabotage == .acknowledgesBeforeSync, let log = nodes[index].replica?.entries else { return }
        report(WALSyncNotice(result: .success(log.last), generation: log.generation), at: index)
    }

    /// After a log failure the agent sends nothing, fences its database and exits.
    func diskFailed(_ index: Int, _ life: Int) {
        counts.failedDisks += 1
        trace?.note(time, index, "its disk has failed")
        queue.add(.crash(index, life: life), at: time + 1 + chance.below(300 * millisecond))
    }

    func crashesHere(_ index: Int) -> Bool {
        guard !isHealing, chance.below(100_000) < scenario.crashesPer100kEffects else { return false }
        crash(index)
        return true
    }

    // MARK: Appends

    func pumpAll(_ index: Int) throws {
        guard let raft = nodes[index].raft else { return }
        for peer in raft.peers { try pump(index, to: peer.peer) }
    }

    /// Sends what the peer should get, until its link is full.
    func pump(_ index: Int, to peer: NodeNumber) throws {
        let node = nodes[index]
        var room = scenario.window
        guard !node.waitingLinks.contains(peer) else { return }
        while let next = node.replica?.nextAppend(to: peer, bytesMax: scenario.batchesPerAppend * 100) {
            if room == 0 { return wait(index, peer, .link(index, life: node.life, to: peer)) }
            room -= 1
            switch next {
            case .read(let request): return wait(index, peer, .read(index, life: node.life, to: peer, request))
            case .send(let request, let batches):
                if request.mayCarryEntries, chance.below(100) < scenario.slowReadsPercent {
                    return wait(index, peer, .read(index, life: node.life, to: peer, request))
                }
                guard node.replica?.sent(request, batches, to: peer) == true else { return }
                send(.append(request.head), batches: batches, from: index, to: peer)
            }
            if crashesHere(index) { return }
        }
    }

    private func wait(_ index: Int, _ peer: NodeNumber, _ event: Event) {
        nodes[index].waitingLinks.insert(peer)
        queue.add(event, at: time + millisecond + chance.below(10 * millisecond))
    }

    /// The disk has read the batches that a request asked for, perhaps too late.
    func finishRead(_ index: Int, _ life: Int, _ peer: NodeNumber, _ request: AppendEntriesPlan) throws {
        guard isUp(index, life), let replica = nodes[index].replica else { return }
        nodes[index].waitingLinks.remove(peer)
        if replica.isWanted(request, by: peer) {
            let batches = try read(index) {
                try replica.entries.read(from: request.prev.lsn.next, bytesMax: scenario.batchesPerAppend * 100)
            }
            guard let batches = batches.map(request.carried) else { return }
            if replica.sent(request, batches, to: peer) {
                send(.append(request.head), batches: batches, from: index, to: peer)
            }
        }
        try pump(index, to: peer)
    }

    /// What a node reads from its disk; nil when that has lost its power, and the node with it.
    func read<T>(_ index: Int, _ body: () throws -> T) throws -> T? {
        do { return try body() } catch {
            guard nodes[index].disk.isDead else { throw error }
            crash(index)
            return nil
        }
    }
}
