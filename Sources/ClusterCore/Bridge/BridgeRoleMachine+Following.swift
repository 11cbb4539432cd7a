/// The transitions of a standby site: it is made read-only, compared with the log and cleared of old replica channels.
/// Then one channel is started.
extension BridgeRoleMachine {
    mutating func close() {
        setSite(.closed)
        enter(.following(.closing), .close)
    }

    /// Takes the next step towards a running replica channel on the best endpoint.
    mutating func follow() {
        guard isClosed else { return close() }
        guard let endpoint else { return enter(.following(.searching(reason: noEndpointReason))) }
        if isCompared {
            enter(.following(.clearing(endpoint)), .clearChannels)
        } else {
            enter(.following(.comparing(endpoint)), .compare(endpoint, through: .zero))
        }
    }

    mutating func finishedFollowing(_ step: StandbySiteStep, _ outcome: BridgeActionResult) {
        switch (step, outcome) {
        case (.closing, .done):
            isClosed = true
            follow()
        case (.comparing(let id), .compared(let comparison)): compared(comparison, id)
        case (.clearing(let id), .done): enter(.following(.starting(id)), .startChannel(id))
        case (.starting(let id), .done):
            enter(.following(.running(id)))
            note(.following, "the channel is on endpoint \(id)")
            promoteIfLeader()
        case (.starting(let id), .applierStopped(let reason)): fault(id, reason)
        case (.starting, .failed(let reason)):
            isCompared = false
            enter(.following(.searching(reason: reason)), .pause)
        case (.closing, .failed(let reason)), (.comparing, .failed(let reason)), (.clearing, .failed(let reason)):
            enter(.following(.searching(reason: reason)), .pause)
        case (.searching, _): follow()
        case (.running, _): promoteIfLeader()
        case (.closing, _), (.comparing, _), (.clearing, _), (.starting, _), (.faulted, _): break
        }
    }

    private mutating func compared(_ comparison: SiteToLogComparison, _ id: GaleraNodeID) {
        switch comparison {
        case .contained:
            isCompared = true
            enter(.following(.clearing(id)), .clearChannels)
        case .orphans(let gtids): diverge(gtids, id)
        case .needsCopy(let need): requireCopy(need)
        }
    }

    mutating func diverge(_ gtids: [GTID], _ id: GaleraNodeID) {
        let reason = "this cluster holds transactions that the log lacks, up to \(gtids.abbreviated)"
        note(.diverged, reason)
        resignIfLeader(reason)
        setSite(.closed)
        enter(.diverged(reason: reason), isClosed ? .exportOrphans(id) : .close)
    }

    /// Retries until a diverged site is read-only, and then exports its orphans. The export would miss any later write.
    mutating func finishedDiverged(_ action: BridgeAction, _ outcome: BridgeActionResult) {
        if case .failed(let reason) = outcome {
            note(.diverged, "the orphans are not exported yet: \(reason)")
            return order(.pause)
        }
        if case .exportOrphans = action { return }
        if action == .close { isClosed = true }
        guard isClosed else { return order(.close) }
        guard let endpoint else { return order(.pause) }
        order(.exportOrphans(endpoint))
    }

    /// Fences the site because its log has diverged from the cluster's. A retry cannot fix that: the node must rejoin.
    mutating func logDiverged(at lsn: LSN) {
        guard divergedAt == nil else { return }
        divergedAt = lsn
        if state == .drilling { return }
        let reason = "another site took over by force, and lacks this site's last writes"
        note(.diverged, reason)
        setSite(.closed)
        enter(.diverged(reason: reason), .close)
    }

    /// Fences a site that needs a copy. New writes there would reuse the GTIDs of the transactions that it lacks.
    mutating func requireCopy(_ need: CopyNeed) {
        note(.needsCopy, need.description)
        resignIfLeader(need.description)
        setSite(.closed)
        enter(.needsCopy(need), isClosed ? nil : .close)
    }

    /// Retries until every node of a site that needs a copy is read-only.
    mutating func finishedNeedsCopy(_ action: BridgeAction, _ outcome: BridgeActionResult) {
        if case .failed = outcome { return order(.pause) }
        if action == .close { isClosed = true } else { order(.close) }
    }

    /// Fences the site while its data is replaced. Any divergence of its data or its log no longer matters.
    mutating func fenceForCopy(_ need: CopyNeed) {
        // A site that may hold test data is never promoted, so it is safe to fence even while its agent leads.
        if leadership.isLeader, state != .drilling { return }
        divergedAt = nil
        isClosed = false
        setSite(.closed)
        enter(.needsCopy(need), .close)
    }

    mutating func replacementEnded() {
        guard case .needsCopy = state else { return }
        state = .needsCopy(.partlyLoaded)
        retry()
    }

    mutating func channelLost(_ id: GaleraNodeID, _ reason: String) {
        switch state {
        case .following(.running(id)), .promoting(.applying(id), _):
            note(.channelLost, reason)
            follow()
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .diverged, .needsCopy, .drilling,
            .stopped:
            break
        }
    }

    mutating func applierStopped(_ id: GaleraNodeID, _ reason: String) {
        switch state {
        case .following(.running(id)), .promoting(.applying(id), _): fault(id, reason)
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .diverged, .needsCopy, .drilling,
            .stopped:
            break
        }
    }

    private mutating func fault(_ id: GaleraNodeID, _ reason: String) {
        note(.applierStopped, reason)
        resignIfLeader("the applier stopped: \(reason)")
        enter(.following(.faulted(id, reason: reason)))
    }

    mutating func retry() {
        switch state {
        case .needsCopy(.beingReplaced): break
        case .needsCopy where leadership.isLeader:
            // Only a promotion can recover what the site has lost of its own writes.
            enter(.waiting)
            assumeRole()
        case .following(.faulted), .following(.searching), .diverged, .needsCopy:
            if divergedAt != nil { return }
            isCompared = false
            isClosed = false
            close()
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .drilling, .stopped: break
        }
    }
}
