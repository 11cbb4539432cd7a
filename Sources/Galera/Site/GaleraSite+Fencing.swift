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
extension GaleraSite {
    private static let guardCheckInterval: Duration = .seconds(1)

    /// The nodes that have answered before, without servers that have another site's GTID domain.
    var ownNodes: [MonitoredGaleraNode] {
        managedNodes.filter { $0.observation.map { $0.domain == expected?.domain } == true }
    }
    var ownReachableNodes: [MonitoredGaleraNode] { ownNodes.filter(\.isReachable) }

    /// Whether applications can write at this site.
    var isWritable: Bool {
        // An agent that has just started leaves the nodes as they are.
        (isSource && policy.takesWrites || cluster.isLeader && policy == .untouched)
            && endpoints.contains(where: \.isWritable)
    }

    /// Whether the primary site may be committing although its agent can use no node, as when only the network between
    /// them has failed.
    var mayTakeUnseenWrites: Bool {
        isSource && chosen == nil && ownNodes.contains { $0.hasTimedOut && $0.observation?.isReadOnly == false }
    }

    /// Whether another agent votes although there is no lease, as during a handover. It would be elected if this one
    /// stalled, and the writes of this site would become orphans. (B5)
    var sharesVotesWithoutLease: Bool {
        lease.status == .notRequired && cluster.membershipRecords.contains { $0.membership.voters.count > 1 }
    }

    /// The required value of `read_only` on a node; nil to leave it unchanged.
    private func wantsReadOnly(_ endpoint: MonitoredGaleraNode) -> Bool? {
        guard let seen = endpoint.observation, !isForeign(seen), !awaitsAdoption else { return nil }
        if isQuarantined(endpoint) || isDrained(endpoint) { return true }
        switch policy {
        case .untouched, .asFound: return nil
        case .closed: return true
        // A fence stops events that a test client has started.
        case .drill: return seen.runsEvents || !isInCapturedCluster(endpoint)
        case .open:
            switch lease.status {
            case .heldBy: return true
            case .missing: return nil
            case .held, .notRequired:
                if isLeftReadOnly(endpoint) || isOutOfService(endpoint) { return nil }
                return isInCapturedCluster(endpoint) && !sharesVotesWithoutLease && !continuity.isBusy ? false : nil
            }
        }
    }

    /// Whether the node's commits would be shipped. Those of another cluster, or of a partitioned component, would not.
    private func isInCapturedCluster(_ endpoint: MonitoredGaleraNode) -> Bool {
        guard let seen = endpoint.observation, seen.isPrimaryComponent, seen.stateID == expected?.stateID else {
            return false
        }
        return chosen?.observation?.members?.contains { $0.id == seen.nodeID } ?? true
    }

