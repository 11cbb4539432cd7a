import ClusterCore
import Jobs
import Logging
import MariaDBClient
import MariaDBWire
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Keeps `read_only` on each node in line with the site's policy and lease.
@NodeLoop
final class SiteFence: GaleraSiteComponent {
    let site: GaleraSite

    init(_ site: GaleraSite) { self.site = site }

    private static let guardCheckInterval: Duration = .seconds(1)

    /// Whether another agent votes although there is no lease, as during a handover. It would be elected if this one
    /// stalled, and the writes of this site would become orphans. (B5)
    var sharesVotesWithoutLease: Bool {
        site.lease.status == .notRequired && cluster.membershipRecords.contains { $0.membership.voters.count > 1 }
    }

    /// The required value of `read_only` on a node; nil to leave it unchanged.
    private func wantsReadOnly(_ endpoint: MonitoredGaleraNode) -> Bool? {
        guard let seen = endpoint.observation, !site.isForeign(seen), !site.awaitsAdoption else { return nil }
        if site.quarantine.contains(endpoint) || site.service.isDrained(endpoint) { return true }
        switch site.policy {
        case .untouched, .asFound: return nil
        case .closed: return true
        // A fence stops events that a test client has started.
        case .drill: return seen.runsEvents || !isInCapturedCluster(endpoint)
        case .open:
            switch site.lease.status {
            case .heldBy: return true
            case .missing: return nil
            case .held, .notRequired:
                if site.service.isLeftReadOnly(endpoint) || site.service.isOutOfService(endpoint) { return nil }
                if site.counters.holdsWrites { return nil }
                return isInCapturedCluster(endpoint) && !sharesVotesWithoutLease && !continuity.isBusy ? false : nil
            }
        }
    }

    /// Whether the node's commits would be shipped. Those of another cluster, or of a partitioned component, would not.
    private func isInCapturedCluster(_ endpoint: MonitoredGaleraNode) -> Bool {
        guard let seen = endpoint.observation, seen.isPrimaryComponent, seen.stateID == site.expected?.stateID else {
            return false
        }
        return site.chosen?.observation?.members?.contains { $0.id == seen.nodeID } ?? true
    }

    /// Corrects a node's `read_only` and GTID domain, and removes a leftover replica channel, as a node may need on its return.
    func repair(_ endpoint: MonitoredGaleraNode, _ seen: GaleraObservation) {
        noticeOutsideChanges(endpoint, seen)
        let wanted = wantsReadOnly(endpoint)
        if wanted == true, seen.isReadOnly { guardFence(endpoint) }
        let isStrayChannel = seen.channel != nil && site.delegate?.channelHolder != endpoint.id && !site.isForeign(seen)
        // A node that has started writable, or that an earlier release has opened, lacks the drill's flag.
        let mayLackFlag: Bool = site.policy == .drill && wanted == false && endpoint.drillRun != seen.nodeID
        let isWrong = mayLackFlag || wanted.map { $0 != seen.isReadOnly || $0 && seen.runsEvents } ?? false
        let hasLostDomain = seen.hasLostGTIDDomain && seen.domain == site.expected?.domain && !site.isForeign(seen)
        guard isWrong || isStrayChannel || hasLostDomain else { return }
        endpoint.repairing.startIfDue { [self] in
            if hasLostDomain {
                try await endpoint.connection.restoreGTIDDomain()
                logger.notice(
                    "\(endpoint.name) lost its GTID domain in a crash recovery; it logs in \(seen.domain) again")
            }
            if isStrayChannel {
                try await site.removeChannel(at: endpoint)
                logger.info("removed a leftover replica channel from \(endpoint.label)")
            }
            guard let wanted, wantsReadOnly(endpoint) == wanted else { return }
            if wanted { try await endpoint.fence() } else { try await makeWritable(endpoint) }
        } onFailure: { [logger] in
            // A node outside its cluster refuses statements, and its verdict reports that.
            logger.log(
                level: seen.isReady ? .warning : .debug,
                "cannot set read_only or replication at \(endpoint.name); check the grants of the agent's account",
                metadata: ["error": "\($0)"])
            endpoint.connection.reconnect()
        }
    }

