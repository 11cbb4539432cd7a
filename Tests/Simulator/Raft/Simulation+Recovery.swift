import ClusterCore

/// Checks that the cluster recovers once the faults stop.
extension Simulation {
    /// Heals everything; then one leader has to be found, new entries be committed, and every member hold them.
    func recover(isolation: isolated (any Actor)? = #isolation) async throws {
        isHealing = true
        network.heal()
        network.conditions = SimulatedNetwork.Conditions()
        for node in nodes {
            if node.replica == nil { try start(node.index) }
            node.isPaused = false
            // With simulated databases, their state machines decide which nodes may lead.
            if databases == nil { try handle(.mayLead(true), at: node.index) }
        }
        let goal = ledger.committedEnd.lsn + 20
        let deadline = time + 30_000 * millisecond
        while time < deadline {
            let pause = time + 50 * millisecond
            try await advance(until: { time >= pause })
            if isRecovered(goal) { return try withDatabases { try $0.checkChanges() } ?? () }
            provisionAgain()
            try withDatabases { try $0.heal() }
        }
        let summary = nodes.map(describe).joined(separator: "; ") + "; " + (withDatabases { $0.summary } ?? "")
        throw Violation("liveness: no recovery within 30 s: \(summary)")
    }

    /// A node may have crashed before its provisioning completed.
    private func provisionAgain() {
        for peer in leaders.flatMap({ nodes[$0].raft?.peers ?? [] }) where peer.state == .needsProvision {
            guard let other = node(peer.peer) else { continue }
            queue.add(.provision(other.index, life: other.life), at: time + millisecond)
        }
    }

    private func isRecovered(_ goal: LSN) -> Bool {
        guard let leader = leaders.compactMap({ nodes[$0].raft }).max(by: { $0.term < $1.term }), leader.noOpCommitted,
            leader.committed >= goal, !leader.isCaretaker
        else { return false }
        // New writes were committed. Without further ones, the databases must converge.
        withDatabases { $0.hasClients = false }
        guard withDatabases({ $0.isRecovered }) ?? true else { return false }
        guard nodes.allSatisfy({ $0.joiningWith == nil }) else { return false }
        return leader.membership.members.allSatisfy { member in
            guard let raft = node(member.number)?.raft else { return false }
            return raft.committed >= goal && raft.leader == leader.node
        }
    }

    private func describe(_ node: SimulatedNode) -> String {
        guard let raft = node.raft else { return "\(node.number) down" }
        let peers = raft.peers.map { "\($0.peer):\($0.state) \($0.match)/\($0.next)" }.joined(separator: " ")
        return "\(node.number) \(raft.role) term \(raft.term) log \(raft.log.base.lsn)...\(raft.log.end) "
            + "committed \(raft.committed) leader \(raft.leader?.description ?? "-") "
            + "voters \(raft.membership.voters.map(\.number)) [\(peers)]"
    }
}