    /// Corrects a node's `read_only` and GTID domain, and removes a leftover replica channel, as a node may need on its return.
    func repair(_ endpoint: MonitoredGaleraNode, _ seen: GaleraObservation) {
        noticeOutsideChanges(endpoint, seen)
        let wanted = wantsReadOnly(endpoint)
        if wanted == true, seen.isReadOnly { guardFence(endpoint) }
        let isStrayChannel = seen.channel != nil && delegate?.channelHolder != endpoint.id && !isForeign(seen)
        let isWrong = wanted.map { $0 != seen.isReadOnly || $0 && seen.runsEvents } ?? false
        let hasLostDomain = seen.hasLostGTIDDomain && seen.domain == expected?.domain && !isForeign(seen)
        guard isWrong || isStrayChannel || hasLostDomain else { return }
        endpoint.repairing.startIfDue { [self] in
            if hasLostDomain {
                try await endpoint.connection.restoreGTIDDomain()
                logger.notice(
                    "\(endpoint.name) lost its GTID domain in a crash recovery; it logs in \(seen.domain) again")
            }
            if isStrayChannel {
                try await removeChannel(at: endpoint)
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
        if !seen.isReadOnly || !cluster.isPaused || policy == .closed { memory.leftReadOnly?.remove(endpoint.name) }
        let required: Bool? = wantsReadOnly(endpoint)
        // At a fenced node, running events count as writes.
        let isReadOnly: Bool = seen.isReadOnly && !(required == true && seen.runsEvents)
        guard endpoint.drift.observe(isReadOnly: isReadOnly, required: required, probedAt: endpoint.observedAt) else {
            return
        }
        if required == true {
            return reportReversal(of: seen.isReadOnly ? "event_scheduler = ON" : "read_only = OFF", at: endpoint)
        }
        if endpoint.watchdog.mayHaveFenced(since: endpoint.observedAt) { return }
        guard cluster.isPaused else { return reportReversal(of: "read_only = ON", at: endpoint) }
        memory.leftReadOnly = (memory.leftReadOnly ?? []).union([endpoint.name])
        let text: String =
            "another client has set read_only = ON on \(endpoint.label); it stays so until the pause ends"
        logger.notice("\(text)")
        history.record("galera.setting", text)
    }

    private func guardFence(_ endpoint: MonitoredGaleraNode) {
        endpoint.guarding.startIfDue { [self] in
            endpoint.guarding.postpone(by: Self.guardCheckInterval)
            if try await endpoint.connection.guardFence() { reportReversal(of: "read_only = OFF", at: endpoint) }
        } onFailure: { [logger] in
            logger.debug("cannot check the fence of \(endpoint.name)", metadata: ["error": "\($0)"])
        }
    }

    /// Removes a node's replica channel, and records the ``PartialTransaction`` that it has left.
    func removeChannel(at endpoint: MonitoredGaleraNode, deadline: Duration = .seconds(10)) async throws {
        let known =
            if let seen = endpoint.observation { seen } else {
                try await endpoint.observe(inSync: false, deadline: deadline)
            }
        if isForeign(known) { return }
        // The binlog of a former holder is also ahead by what the next one has applied.
        let mayBeHolder = !isSource && (delegate?.channelHolder ?? endpoint.id) == endpoint.id
        // If a statement fails on one node alone, Galera expels that node, and the others have all of it.
        guard let seen = try await endpoint.removeChannel(deadline: deadline), mayBeHolder, seen.isPrimaryComponent,
            let partial = PartialTransaction(
                seen.channel, applied: seen.slavePosition,
                logged: seen.binlogPosition.restricted(to: otherDomains).gtids),
            try await readLog({ try $0.lastEntry(of: partial.gtid).flatMap { GTIDEvent($0.body) }?.isAtomic == false })
        else { return }
        memory.partialTransaction = "\(endpoint.name): \(partial). Run the rest of the statement by hand at this site"
    }

    private func makeWritable(_ endpoint: MonitoredGaleraNode) async throws {
        let wanted: SiteWritePolicy = policy
        let runsEvents = events?.run == true && wanted == .open
        var isLeased = false
        if wanted == .drill {
            // Test clients need no lease, because nobody keeps their writes.
        } else if case .held(let expiry) = lease.status {
            try await endpoint.watchdog.enforce(expiry, tolerance: SiteWriteLease.durationMin / 2)
            isLeased = true
        } else if lease.status != .notRequired {
            throw ServerControlError.wrongState(
                "the lease has expired, so this site may not take writes; check the link to the other members")
        }
        // The site may have been fenced while the node's watchdog was being armed.
        guard policy == wanted, wanted == .open || wanted == .drill else { return }
        endpoint.drift.forget()
        try await endpoint.connection.makeWritable(runsEvents: runsEvents, requiresLease: isLeased)
        endpoint.drift.settle(isReadOnly: false, at: clock.now)
        endpoint.observation?.isReadOnly = false
        if runsEvents { endpoint.observation?.runsEvents = true }
    }

    /// Fences every node at once. Throws if a node that may be in the primary component could not be fenced.
    func fence() async throws {
        let nodes = endpoints.filter { $0.isReachable && wantsReadOnly($0) != nil }
        let failed = await failures(at: nodes) { try await $0.fence() }
        let silent = endpoints.filter { !$0.isReachable }.map { (endpoint: $0, reason: $0.tracker.assessment.reason) }
        try requireNone((failed + silent).filter { !isOutside($0.endpoint) })
    }

    /// Fences the primary site for a repair. Its policy makes it writable again when the capture has started.
    func fenceUsableNodes() async throws { try requireNone(await failures(at: usableNodes) { try await $0.fence() }) }

    /// Puts the nodes' commits on disk. A node that is set to sync rarely must not stop the bridge, and gets a warning.
    func syncToDisk(_ nodes: [MonitoredGaleraNode]) async throws {
        let failed = await failures(at: nodes) { [logger] node in
            do { try await node.connection.syncToDisk() } catch let error as SQLError where error.kind == .client {
                logger.warning("\(node.name): \(error.message)")
            }
        }
        try requireNone(failed)
    }

    /// Makes every reachable node writable. The others are repaired when they return.
    func makeWritable() async throws {
        let nodes = endpoints.filter { $0.isReachable && wantsReadOnly($0) == false }
        try requireNone(await failures(at: nodes) { try await self.makeWritable($0) })
    }

    func requireNone(_ failures: [(endpoint: MonitoredGaleraNode, reason: String)]) throws {
        if failures.isEmpty { return }
        throw ServerControlError.wrongState(
            failures.map { "\($0.endpoint.name): \($0.reason)" }.joined(separator: "; "))
    }

    /// Runs `body` on several nodes concurrently.
    ///
    /// - Returns: The nodes at which it failed, and why. Their control sessions are dropped, since they may hang.
    func failures(
        at endpoints: [MonitoredGaleraNode], _ body: @escaping @Sendable (MonitoredGaleraNode) async throws -> Void
    ) async -> [(endpoint: MonitoredGaleraNode, reason: String)] {
        await withTaskGroup(of: (endpoint: MonitoredGaleraNode, reason: String)?.self) { group in
            for endpoint in endpoints {
                group.addTask {
                    do {
                        try await body(endpoint)
                        return nil
                    } catch {
                        await endpoint.connection.reconnect()
                        return (endpoint, "\(error)")
                    }
                }
            }
            var failures: [(endpoint: MonitoredGaleraNode, reason: String)] = []
            for await case let failure? in group { failures.append(failure) }
            return failures
        }
    }
}
