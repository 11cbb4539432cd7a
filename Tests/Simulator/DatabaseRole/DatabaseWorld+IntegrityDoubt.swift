import ClusterCore

/// All databases are in doubt at once, and the cluster must find one to continue with. (I14)
extension DatabaseWorld {
    /// A power cut of all hosts, right after a statement that nobody can look for.
    enum Blackout: Equatable {
        /// The next statement is a RENAME USER.
        case due
        /// The power fails as soon as every database has logged this transaction. Nothing is synced or proven until then.
        case after(Int)
    }

    private var databaseAgents: [DatabaseAgent] { agents.filter { hasDatabase($0.index) } }

    func cutPowerIfDue() {
        guard case .after(let id) = blackout, databaseAgents.allSatisfy({ $0.database.binlog.contains(id) }) else {
            return
        }
        blackout = nil
        for agent in databaseAgents where agent.database.isRunning {
            let lost = SimulatedDatabaseEvent.serverLost(
                life: simulation.nodes[agent.index].life, process: agent.database.process)
            agent.database.crash { _ in 0 }
            agent.disconnect()
            later(lost, at: agent.index, within: 100 * millisecond)
        }
    }

    /// A database in doubt gets a copy while another one is good. Otherwise ``DatabaseTrustDecision`` decides.
    func heal() throws {
        if simulation.isHealing { blackout = nil }
        let candidates = databaseAgents.map { agent in
            DatabaseTrustDecision.Candidate(
                number: NodeNumber(UInt16(agent.index + 1)), doubt: doubt(of: agent),
                applied: LSN(UInt64(agent.database.binlog.count)),
                isOnline: simulation.nodes[agent.index].raft != nil)
        }
        let resolution = sabotage == .waitsForACopyForever ? .awaitCopy : DatabaseTrustDecision(candidates)
        let hasDonor = databaseAgents.contains { [.replica, .primary].contains($0.state.serving) }
        for (agent, candidate) in zip(databaseAgents, candidates) where candidate.isOnline && candidate.doubt != nil {
            switch resolution {
            case .awaitCopy where hasDonor, .restoreBackup where simulation.isHealing:
                agent.handle(.rebuild(reason: "it needs a copy"))
            case .trust(candidate.number):
                counts.trustedDatabases += 1
                if candidates.count > 1 { try checkTrustworthy(agent) }
                trust(agent)
            // An administrator follows the advice.
            case .ask(candidate.number) where simulation.isHealing: trust(agent)
            case .awaitCopy, .trust, .ask, .restoreBackup: break
            }
        }
    }

    private func doubt(of agent: DatabaseAgent) -> DataIntegrityRisk? {
        switch agent.state {
        case .diverged, .needsProvision: agent.doubt
        default: nil
        }
    }

    private func trust(_ agent: DatabaseAgent) {
        agent.isTrusted = true
        agent.handle(.trusted)
    }

    /// No confirmed write may depend on a guess.
    private func checkTrustworthy(_ agent: DatabaseAgent) throws {
        let lost = agent.database.undone.filter {
            transactions[$0].statement == .renameAccount && confirmed.contains($0)
        }
        guard let id = lost.min() else { return }
        throw Violation("I14: database \(agent.index + 1) is trusted, and lacks \(describe(id)), which was confirmed")
    }

    /// What a trusted database holds is the cluster's content from now on.
    func acceptAsComplete(_ index: Int) {
        let agent = agents[index]
        if !agent.database.binlog.allSatisfy(isCommitted) {
            agent.database.forgetOrphans(keeping: agent.database.binlog.prefix(while: isCommitted).count)
        }
        agent.database.regained()
        (agent.isTrusted, agent.mayLackChanges) = (false, false)
    }
}
