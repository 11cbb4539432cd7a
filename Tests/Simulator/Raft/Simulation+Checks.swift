import ClusterCore
import ReplicatedLog

/// What must hold after every step.
extension Simulation {
    func note(_ notice: RaftOperatorNotice, at index: Int) throws {
        let node = nodes[index]
        switch notice {
        case .roleChanged(_, .leader, let term, let reason):
            counts.elections += 1
            node.wasHandedTheLead = reason == .transferred
            if reason == .transferred { counts.transfers += 1 }
            if reason == .caretaker { counts.caretakers += 1 }
            try ledger.elected(index, in: term)
            try checkLeaderCompleteness(index, term)
        case .roleChanged(_, _, _, .quorumLost): counts.quorumLosses += 1
        case .membershipCommitted: counts.membershipChanges += 1
        case .membershipRolledBack: counts.rollbacks += 1
        case .needsProvision(let peer, _, _):
            guard let other = self.node(peer) else { return }
            queue.add(.provision(other.index, life: other.life), at: time + chance.below(200 * millisecond))
        case .malformed(let peer, let what):
            if scenario.sabotage == nil { throw Violation("node \(index) calls node \(peer) malformed: \(what)") }
        case .diverged(let lsn, let leader):
            throw Violation("node \(node.number) diverged from leader \(leader) at \(lsn)")
        case .roleChanged, .leaderChanged, .electionStarted, .electionNotStarted, .electionStalled, .termEstablished,
            .membershipChanged, .transferStarted, .transferAborted, .provisioned, .confirmedEntriesMissing:
            break
        }
    }

    /// A leader has every entry that was committed in an earlier term (Raft, figure 3). It may win its election late, when a later
    /// term has begun.
    private func checkLeaderCompleteness(_ index: Int, _ term: Term) throws {
        guard term > ledger.committedEnd.term else { return }
        guard nodes[index].log.holds(ledger.committedEnd), nodes[index].log.last >= ledger.committedEnd.lsn else {
            throw Violation(
                "leader completeness: node \(index) leads term \(term) without \(ledger.committedEnd)")
        }
    }

    /// Everything up to `lsn` is final here: the same as everywhere, and on the disks of a majority.
    func checkCommitted(_ lsn: LSN, at index: Int) throws {
        let node = nodes[index]
        guard lsn > node.checked else { return }
        for batch in node.log.batches[node.log.index(after: node.checked)...] {
            guard batch.end.lsn <= lsn else { break }
            if try ledger.committed(batch, by: index) {
                counts.commits += 1
                try withDatabases { try $0.committed(batch.id) }
                try checkDurability(batch.end, at: index)
            }
            node.checked = batch.end.lsn
        }
        guard node.checked == lsn else { throw Violation("node \(index) commits \(lsn), in the middle of a batch") }
    }

    private func checkDurability(_ position: RaftLogPosition, at index: Int) throws {
        guard let raft = nodes[index].raft, raft.role == .leader else { return }
        let voters = raft.membership.voters
        let holders = voters.filter { member in
            // A lost log counts for the entries that it acknowledged; its vote was lost with it.
            guard let node = node(member.number) else { return true }
            return node.durable >= position.lsn && node.log.holds(position)
        }
        guard holders.count > voters.count / 2 else {
            throw Violation(
                "durability: \(position) is committed with \(holders.count) copies at \(voters.count) voters")
        }
    }

    /// Checks that no read under a leader's lease misses a write that another leader acknowledged. Clock jumps and
    /// planned transfers are outside this guarantee.
    func confirm(_ index: Int) throws {
        let node = nodes[index]
        guard let raft = node.raft, raft.role == .leader, raft.noOpCommitted, raft.committed > confirmed else { return }
        guard raft.mayConfirm(node.clock.local(time)) || scenario.sabotage == .ignoresOldLease else {
            counts.waits += 1
            return
        }
        confirmed = raft.committed
        guard !scenario.clockJumps, !node.wasHandedTheLead else { return }
        for other in nodes where other.index != index {
            guard let until = other.raft?.leaderKnownUntil, other.clock.local(time) < until,
                let leader = other.raft?.leader, let old = self.node(leader)?.raft, old.role == .leader,
                old.noOpCommitted, old.committed < confirmed
            else { continue }
            throw Violation(
                "leases: node \(index) confirms \(confirmed) while node \(other.index) lets clients read up to "
                    + "\(old.committed) at its leader \(leader)")
        }
    }

    /// A node that counts copies of any term.
    func checkSabotagedCommit(at index: Int) throws {
        guard scenario.sabotage == .commitsOldTermsByCount, let raft = nodes[index].raft, raft.role == .leader else {
            return
        }
        var matches = raft.peers.filter(\.votes).map(\.match)
        if raft.ownRole?.votes == true { matches.append(raft.durable) }
        matches.sort(by: >)
        guard !matches.isEmpty else { return }
        try checkCommitted(matches[matches.count / 2], at: index)
    }

    func sabotaged(_ message: RaftMessage) -> RaftMessage {
        guard scenario.sabotage == .votesForAnyLog, case .voteReply(var reply) = message,
            reply.refusal == .logIsBehind
        else { return message }
        reply.refusal = nil
        return .voteReply(reply)
    }
}
