import ClusterCore

/// A server that was killed gets the changes that its binlog names and that it has lost, as the agent's driver has it. (I13)
extension DatabaseWorld {
    /// - Returns: whether the database is whole; otherwise only a copy helps.
    func recoverLostChanges(_ index: Int) throws -> Bool {
        let agent = agents[index]
        guard agent.mayLackChanges else { return true }
        agent.database.isFollowing = false
        let wanted = content(agent.database.binlog)
        var content = content(agent.database.binlog.filter { !agent.database.undone.contains($0) })
        var changes = CrashRepairPlanner()
        var inDoubt: [GTID: Int] = [:]
        let sequences = content.sequences
        for id in agent.database.binlog.dropFirst(agent.proven) {
            guard let change = transactions[id].statement.change(sequences: sequences) else { continue }
            changes.add(change, of: gtid(id))
            inDoubt[gtid(id)] = id
        }
        if !changes.isEmpty {
            var found = content.look(for: changes)
            found.completed = GTIDPosition(agent.database.binlog.prefix(agent.database.applied).suffix(1).map(gtid))
            let plan = changes.plan(found)
            guard plan.uncertain.isEmpty else {
                let isAuthor = plan.uncertain.allSatisfy { $0.server == index + 1 }
                agent.doubt = isAuthor || sabotage == .trustsAnyDatabase ? .unconfirmedWrites : .missingWrites
                return false
            }
            let repairs = plan.repairs
            for repair in repairs {
                switch repair {
                case .apply(let gtid), .prepare(let gtid), .moveSequences(let gtid, _):
                    guard let id = inDoubt[gtid] else { throw Violation("I13: \(gtid) is repeated without need") }
                    content.run(transactions[id].statement, of: id)
                case .end(let branch, let commits):
                    for number in 0..<2 where ModelStatement.branch(number) == branch {
                        content.run(.endBranch(number, commits: commits), of: -1)
                    }
                }
            }
            counts.repeatedChanges += repairs.count
        }
        guard content == wanted else {
            throw Violation("I13: database \(index + 1) holds \(content) after its repair, not \(wanted)")
        }
        agent.database.regained()
        agent.mayLackChanges = false
        return true
    }

    private func content(_ binlog: [Int]) -> ModelContent {
        var content = ModelContent()
        for id in binlog { content.run(transactions[id].statement, of: id) }
        return content
    }

    /// What a client of this database does next. It does not wait for another client's locks, but does something else.
    func statement(at index: Int) -> ModelStatement {
        guard chance.below(simulation.scenario.skipsSyncs ? 100 : 8) == 0 else { return .insert }
        let statement = content.statement(&chance)
        let database = agents[index].database
        let waits = database.binlog[database.committed...].contains {
            statement.waits(for: transactions[$0].statement)
        }
        return waits ? .insert : statement
    }

    /// What becomes of a transaction that the engine had not committed when its server was killed.
    func fate(of id: Int) -> ModelDatabase.Fate {
        let statement = transactions[id].statement
        if statement == .insert { return .removed }
        return statement.mayBeLost && chance.below(2) == 0 ? .undone : .kept
    }
}
