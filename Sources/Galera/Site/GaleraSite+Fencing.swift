import ClusterCore
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import Replication

/// Keeps `read_only` on each node as the bridge wants it.
extension GaleraSite {
    /// The nodes that have answered before, without servers that have another site's GTID domain.
    var ownNodes: [SiteEndpoint] { endpoints.filter { $0.observation.map { $0.domain == expected?.domain } == true } }
    var ownReachableNodes: [SiteEndpoint] { ownNodes.filter(\.isReachable) }

    /// Nil leaves the node as it is.
    private func wantsReadOnly(_ endpoint: SiteEndpoint) -> Bool? {
        guard let seen = endpoint.observation else { return nil }
        // Another server may have taken over the address of a discovered node.
        if endpoint.origin != .configured, seen.domain != expected?.domain { return nil }
        if isQuarantined(endpoint) { return true }
        switch policy {
        case .untouched, .asFound: return nil
        case .closed: return true
        case .open:
            switch delegate?.leaseStatus {
            case .heldBy: return true
            case .missing, nil: return nil
            case .held, .notRequired: return isInCapturedCluster(endpoint) ? false : nil
            }
        }
    }

    /// What a node of another cluster, or of a split-off part of this one, commits would not be shipped.
    private func isInCapturedCluster(_ endpoint: SiteEndpoint) -> Bool {
        guard let seen = endpoint.observation, seen.isPrimaryComponent, seen.stateID == expected?.stateID else {
            return false
        }
        return chosen?.observation?.members?.contains { $0.id == seen.nodeID } ?? true
    }

    /// Sets `read_only`, and removes a channel that is not the holder's: a node that comes back needs both.
    func repair(_ endpoint: SiteEndpoint, _ seen: GaleraObservation) {
        let wanted = wantsReadOnly(endpoint)
        let isStrayChannel = seen.channel != nil && delegate?.mayHaveChannel(endpoint.id) == false
        let isWrong = wanted.map { $0 != seen.isReadOnly || $0 && seen.runsEvents } ?? false
        guard endpoint.repairing == nil, isWrong || isStrayChannel else { return }
        endpoint.repairing = Task { [weak self, logger] in
            do {
                if isStrayChannel { try await ChannelControl.remove(at: endpoint) }
                if let wanted, let self, wantsReadOnly(endpoint) == wanted {
                    if wanted { try await Self.fence(endpoint) } else { try await makeWritable(endpoint) }
                }
            } catch {
                logger.warning(
                    "cannot set read_only or replication at \(endpoint.name); check the grants of the agent's account",
                    metadata: ["error": "\(error)"])
                endpoint.control.abandon()
            }
            endpoint.repairing = nil
        }
    }

    /// Also stops events: their accounts may ignore `read_only`.
    static func fence(_ endpoint: SiteEndpoint) async throws(SQLError) {
        try await endpoint.control.run(deadline: .seconds(8)) { session throws(SQLError) in
            try EventScheduler.switchEvents(on: false, session)
            try session.query("SET SESSION lock_wait_timeout=6")
            try session.query("SET GLOBAL read_only = ON")
        }
        endpoint.wasSet(readOnly: true, runsEvents: false)
    }

    private func makeWritable(_ endpoint: SiteEndpoint) async throws {
        let runsEvents = events?.run == true
        var isLeased = false
        if case .held(let expiry) = delegate?.leaseStatus {
            try await endpoint.watchdog.enforce(expiry, tolerance: SiteLease.durationMin / 2)
            isLeased = true
        } else if delegate?.leaseStatus != .notRequired {
            throw ControlError.wrongState("the lease has expired")
        }
        // The site may have been fenced while the node was armed.
        guard policy == .open else { return }
        try await endpoint.control.run(deadline: .seconds(8)) { [isLeased] session throws(SQLError) in
            if isLeased { return try NodeWatchdog.makeWritable(runsEvents: runsEvents, session) }
            if runsEvents { try EventScheduler.switchEvents(on: true, session) }
            try session.query("SET GLOBAL read_only = OFF")
        }
        endpoint.wasSet(readOnly: false, runsEvents: runsEvents ? true : nil)
    }

    /// Fences every node at once.
    ///
    /// - Returns: a sentence for each node that may be in the primary component, and could not be fenced.
    func fence() async -> [String] {
        let nodes = endpoints.filter { $0.isReachable && wantsReadOnly($0) != nil }
        let failed = await failures(at: nodes) { try await Self.fence($0) }
        let silent = endpoints.filter { !$0.isReachable }.map { (endpoint: $0, reason: $0.tracker.assessment.reason) }
        return (failed + silent).filter { !isOutside($0.endpoint) }.map { "\($0.endpoint.name): \($0.reason)" }
    }

    /// Makes every node writable that answers. The others follow when they do.
    ///
    /// - Returns: a sentence for each node at which it failed.
    func makeWritable() async -> [String] {
        let nodes = endpoints.filter { $0.isReachable && wantsReadOnly($0) == false }
        return await failures(at: nodes) { try await self.makeWritable($0) }.map { "\($0.endpoint.name): \($0.reason)" }
    }

    /// Does something at several nodes at once.
    ///
    /// - Returns: where it failed, and why; a session that hangs there is dropped.
    func failures(
        at endpoints: [SiteEndpoint], _ body: @escaping @Sendable (SiteEndpoint) async throws -> Void
    ) async -> [(endpoint: SiteEndpoint, reason: String)] {
        await withTaskGroup(of: (endpoint: SiteEndpoint, reason: String)?.self) { group in
            for endpoint in endpoints {
                group.addTask {
                    do {
                        try await body(endpoint)
                        return nil
                    } catch {
                        endpoint.control.abandon()
                        return (endpoint, "\(error)")
                    }
                }
            }
            var failures: [(endpoint: SiteEndpoint, reason: String)] = []
            for await case let failure? in group { failures.append(failure) }
            return failures
        }
    }
}
