import APIModel
import ClusterCore
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// What helps a site that cannot go on by itself.
extension GaleraBackend: SiteRepair {
    package var siteRepair: (any SiteRepair)? { self }
    package var reloadStatus: SiteReloadStatus { reload.status }
    package var catalogLogin: SQLConfiguration? { bridge.site.endpoints.first.map(bridge.login(to:)) }
    package func conflict() async throws -> BridgeConflict? { try await bridge.conflict() }

    /// Lets the site try again. Accepted orphans become part of what this cluster held before: never shipped, no longer in the way.
    package func retryBridge(acceptingOrphans: Bool) async throws(AdministrationError) -> BridgeRetry {
        let before = bridge.bridge.state.name
        if bridge.site.choice.id == nil,
            bridge.site.endpoints.contains(where: { $0.tracker.assessment.verdict == .mismatched })
        {
            try await recogniseCluster(acceptingOrphans: acceptingOrphans)
        } else if acceptingOrphans, case .following(.faulted) = bridge.bridge.state {
            try await acceptCorrection()
        } else if acceptingOrphans {
            try await acceptOrphans()
        }
        history.record(
            "bridge.retry", "asked for, while the site was \(before)\(acceptingOrphans ? "; orphans accepted" : "")")
        bridge.site.releaseQuarantine()
        bridge.retry()
        return BridgeRetry(before: before)
    }

    /// The site's cluster has a new UUID: it was bootstrapped without `grastate.dat`, or made from a copy. No write is given up
    /// without an export and the administrator's consent. (I19)
    private func recogniseCluster(acceptingOrphans: Bool) async throws(AdministrationError) {
        do {
            let found = try await SiteCluster.find(configuration, bridge)
            guard let known = bridge.identity else {
                throw AgentError("this agent is not a member of the bridge; run `wolfscale join` first")
            }
            let logged = try await bridge.position(through: cluster.last)
            switch try await found.history(after: logged) {
            case .continuesLog: return try await reload.setGalera(found.renaming(known))
            case .empty: break
            case .unrelated:
                guard acceptingOrphans else { throw AgentError(Self.unrelatedHistory) }
                try await reload.exportOwnWrites(of: found)
            }
            try await reload.setGalera(found.identity(accepting: nil))
            let seen = try await bridge.look(at: found.endpoint)
            try await bridge.continueCount(at: found.endpoint, seen, after: logged)
            // That was a transaction of its own.
            try await reload.setGalera(found.identity(accepting: nil))
        } catch { throw .refused(reason: "\(error)") }
    }

    private static let unrelatedHistory =
        "this cluster has a new UUID, and has taken writes whose GTIDs do not continue the log, so they cannot be shipped. "
        + "To export them and load the other site's data, run `wolfscale bridge reload`; if this site leads, first run "
        + "`wolfscale switchover --force` at the other one. To export them and keep them at this site only, add --accept-orphans"

    package func reloadSite(_ request: SiteReloadRequest) async throws(AdministrationError) -> SiteReloadStatus {
        await cluster.awaitFirstReports()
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
        let need = bridge.need(after: try await bridge.position(through: cluster.last))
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
        history.record(
            "site.reload", "the log goes on after \(baseline), because the nodes no longer have what comes before")
    }
}
