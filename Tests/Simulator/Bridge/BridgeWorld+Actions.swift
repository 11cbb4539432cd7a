import ClusterCore

/// The backend of the simulated reconcilers: performs their actions on the model sites.
extension BridgeWorld: BackendModel {
    typealias Machine = BridgeRoleMachine

    static func failure(_ reason: String) -> BridgeActionResult { .failed(reason: reason) }
    func report(_ notice: BridgeNotice, at index: Int) {}

    func begin(_ pending: PendingAction<BridgeRoleMachine>, at index: Int) {
        if let old = exchange(&agents[index].pending, with: pending) { superseded(old, at: index) }
        switch pending.action {
        case .clearChannels: if sabotage != .keepsGrant { agents[index].validGrant = nil }
        case .startChannel:
            grants += 1
            agents[index].pendingGrant = grants
            agents[index].validGrant = agents[index].pendingGrant
        case .startCapture: agents[index].isCapturing = false
        case .close, .open, .compare, .exportOrphans, .awaitApplied, .settle, .pause: break
        }
    }

    /// A statement that was sent may be carried out although nobody waits for it any more.
    private func superseded(_ pending: PendingAction<BridgeRoleMachine>, at index: Int) {
        pending.abort()
        guard case .startChannel(let id) = pending.action, often(500) else { return }
        startChannel(id.index, grant: agents[index].pendingGrant, at: index)
    }

    func finishAction(at index: Int) throws {
        guard agents[index].isRunning, let pending = agents[index].pending else { return }
        let outcome: BridgeActionResult?
        if often(30) {
            outcome = .failed(reason: "injected fault")
        } else {
            outcome = try perform(pending.action, at: index)
        }
        guard let outcome else { return }
        agents[index].pending = nil
        if case .failed(let reason) = outcome { pending.fail(reason) } else { pending.finish(outcome) }
    }

    /// - Returns: nil when it goes on.
    private func perform(_ action: BridgeAction, at index: Int) throws -> BridgeActionResult? {
        switch action {
        case .close: return setReadOnly(true, at: index)
        case .open:
            try checkOpening(at: index)
            return setReadOnly(false, at: index)
        case .compare(let id, let lsn):
            guard sites[index].nodes[id.index].answers else { return .failed(reason: "no answer") }
            return compare(at: index, through: max(Int(lsn.rawValue), 0))
        case .exportOrphans:
            counts.divergences += 1
            return .done
        case .clearChannels: return clearChannels(at: index)
        case .startChannel(let id):
            guard sites[index].nodes[id.index].answers, sites[index].nodes[id.index].isMember else {
                return .failed(reason: "no answer")
            }
            guard case .compared(.contained) = compare(at: index, through: 0) else {
                return .failed(reason: "the history has changed")
            }
            try checkStart(at: index)
            startChannel(id.index, grant: agents[index].pendingGrant, at: index)
            counts.channels += 1
            return .done
        case .awaitApplied(let id, let lsn):
            if sabotage == .opensBeforeApplied { return .done }
            guard sites[index].nodes[id.index].answers else { return .failed(reason: "no answer") }
            return sites[index].covers(log.prefix(Int(lsn.rawValue))) ? .done : nil
        case .startCapture(let id, let term):
            guard sites[index].nodes[id.index].answers, leader == index, term == self.term else {
                return .failed(reason: "not the leader")
            }
            let read = log.compactMap { $0 }.last { $0.site == index }
            guard sites[index].last[index] >= read?.sequence ?? 0 || sabotage == .overlooksASetBack else {
                return .compared(.needsCopy(reason: "set back"))
            }
            guard sites[index].covers(log) || sabotage == .overlooksASetBack else {
                return .compared(.contained(complete: false))
            }
            let logged = GTIDPosition(read.map { [$0.gtid] } ?? [])
            agents[index].gate.attach(at: logged, logged: logged, end: LSN(UInt64(log.count)), in: term)
            agents[index].isCapturing = true
            release()
            return .done
        case .settle: return settle(at: index)
        case .pause: return .done
        }
    }

    private func setReadOnly(_ on: Bool, at index: Int) -> BridgeActionResult {
        var isComplete = true
        for number in sites[index].nodes.indices {
            if sites[index].nodes[number].answers {
                if sabotage == .forgetsANode, on, number == 2 { continue }
                sites[index].nodes[number].isReadOnly = on
            } else if sites[index].nodes[number].isMember {
                isComplete = false
            }
        }
        return isComplete ? .done : .failed(reason: "a member does not answer")
    }

    private func compare(at index: Int, through lsn: Int) -> BridgeActionResult {
        let own = log.prefix(committed).filter { $0?.site == index }
        if !sites[index].covers(own), sabotage != .overlooksASetBack {
            return .compared(.needsCopy(reason: "set back"))
        }
        let known = Set(log.prefix(committed).compactMap { $0 })
        let pending = Set(log.dropFirst(committed).compactMap { $0 })
        var orphans = sites[index].history.filter { !known.contains($0) }
        if orphans.contains(where: pending.contains) { return .failed(reason: "not known to be committed yet") }
        let lastSite = log.prefix(committed).compactMap { $0 }.last?.site
        if lsn > 0, lastSite ?? index == index {
            orphans = orphans.filter { $0.site != index }
        }
        if !orphans.isEmpty, sabotage != .skipsComparison {
            return .compared(.orphans([GTID(domain: UInt32(index), server: 1, sequence: UInt64(orphans[0].sequence))]))
        }
        let through = max(lsn, 0)
        return .compared(.contained(complete: sites[index].covers(log.prefix(min(through, log.count)))))
    }

    private func clearChannels(at index: Int) -> BridgeActionResult {
        let isAllApplied = sites[index].covers(log.prefix(min(agents[index].sentThrough, log.count)))
        var isProved = true
        for number in sites[index].nodes.indices {
            let node = sites[index].nodes[number]
            if node.answers {
                sites[index].nodes[number].channel = nil
            } else if node.isMember, !isAllApplied {
                isProved = false
            }
        }
        if !isProved { counts.proofsRefused += 1 }
        return isProved || sabotage == .clearsWithoutProof ? .done : .failed(reason: "a member may still apply")
    }

    private func startChannel(_ number: Int, grant: Int, at index: Int) {
        guard sites[index].nodes[number].answers else { return }
        var next = log.indices.first { !sites[index].covers([log[$0]]) } ?? log.count
        if sabotage == .startsTooLate { next = min(committed + 1, log.count) }
        var channel = ModelChannel(grant: grant, next: next)
        if sabotage == .startsTooEarly, let last = sites[index].history.last { channel.queue = [last] }
        sites[index].nodes[number].channel = channel
    }

    private func settle(at index: Int) -> BridgeActionResult? {
        if sabotage == .settlesTooEarly { return .done }
        guard sites[index].nodes.allSatisfy({ !$0.isMember || $0.answers }) else { return .failed(reason: "no answer") }
        guard sites[index].nodes.allSatisfy({ !$0.isMember || $0.isReadOnly }) || sabotage == .forgetsANode else {
            return .failed(reason: "a node takes writes")
        }
        guard agents[index].isCapturing else { return .failed(reason: "no capture") }
        let last = SiteTransaction(site: index, sequence: sites[index].last[index])
        let isCaptured = last.sequence == 0 || agents[index].gate.logged.covers(last.gtid)
        return isCaptured && agents[index].gate.isIdle ? .done : nil
    }
}
