import APIModel
import ClusterCore
import Keeper
import Logging
import NodeRuntime
import Probes
import ReplicatedLog

/// What helps a site that cannot go on by itself.
extension ServedSite {
    /// Lets the site try again. Accepted orphans become part of what this cluster held before: never shipped, no longer in the way.
    func retryBridge(acceptingOrphans: Bool) async throws(AdministrationError) -> BridgeRetry {
        let before = bridge.bridge.state.name
        if acceptingOrphans { try await acceptOrphans() }
        try await recogniseCluster()
        context.record(
            "bridge.retry", "asked for, while the site was \(before)\(acceptingOrphans ? "; orphans accepted" : "")")
        bridge.retry()
        return BridgeRetry(before: before)
    }

    private func acceptOrphans() async throws(AdministrationError) {
        guard case .diverged = bridge.bridge.state, let endpoint = bridge.site.chosen, bridge.orphans != nil else {
            throw .refused(reason: "the site is \(bridge.bridge.state.name): only exported orphans can be accepted")
        }
        try leaveOwnHistory()
        guard var own = consensus.raft.membership[identity.number], let galera = own.galera, context.leader != nil
        else {
            throw .unavailable(reason: "no leader is known", retryAfterSeconds: 1)
        }
        do {
            let seen = try await bridge.observe(endpoint, inSync: true)
            var accepted = galera.acceptedState
            accepted.advance(to: GTIDState(seen.binlogState.gtids.filter { $0.domain == galera.domain }))
            own.galera?.accepted = accepted.description
            let answer = try await context.askLeader(.readdress(own)).get()
            guard case .done = answer else { throw AgentError("the leader answers \(answer)") }
            let deadline = ContinuousClock.now + .seconds(10)
            while consensus.raft.membership[identity.number]?.galera != own.galera {
                guard ContinuousClock.now < deadline else { throw AgentError("the new membership has not arrived") }
                try await Task.sleep(for: .milliseconds(20))
            }
        } catch { throw .unavailable(reason: "\(error)", retryAfterSeconds: 1) }
    }

    /// After another site was made the cluster by force, the end of this log is in no other. It is exported, and the log goes on from where
    /// both are the same.
    private func leaveOwnHistory() throws(AdministrationError) {
        let raft = consensus.raft
        guard let lsn = raft.divergedAt?.previous else { return }
        let known = raft.membershipRecords.last { $0.position.lsn <= lsn }
        guard context.leader != nil, let term = raft.log.term(at: lsn), let known else {
            throw .refused(reason: "the log here no longer has what both sites share: run `wolfscale bridge reload`")
        }
        do {
            let state = try consensus.log.state(through: lsn)
            let baseline = Baseline(position: LogPosition(lsn: lsn, term: term), membership: known, state: state)
            consensus.install(baseline, asOf: raft.term)
        } catch { throw .unavailable(reason: "\(error)", retryAfterSeconds: 1) }
        bridge.handle(.logRejoined)
        context.record("member", "the log goes on after entry \(lsn), where both sites are the same")
    }

    /// An administrator has made this site's cluster anew, from a copy of the other one.
    private func recogniseCluster() async throws(AdministrationError) {
        guard bridge.site.choice.id == nil,
            bridge.site.endpoints.contains(where: { $0.tracker.assessment.verdict == .mismatched })
        else { return }
        do {
            let cluster = try await SiteCluster.find(configuration, bridge)
            try await reload.setGalera(cluster.identity(accepting: nil))
            let logged = try await bridge.position(through: consensus.raft.last)
            let seen = try await bridge.look(at: cluster.endpoint)
            try await bridge.continueCount(at: cluster.endpoint, seen, after: logged)
            // That was a transaction of its own.
            try await reload.setGalera(cluster.identity(accepting: nil))
        } catch { throw .refused(reason: "\(error)") }
    }

    func reloadSite(_ request: SiteReloadRequest) async throws(AdministrationError) -> SiteReloadStatus {
        await context.awaitFirstReports()
        if reload.status.state == .running { return reload.status }
        if let obstacle = reload.obstacle { throw .refused(reason: obstacle) }
        if request.dryRun == true { return reload.status }
        reload.begin()
        return reload.status
    }

    /// The log cannot go on where it ends, so it goes on from now. What is between is in the copy that the other site is about to get: it
    /// becomes part of the baseline, without which no site is fed.
    func skipLostBinlogs() async throws {
        guard !bridge.capture.isAttached, var galera = bridge.identity else { return }
        switch bridge.bridge.state {
        case .sourcing, .promoting(.connecting, _): break
        default: return
        }
        let need = bridge.need(after: try await bridge.position(through: consensus.raft.last))
        var baseline = galera.baselineState
        for endpoint in bridge.site.endpoints where !bridge.site.isOutside(endpoint) {
            // A node that is down may still have them.
            let seen = try await bridge.look(at: endpoint)
            guard need.missing(whenLogsBeginAfter: seen.binlogStart) != nil else { return }
            baseline.advance(to: GTIDState(seen.binlogState.gtids.filter { $0.domain == galera.domain }))
        }
        galera.baseline = baseline.description
        try await reload.setGalera(galera)
        logger.warning(
            "the binary logs that the bridge needs are gone; it goes on from now, and the other site gets a copy",
            metadata: ["position": "\(baseline)"])
        context.record(
            "site.reload", "the log goes on after \(baseline), because the nodes no longer have what comes before")
    }
}
