/// Leadership transfer (thesis, section 3.10): stop proposals, let the target catch up, then send it TimeoutNow.
extension Raft {
    mutating func startTransfer(to wanted: NodeNumber?, _ now: Instant, _ effects: inout RaftEffects) {
        // A caretaker leader may have started the same transfer automatically. Its outcome answers this request too.
        if let target = transferTarget, wanted == nil || wanted == target { return }
        switch transferTarget(wanted, now) {
        case .failure(let obstacle): effects.note(.transferAborted(to: wanted, obstacle))
        case .success(let target):
            leadership?.transfer = RaftLeaderState.LeadershipTransfer(
                target: target, deadline: now.advanced(byNanoseconds: timing.electionMax))
            effects.note(.transferStarted(to: target))
            effects.pump.append(target)
            sendTimeoutNow(&effects)
        }
    }

    private func transferTarget(_ wanted: NodeNumber?, _ now: Instant) -> Result<NodeNumber, LeaderTransferObstacle> {
        guard let leadership else { return .failure(.notLeader) }
        if let transfer = leadership.transfer { return .failure(.alreadyTransferring(to: transfer.target)) }
        if let wanted {
            guard wanted != node, membership[wanted]?.role.mayLead == true else {
                return .failure(.notEligible(wanted))
            }
            let refuses = progress(of: wanted)?.mayLead == false
            return refuses ? .failure(.mayNotLead(wanted)) : .success(wanted)
        }
        let candidates = leadership.peers.filter {
            membership[$0.peer]?.role.mayLead == true && $0.mayLead == true
                && now.nanoseconds(since: $0.confirmed) <= timing.electionMin
        }
        return candidates.max { $0.match < $1.match }.map { .success($0.peer) } ?? .failure(.noCandidate)
    }

    /// Transfers leadership from a leader without a usable database to a voter that has one, if any.
    mutating func handOver(_ now: Instant, _ effects: inout RaftEffects) {
        guard transferTarget == nil, case .success = transferTarget(nil, now) else { return }
        startTransfer(to: nil, now, &effects)
    }

    /// Sends TimeoutNow once the transfer target has the whole log on disk. Repeated with every heartbeat.
    mutating func sendTimeoutNow(_ effects: inout RaftEffects) {
        guard let target = transferTarget, progress(of: target)?.match == log.last else { return }
        effects.send(.timeoutNow(TimeoutNow(term: term)), to: target)
    }

    mutating func expireTransfer(_ now: Instant, _ effects: inout RaftEffects) {
        guard let transfer = leadership?.transfer else { return }
        guard now >= transfer.deadline || membership[transfer.target]?.role.mayLead != true else { return }
        leadership?.transfer = nil
        effects.note(.transferAborted(to: transfer.target, .timedOut))
    }

    mutating func receive(
        _ request: TimeoutNow, from peer: NodeNumber, _ now: Instant, _ effects: inout RaftEffects
    ) {
        guard request.term == term, role == .follower, leader == peer else { return }
        startElection(.transfer, now, &effects)
    }
}