    /// Reports a setting that someone else has changed. During a pause, a node that was made read-only stays so.
    private func noticeOutsideChanges(_ endpoint: MonitoredGaleraNode, _ seen: GaleraObservation) {
        if !seen.isReadOnly || !cluster.isPaused || site.policy == .closed {
            site.memory.leftReadOnly?.remove(endpoint.name)
        }
        let required: Bool? = wantsReadOnly(endpoint)
        // At a fenced node, running events count as writes.
        let isReadOnly: Bool = seen.isReadOnly && !(required == true && seen.runsEvents)
        guard endpoint.drift.observe(isReadOnly: isReadOnly, required: required, probedAt: endpoint.observedAt) else {
            return
        }
        if required == true {
            return site.service.reportReversal(
                of: seen.isReadOnly ? "event_scheduler = ON" : "read_only = OFF", at: endpoint)
        }
        if endpoint.watchdog.mayHaveFenced(since: endpoint.observedAt) { return }
        guard cluster.isPaused else { return site.service.reportReversal(of: "read_only = ON", at: endpoint) }
        site.memory.leftReadOnly = (site.memory.leftReadOnly ?? []).union([endpoint.name])
        let text: String =
            "another client has set read_only = ON on \(endpoint.label); it stays so until the pause ends"
        logger.notice("\(text)")
        history.record("galera.setting", text)
    }

    private func guardFence(_ endpoint: MonitoredGaleraNode) {
        endpoint.guarding.startIfDue { [self] in
            endpoint.guarding.postpone(by: Self.guardCheckInterval)
            if try await endpoint.connection.guardFence() {
                site.service.reportReversal(of: "read_only = OFF", at: endpoint)
            }
        } onFailure: { [logger] in
            logger.debug("cannot check the fence of \(endpoint.name)", metadata: ["error": "\($0)"])
        }
    }

    private func makeWritable(_ endpoint: MonitoredGaleraNode) async throws {
        let wanted: SiteWritePolicy = site.policy
        let runsEvents = site.events?.run == true && wanted == .open
        var isLeased = false
        if wanted == .drill {
            // Test clients need no lease, because nobody keeps their writes.
        } else if case .held(let expiry) = site.lease.status {
            try await endpoint.watchdog.enforce(expiry, tolerance: SiteWriteLease.durationMin / 2)
            isLeased = true
        } else if site.lease.status != .notRequired {
            throw ServerControlError.wrongState(
                "the lease has expired, so this site may not take writes; check the link to the other members")
        }
        // The site may have been fenced while the node's watchdog was being armed.
        guard site.policy == wanted, wanted == .open || wanted == .drill else { return }
        endpoint.drift.forget()
        if wanted == .drill {
            let run: String? = endpoint.observation?.nodeID
            try await endpoint.connection.openForDrill()
            endpoint.drillRun = run
        } else {
            try await endpoint.connection.makeWritable(runsEvents: runsEvents, requiresLease: isLeased)
        }
        endpoint.drift.settle(isReadOnly: false, at: clock.now)
        endpoint.observation?.isReadOnly = false
        if runsEvents { endpoint.observation?.runsEvents = true }
    }

    /// Fences every node at once. Throws if a node that may be in the primary component could not be fenced.
    func fence() async throws {
        let nodes = site.endpoints.filter { $0.isReachable && wantsReadOnly($0) != nil }
        let failed = await site.failures(at: nodes) { try await $0.fence() }
        let silent = site.endpoints.filter { !$0.isReachable }.map {
            (endpoint: $0, reason: $0.tracker.assessment.reason)
        }
        try site.requireNone((failed + silent).filter { !site.discovery.isOutside($0.endpoint) })
    }

    /// Fences the primary site for a repair. Its policy makes it writable again when the capture has started.
    func fenceUsableNodes() async throws {
        try site.requireNone(await site.failures(at: site.usableNodes) { try await $0.fence() })
    }

    /// Makes every reachable node writable. The others are repaired when they return.
    func makeWritable() async throws {
        let nodes = site.endpoints.filter { $0.isReachable && wantsReadOnly($0) == false }
        try site.requireNone(await site.failures(at: nodes) { try await self.makeWritable($0) })
    }
}
