/// The transitions of the primary site: promotion, capture and planned switchover.
extension BridgeRoleMachine {
    // MARK: Promotion

    mutating func finishedPromoting(_ step: SitePromotionStep, _ term: Term, _ outcome: BridgeActionResult) {
        switch (step, outcome) {
        case (.comparing, .compared(.contained(complete: true))), (.applying, .done):
            isCompared = true
            enter(.promoting(.clearing, term: term), .clearChannels)
        case (.comparing, .compared(.contained(complete: false))):
            // The site must catch up before it may lead, and it replicates only while read-only. (B2)
            isCompared = true
            close()
        case (.comparing(let id), .compared(.orphans(let gtids))): diverge(gtids, id)
        case (.comparing, .compared(.needsCopy(let need))), (.connecting, .compared(.needsCopy(let need))):
            requireCopy(need)
        case (.comparing, _): restartPromotion()
        case (.applying, _):
            note(.channelLost, "what the log holds could not be applied: \(outcome.failureReason)")
            enter(.following(.searching(reason: outcome.failureReason)), .pause)
        case (.clearing, .done):
            guard let endpoint else { return order(.pause) }
            connect(endpoint, promoting: term)
        case (.connecting, .compared(.contained)): restartPromotion()
        case (.clearing, _), (.connecting, .failed), (.connecting, .compared), (.connecting, .applierStopped):
            note(.captureLost, outcome.failureReason)
            order(.pause)
        case (.connecting(let id), .done):
            setSite(.open)
            enter(.promoting(.opening(id), term: term), .open)
        case (.opening(let id), _):
            // A failure does not stop the promotion: an unreachable node is made writable when it returns.
            enter(.sourcing(.running(id), term: term))
            note(.promoted, "writable in term \(term), captured from endpoint \(id)")
        }
    }

    /// Restarts the promotion after a pause. A site that has lost other sites' transactions then catches up first. (B3)
    private mutating func restartPromotion() {
        enter(.waiting, .pause)
    }

    /// Repeats a failed promotion step after its pause.
    mutating func retryPromotionStep(_ step: SitePromotionStep, _ term: Term) {
        switch step {
        case .comparing: assumeRole()
        case .clearing: order(.clearChannels)
        case .connecting(let id), .opening(let id): connect(endpoint ?? id, promoting: term)
        case .applying: follow()
        }
    }

    /// Starts the capture. The site becomes writable only afterwards, because this step detects lost transactions.
    mutating func connect(_ id: GaleraNodeID, promoting term: Term) {
        lostCaptureInHandover = false
        leaveAsFound()
        enter(.promoting(.connecting(id), term: term), .startCapture(id, term: term))
    }

    // MARK: Capture

    /// Starts the binlog capture on the best endpoint, or pauses if there is none.
    mutating func startCapture(_ term: Term) {
        leaveAsFound()
        guard let endpoint else {
            pausesWithoutEndpoint += 1
            return enter(.sourcing(.searching(reason: noEndpointReason), term: term), .pause)
        }
        enter(.sourcing(.connecting(endpoint), term: term), .startCapture(endpoint, term: term))
    }

    private mutating func leaveAsFound() {
        if site == .open { setSite(.asFound) }
    }

    mutating func finishedSourcing(_ step: SiteCaptureStep, _ term: Term, _ outcome: BridgeActionResult) {
        switch (step, outcome) {
        case (.connecting(let id), .done):
            setSite(.open)
            enter(.sourcing(.running(id), term: term))
            note(.capturing, "from endpoint \(id)")
        case (.connecting, .failed(let reason)):
            enter(.sourcing(.searching(reason: reason), term: term), .pause)
        case (.connecting, .compared(.needsCopy(let need))): requireCopy(need)
        case (.connecting, .compared(.contained)): restartPromotion()
        case (.connecting, _), (.searching, _): startCapture(term)
        case (.running, _): break
        }
    }

    mutating func captureLost(_ reason: String) {
        switch state {
        case .draining where isAbandoned: break
        case .sourcing(.running, let term):
            note(.captureLost, reason)
            startCapture(term)
        case .promoting(.opening(let id), let term):
            note(.captureLost, reason)
            connect(endpoint ?? id, promoting: term)
        case .draining(.closing(let id), let term, _), .draining(.settling(let id), let term, _),
            .draining(.reopening(let id), let term, _):
            note(.drainFailed, "the capture was lost: \(reason)")
            connect(endpoint ?? id, promoting: term)
        case .draining(.handingOver, _, _): lostCaptureInHandover = true
        case .waiting, .following, .promoting, .sourcing, .fenced, .diverged, .needsCopy, .drilling, .stopped: break
        }
    }

    // MARK: Switchover

    mutating func stepDown(_ target: NodeNumber?) {
        switch state {
        case .sourcing(.running(let id), let term):
            setSite(.closed)
            enter(.draining(.closing(id), term: term, target: target), .close)
        case .sourcing: note(.drainFailed, "the capture does not run, so what was written can't be drained")
        case .needsCopy where !isClosed:
            note(.drainFailed, "not every node of this site is read-only yet; try again in a moment")
        case .waiting, .following, .promoting, .fenced, .diverged, .needsCopy, .drilling:
            if leadership.isLeader { handOver(to: target) }
        case .draining, .stopped: break
        }
    }

    mutating func abandon(_ target: NodeNumber?) {
        guard case .sourcing(_, let term) = state else { return stepDown(target) }
        isAbandoned = true
        setSite(.closed)
        // An abandoned site is not drained, so a placeholder endpoint will do.
        enter(.draining(.closing(endpoint ?? GaleraNodeID(0)), term: term, target: target), .close)
    }

    mutating func finishedDraining(
        _ step: SiteDrainStep, _ term: Term, _ target: NodeNumber?, _ outcome: BridgeActionResult
    ) {
        switch (step, outcome) {
        case (.closing(let id), _) where isAbandoned:
            isClosed = outcome == .done
            enter(.draining(.handingOver(id), term: term, target: target))
            handOver(to: target)
        case (.closing(let id), .done):
            isClosed = true
            enter(.draining(.settling(id), term: term, target: target), .settle)
        case (.settling(let id), .done):
            enter(.draining(.handingOver(id), term: term, target: target))
            handOver(to: target)
        case (.closing(let id), .failed(let reason)), (.settling(let id), .failed(let reason)):
            reopen(id, term, target, reason)
        case (.reopening, _): startCapture(term)
        case (.closing, _), (.settling, _), (.handingOver, _): break
        }
    }

    mutating func reopen(_ id: GaleraNodeID, _ term: Term, _ target: NodeNumber?, _ reason: String) {
        note(.drainFailed, reason)
        if isAbandoned || lostCaptureInHandover {
            // The site may have lost transactions, so it becomes writable only after the capture has started.
            isAbandoned = false
            return connect(endpoint ?? id, promoting: term)
        }
        setSite(.open)
        enter(.draining(.reopening(id), term: term, target: target), .open)
    }
}
