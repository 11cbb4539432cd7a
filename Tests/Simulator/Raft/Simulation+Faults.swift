import ClusterCore
import DiskSimulation
import ReplicatedLog

/// Injected faults and operator actions.
extension Simulation {
    func fault() throws {
        if isHealing { return }
        try withDatabases { try $0.fault() }
        queue.add(.fault, at: time + 1 + chance.below(2 * scenario.faultInterval))
        if scenario.hasRivals {
            for _ in 0..<2 { try handle(.campaign, at: Int(chance.below(UInt64(nodes.count)))) }
        }
        switch chance.below(10) {
        case 0, 1: if let node = nodes.randomElement(using: &chance), node.replica != nil { crash(node.index) }
        case 2: crashMajority()
        case 3, 4: if scenario.partitions { partition() }
        case 5:
            network.heal()
            try resetLines()
        case 6: pause()
        case 7:
            if scenario.clockJumps {
                nodes.randomElement(using: &chance)?.clock.jump(by: chance.below(1_000) * millisecond)
            }
        case 8: try command()
        default: if scenario.changesMembership { try changeMembership() } else { try command() }
        }
        if scenario.movesVotes { for _ in 0..<3 { try moveVotes() } }
        if scenario.trims { try trim() }
        breakDisk()
        if chance.below(2) == 0 { try loseDisk() }
    }

    /// Healed links use new connections.
    private func resetLines() throws {
        for node in nodes.indices where nodes[node].replica != nil {
            for peer in nodes where peer.index != node { try handle(.connectionReset(to: peer.number), at: node) }
        }
    }

    func crash(_ index: Int) {
        counts.crashes += 1
        trace?.note(time, index, "crashes")
        let node = nodes[index]
        node.end(losesPower: chance.below(2) == 0, seed: chance.next())
        do { try sabotageDisk(node) } catch { preconditionFailure("the sabotage itself has failed: \(error)") }
        withDatabases { $0.agentCrashed(index) }
        tellEnd(of: node)
        let longest = [5, 200, 200, 3_000][scenario.hasRivals ? 0 : Int(chance.below(4))] * millisecond
        queue.add(.restart(index, life: node.life), at: time + chance.below(longest))
    }

    private func sabotageDisk(_ node: SimulatedNode) throws {
        guard try node.hasLog else { return }
        switch scenario.sabotage {
        case .forgetsVote: try node.tamper { $0.hardState.votedFor = nil }
        case .sendsBeforePersisting: try node.forgetLastMetadata()
        case .forgetsInstalling: try node.tamper { $0.installing = nil }
        case .restartsWithoutLog:
            guard chance.below(4) == 0, node.log.base == .zero else { return }
            for path in node.disk.paths where !path.hasSuffix("metadata") { node.disk.erase(path) }
        default: break
        }
    }

    /// The kernel closes the connections of a process that has ended.
    private func tellEnd(of node: SimulatedNode) {
        for other in nodes where other.index != node.index && other.replica != nil {
            guard !network.isBlocked(from: node.index, to: other.index) else { continue }
            queue.add(
                .processEnded(other.index, life: other.life, node.number), at: time + 1 + chance.below(5 * millisecond))
        }
    }

    /// An agent's disk is replaced by an empty one, or its metadata is lost. It comes back as a new member. One at a time: what two of three
    /// have lost is lost.
    private func loseDisk() throws {
        guard scenario.losesDisks, !isHealing,
            let leader = leaders.compactMap({ nodes[$0].raft }).max(by: { $0.term < $1.term }), leader.noOpCommitted,
            leader.membershipLSN <= leader.committed, leader.membership.members.allSatisfy({ $0.promoteTo == nil }),
            nodes.allSatisfy({ $0.joiningWith == nil }), let node = nodes.randomElement(using: &chance),
            leader.membership[node.number]?.role.votes == true, leader.membership.voters.count >= 3
        else { return }
        counts.lostDisks += 1
        trace?.note(time, node.index, "loses its disk")
        if node.replica != nil { crash(node.index) }
        if chance.below(2) == 0 {
            node.disk = SimulatedDisk()
        } else {
            node.disk.erase(SimulatedNode.directory + "/" + RaftMetadataFile.name)
        }
        places[node.number] = nil
        node.joiningWith = LogIncarnationID(chance.next())
    }

