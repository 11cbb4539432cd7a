import ClusterCore
import Logging
import Platform
import Probes
import ReplicatedLog
import Replication

/// Which nodes belong to the site. Galera's membership decides; the configured endpoints are where discovery starts.
@NodeLoop
final class NodeDiscovery: GaleraSiteComponent {
    let site: GaleraSite

    init(_ site: GaleraSite) { self.site = site }

    /// A discovered node that has left the cluster is still polled for this long, since it may only be restarting.
    private static let absenceMax = Duration.seconds(600)
    private static let candidateAbsenceMax = Duration.seconds(5)

    /// Throws if a survey lacks a member of the cluster that may yet become usable, and know more than the others.
    func requireAllMembers(in readings: [SiteContinuity.Reading]) throws {
        let misconfigured = site.endpoints.filter { $0.verdict == .mismatched || $0.verdict == .rejecting }
            .compactMap(\.observation).filter { !$0.hasLostGTIDDomain }
        let known = (readings.map(\.resumePoint.seen) + misconfigured).map(\.nodeID)
        let members = readings.flatMap { $0.resumePoint.seen.members ?? [] }
        guard let name = members.first(where: { !$0.isArbitrator && !known.contains($0.id) })?.name else { return }
        throw ServerControlError.wrongState(
            """
            waiting for the Galera node \(name), whose binary log may be needed; start it, or check that the agent \
            can reach it
            """)
    }

    /// The newest membership that a node of this site's primary component reports.
    private var listing: (reporter: MonitoredGaleraNode, members: [GaleraMember])? {
        let reporters = site.managedNodes.filter { $0.isReachable && $0.observation?.isPrimaryComponent == true }
        let own = reporters.filter { $0.verdict != .mismatched }
        return (own.isEmpty ? reporters : own).filter { $0.observation?.members != nil }
            .max { $0.observation?.confID ?? 0 < $1.observation?.confID ?? 0 }
            .map { ($0, $0.observation?.members ?? []) }
    }

    /// The members of the cluster that the agent cannot query.
    var unreachedMembers: [GaleraMember] {
        let reached = Set(site.endpoints.filter(\.isReachable).compactMap { $0.observation?.nodeID })
        return listing?.members.filter { !$0.isArbitrator && !reached.contains($0.id) } ?? []
    }

    /// A sentence for each member of the cluster that the agent cannot fence.
    var unreachableMembers: [String] {
        guard let reporter = listing?.reporter else { return [] }
        return unreachedMembers.map { member in
            let address = member.sqlAddress(listedBy: reporter.address)
            let endpoint = site.polled.first { $0.observation?.nodeID == member.id || $0.address == address }
            return member.unreachableText(failure: endpoint?.tracker.assessment.reason)
        }
    }

    /// Whether a node is known not to be in the primary component.
    func isOutside(_ endpoint: MonitoredGaleraNode) -> Bool {
        guard let (reporter, members) = listing else { return endpoint.observation?.isPrimaryComponent == false }
        return reporter !== endpoint && isOutside(endpoint, members)
    }

    /// A node gets a new id when it restarts, so an endpoint is outside only if no unaccounted member could be that node.
    func isOutside(_ endpoint: MonitoredGaleraNode, _ members: [GaleraMember]) -> Bool {
        if let nodeID = endpoint.observation?.nodeID, !nodeID.isEmpty { return !members.contains { $0.id == nodeID } }
        let others = site.endpoints.filter { $0 !== endpoint && $0.isReachable }.compactMap { $0.observation?.nodeID }
        return members.allSatisfy { $0.isArbitrator || others.contains($0.id) }
    }

    /// Starts to poll new members, and stops polling discovered nodes that are gone. Called after each probe.
    func updateMembers() {
        guard let (reporter, members) = listing, site.endpoints.allSatisfy({ $0.probedAt != nil }) else { return }
        for member in members where !site.polled.contains(where: { $0.mayBe(member) }) {
            guard let address = member.sqlAddress(listedBy: reporter.address),
                !site.polled.contains(where: { $0.address == address })
            else { continue }
            site.add(address, as: .candidate)
        }
        let addresses = members.compactMap { $0.sqlAddress(listedBy: reporter.address) }
        for endpoint in site.polled where endpoint.origin != .configured {
            let isMember = members.contains { $0.id == endpoint.observation?.nodeID }
            if isMember || addresses.contains(endpoint.address) { endpoint.listedAt = clock.now }
            let absence = clock.now.duration(since: endpoint.listedAt)
            if site.service.isOutOfService(endpoint) { continue }
            if isDuplicate(endpoint)
                || absence > (endpoint.origin == .candidate ? Self.candidateAbsenceMax : Self.absenceMax)
            {
                remove(endpoint)
            } else if endpoint.origin == .candidate, isMember {
                adopt(endpoint)
            }
        }
    }

    /// Whether an earlier endpoint leads to the same node, as a host name and its IP address do.
    private func isDuplicate(_ endpoint: MonitoredGaleraNode) -> Bool {
        guard let nodeID = endpoint.observation?.nodeID, !nodeID.isEmpty else { return false }
        return site.endpoints.contains { $0.id < endpoint.id && $0.isReachable && $0.observation?.nodeID == nodeID }
    }

    private func adopt(_ endpoint: MonitoredGaleraNode) {
        endpoint.origin = .discovered
        site.memory.discovered.insert(endpoint.name)
        logger.notice("the Galera node \(endpoint.name) has joined the cluster; the agent manages it from now on")
        history.record("galera", "\(endpoint.name) has joined the cluster")
    }

    private func remove(_ endpoint: MonitoredGaleraNode) {
        if endpoint.origin == .discovered { history.record("galera", "\(endpoint.name) is no longer polled") }
        endpoint.origin = .removed
        endpoint.close()
        site.memory.discovered.remove(endpoint.name)
        site.memory.startedWritable.remove(endpoint.name)
    }
}

extension MonitoredGaleraNode {
    /// Whether this endpoint stands for the member. A node that restarts is listed with a new id before it answers, but with the
    /// same name and address.
    fileprivate func mayBe(_ member: GaleraMember) -> Bool {
        guard let seen = observation else { return false }
        if seen.nodeID == member.id { return true }
        let address = seen.members?.first { $0.id == seen.nodeID }?.address
        return !isReachable && seen.nodeName == member.name && address == member.address
    }
}