    /// A node without a log sends a join request, as the agent does.
    func join(_ index: Int) throws {
        let node = nodes[index]
        guard let log = node.joiningWith else { return }
        queue.add(.join(index, life: node.life), at: time + 20 * millisecond + chance.below(100 * millisecond))
        guard let place = leaders.randomElement(using: &chance), !network.isBlocked(from: index, to: place),
            !network.isBlocked(from: place, to: index), !nodes[place].isPaused, let leader = nodes[place].replica
        else { return }
        let role: Role = index >= scenario.voters && index < scenario.voters + scenario.witnesses ? .witness : .voter
        let joining = Member(
            id: "n\(index + 1)", number: NodeNumber(1), role: role, address: "n\(index + 1)", log: log)
        switch leader.admission(of: joining, now: nodes[place].clock.local(time)) {
        case .known(let number):
            let identity = MemberIdentity(
                clusterName: "sim", clusterID: "sim", nodeID: joining.id, number: number, clusterSecret: [])
            guard let record = leader.committedMembership else { return }
            // Segments without metadata were set aside.
            node.disk = SimulatedDisk()
            try OpenedRaftLog.join(
                in: SimulatedNode.directory, log: log, identity: identity, membership: record, disk: node.disk)
            node.begin(as: number)
            places[number] = index
            trace?.note(time, index, "is member \(number) now")
            try start(index)
        case .change(let membership, _): try change(to: membership, at: place)
        case .changePending, .awaitSilence: break
        case .idIsTaken, .addressIsTaken, .clusterIsFull: throw Violation("node \(index) is not let in again")
        }
    }

    /// Writes that fail, or never reach the disk.
    private func breakDisk() {
        guard chance.below(1_000) < scenario.diskErrorsPerMille, let node = nodes.randomElement(using: &chance),
            node.replica != nil
        else { return }
        let fault: SimulatedDisk.Fault =
            scenario.sabotage == .ignoresFailedWrites ? .lie : chance.below(2) == 0 ? .powerLoss : .error(5)
        node.disk.inject(fault, at: node.disk.operations + Int(chance.below(8)))
    }

    private func crashMajority() {
        for node in nodes where node.replica != nil && chance.below(2) == 0 { crash(node.index) }
    }

    private func partition() {
        network.heal()
        let side = nodes.map { _ in chance.below(2) }
        let oneWay = scenario.asymmetricPartitions && chance.below(2) == 0
        // A firewall that refuses connections makes a leader look dead.
        let refuses = !oneWay && chance.below(3) == 0
        for from in nodes.indices {
            for to in nodes.indices where side[from] != side[to] && (!oneWay || side[from] == 0) {
                network.block(from: from, to: to)
                guard refuses, nodes[to].replica != nil else { continue }
                queue.add(
                    .processEnded(to, life: nodes[to].life, nodes[from].number),
                    at: time + 1 + chance.below(5 * millisecond))
            }
        }
    }

    private func pause() {
        guard let node = nodes.randomElement(using: &chance), node.replica != nil else { return }
        node.isPaused = true
        queue.add(.resume(node.index, life: node.life), at: time + chance.below(600 * millisecond))
    }

    var leaders: [Int] { nodes.indices.filter { nodes[$0].raft?.role == .leader } }

    private func command() throws {
        guard scenario.transfers, let index = nodes.indices.randomElement(using: &chance) else { return }
        switch chance.below(5) {
        case 0: try handle(.campaign, at: index)
        case 1:
            if let leader = leaders.randomElement(using: &chance) { try handle(.stepDown(reason: "test"), at: leader) }
        case 2: try handle(.mayLead(chance.below(2) == 0), at: index)
        case 3:
            guard let leader = leaders.randomElement(using: &chance) else { return }
            try handle(.transferLeadership(to: nodes[index].number), at: leader)
        default:
            guard let leader = leaders.randomElement(using: &chance) else { return }
            try handle(.transferLeadership(to: nil), at: leader)
        }
    }

    // MARK: Work

    func propose() throws {
        queue.add(.propose, at: time + 1 + chance.below(2 * scenario.proposalInterval))
        guard let index = leaders.randomElement(using: &chance), let raft = nodes[index].raft,
            raft.last - raft.committed < scenario.uncommittedMax
        else { return }
        _ = try propose(1 + Int(chance.below(5)), at: index)
    }

    private func changeMembership() throws {
        guard let index = leaders.randomElement(using: &chance), let old = nodes[index].raft?.membership,
            let node = nodes.randomElement(using: &chance)
        else { return }
        var member = old[node.number] ?? Member(id: "n\(node.number)", number: node.number, role: .learner, address: "")
        let new: Membership
        switch chance.below(4) {
        case 0: new = old.removing(node.number)
        case 1:
            member.role = .learner
            new = old.setting(member)
        case 2:
            member.role = .witness
            new = old.setting(member)
        default:
            member.role = .voter
            new = old.setting(member)
        }
        guard new.voters.count >= 2, new.members.count(where: \.role.mayLead) >= 2 else { return }
        try change(to: new, at: index)
    }

    /// The next step of a leader that brings the votes to the site where somebody wants them.
    private func moveVotes() throws {
        guard let index = leaders.randomElement(using: &chance), let raft = nodes[index].raft, raft.noOpCommitted else {
            return
        }
        let old = raft.membership
        if chance.below(12) == 0 {
            return try change(to: old.moving(to: old.primarySite == "west" ? "east" : "west"), at: index)
        }
        let step = VoterMigrationPlanner.next(old, leader: nodes[index].number) { member in
            raft.progress(of: member.number).map { $0.state == .replicate && raft.last - $0.match < 100 } ?? false
        }
        switch step {
        case .change(let member): try change(to: old.setting(member), at: index)
        case .handOver:
            counts.transfers += 1
            let heir = old.voters.first { $0.site == old.primarySite && $0.role == .voter }
            try handle(.transferLeadership(to: heir?.number), at: index)
        case nil: break
        }
    }

    private func change(to new: Membership, at index: Int) throws {
        let node = nodes[index]
        let output: ReplicatedLog.Output?
        do { output = try node.replica?.propose(new, now: node.clock.local(time)) } catch { return }
        if let output { try take(output, at: index) }
    }

    // MARK: Retention and provisioning

    /// A node purges a prefix of its log.
    private func trim() throws {
        guard let node = nodes.randomElement(using: &chance), let replica = node.replica, replica.failure == nil else {
            return
        }
        guard !replica.hasUnwrittenMetadata else { return }
        let limit = min(replica.raft.committed, replica.entries.durable)
        do throws(WALError) {
            let purged = try replica.entries.purge(through: limit, olderThan: .max)
            guard purged.segments > 0 else { return }
        } catch { return crash(node.index) }
        replica.markCommitted()
        try handle(.trimmed(through: replica.entries.first.previous), at: node.index)
    }

    /// Provisions a node with a database copy from a member that is further ahead.
    func provision(_ index: Int) throws {
        let node = nodes[index]
        let sources = nodes.filter {
            $0.index != index && $0.replica?.failure == nil
                && ($0.raft?.committed ?? .zero) > (node.raft?.committed ?? .zero)
        }
        guard let origin = sources.randomElement(using: &chance), let source = origin.replica,
            let record = source.committedMembership, let term = source.raft.log.term(at: source.raft.committed)
        else { return }
        let position = RaftLogPosition(lsn: source.raft.committed, term: term)
        guard ledger.isCommitted(position) else { throw Violation("a copy would be made of \(position), uncommitted") }
        counts.provisions += 1
        if scenario.sabotage == .forgetsInstalling {
            node.disk.inject(.powerLoss, at: node.disk.operations + Int(chance.below(20)))
        }
        guard let state = try read(origin.index, { try source.entries.state(through: position.lsn) }) else { return }
        let baseline = RaftSnapshotMetadata(position: position, membership: record, state: state)
        let output = node.replica?.install(baseline, asOf: source.raft.term, now: node.clock.local(time))
        if node.replica?.failure == nil { node.checked = max(node.checked, position.lsn) }
        if let output { try take(output, at: index) }
    }
}
