import ClusterCore
import Logging
import Platform
import Probes
import ReplicatedLog
import Replication

/// What an agent has learned about its site, and keeps across restarts.
struct PersistedSiteState: Codable, Sendable, Equatable {
    /// `host:port` of the nodes that were discovered.
    var discovered: Set<String> = []
    /// `host:port` of the nodes that last started without `read_only`.
    var startedWritable: Set<String> = []
    /// The position in the GTID domains of third-party sources when the agent first saw the site, or last reloaded it.
    var foreignBaseline: GTIDState?
    /// True from a persistent applier error until the site replicates again. Local writes in that time count as manual
    /// fixes.
    var isApplierStopped: Bool?
    /// Describes a ``PartialTransaction``. No replica channel starts until an administrator has completed it.
    var partialTransaction: String?
    /// `host:port` of the nodes whose binary log turned itself off.
    var quarantined: Set<String>?
    /// `host:port` of the nodes that an administrator has taken out of service.
    var outOfService: Set<String>?
    /// `host:port` of the primary site's nodes that an administrator has made read-only during a pause.
    var leftReadOnly: Set<String>?
    /// `host:port` of the nodes on which the agent has turned `gtid_strict_mode` off for a repair.
    var strictModeSuspended: Set<String>?
    var nodeConsistency: InconsistentNodeDetector?
    /// `host:port` of the node that was chosen last.
    var lastChosen: String?
    var bootstrapCandidate: BootstrapCandidate?
    /// The last era in which the site was made the primary. It had no orphans then.
    var promotedInEra: UInt64?
    /// Each node's channels and replicas at its last probe, by `host:port`.
    var nativeReplication: [String: NativeReplication]?
    /// What the other sites' agents last reported, by `node.id`.
    var otherSites: [String: SiteTopology]?
    /// What the site has applied of the other sites' writes. Set only while `gtid_slave_pos` cannot be trusted.
    var provenPosition: GTIDState?
    /// Identifies the latest reload or resynchronisation in the API.
    var transferID: String?
}

/// Which nodes belong to the site. Galera's membership decides; the configured endpoints are where discovery starts.
extension GaleraSite {
    /// A discovered node that has left the cluster is still polled for this long, since it may only be restarting.
    private static let absenceMax = Duration.seconds(600)
    private static let candidateAbsenceMax = Duration.seconds(5)

    /// The endpoints that the agent may change. (I22)
    var managedNodes: [MonitoredGaleraNode] { endpoints.filter { $0.observation.map(isForeign) != true } }

    var usableNodes: [MonitoredGaleraNode] { endpoints.filter(\.verdict.isUsable) }

    /// Throws if a survey lacks a member of the cluster that may yet become usable, and know more than the others.
    func requireAllMembers(in readings: [SiteContinuity.Reading]) throws {
        let misconfigured = endpoints.filter { $0.verdict == .mismatched || $0.verdict == .rejecting }
            .compactMap(\.observation).filter { !$0.hasLostGTIDDomain }
        let known = (readings.map(\.route.seen) + misconfigured).map(\.nodeID)
        let members = readings.flatMap { $0.route.seen.members ?? [] }
        guard let name = members.first(where: { !$0.isArbitrator && !known.contains($0.id) })?.name else { return }
        throw ServerControlError.wrongState(
            """
            waiting for the Galera node \(name), whose binary log may be needed; start it, or check that the agent \
            can reach it
            """)
    }

    /// Fences a site that seems to lack its own writes, and throws while a member is missing that may show a crash.
    func confirmSetBack(by readings: [SiteContinuity.Reading]) async throws {
        try await fenceUsableNodes()
        try requireAllMembers(in: readings)
    }

    /// Whether a node belongs to another cluster, as after a stretched cluster was split. A new UUID alone does not
    /// show that: this site's own nodes get one from a bootstrap without `grastate.dat`.
    func isForeign(_ seen: GaleraObservation) -> Bool {
        let membership = cluster.knownMembership
        guard let own = membership[identity.number]?.galera, seen.stateID != own.stateID else { return false }
        return seen.domain != own.domain || membership.members.contains { $0.galera?.stateID == seen.stateID }
            || seen.clusterName != chosen?.observation?.clusterName ?? seen.clusterName
    }

    /// The newest membership that a node of this site's primary component reports.
    private var listing: (reporter: MonitoredGaleraNode, members: [GaleraMember])? {
        let reporters = managedNodes.filter { $0.isReachable && $0.observation?.isPrimaryComponent == true }
        let own = reporters.filter { $0.verdict != .mismatched }
        return (own.isEmpty ? reporters : own).filter { $0.observation?.members != nil }
            .max { $0.observation?.confID ?? 0 < $1.observation?.confID ?? 0 }
            .map { ($0, $0.observation?.members ?? []) }
    }

    /// The members of the cluster that the agent cannot query.
    var unreachedMembers: [GaleraMember] {
        let reached = Set(endpoints.filter(\.isReachable).compactMap { $0.observation?.nodeID })
        return listing?.members.filter { !$0.isArbitrator && !reached.contains($0.id) } ?? []
    }

    /// A sentence for each member of the cluster that the agent cannot fence.
    var unreachableMembers: [String] {
        guard let reporter = listing?.reporter else { return [] }
        return unreachedMembers.map { member in
            let address = member.sqlAddress(listedBy: reporter.address)
            let endpoint = polled.first { $0.observation?.nodeID == member.id || $0.address == address }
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
        let others = endpoints.filter { $0 !== endpoint && $0.isReachable }.compactMap { $0.observation?.nodeID }
        return members.allSatisfy { $0.isArbitrator || others.contains($0.id) }
    }

    /// Starts to poll new members, and stops polling discovered nodes that are gone. Called after each probe.
    func updateMembers() {
        guard let (reporter, members) = listing, endpoints.allSatisfy({ $0.probedAt != nil }) else { return }
        for member in members where !polled.contains(where: { $0.mayBe(member) }) {
            guard let address = member.sqlAddress(listedBy: reporter.address),
                !polled.contains(where: { $0.address == address })
            else { continue }
            add(address, as: .candidate)
        }
        let addresses = members.compactMap { $0.sqlAddress(listedBy: reporter.address) }
        for endpoint in polled where endpoint.origin != .configured {
            let isMember = members.contains { $0.id == endpoint.observation?.nodeID }
            if isMember || addresses.contains(endpoint.address) { endpoint.listedAt = clock.now }
            let absence = clock.now.duration(since: endpoint.listedAt)
            if isOutOfService(endpoint) { continue }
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
        return endpoints.contains { $0.id < endpoint.id && $0.isReachable && $0.observation?.nodeID == nodeID }
    }

    private func adopt(_ endpoint: MonitoredGaleraNode) {
        endpoint.origin = .discovered
        memory.discovered.insert(endpoint.name)
        logger.notice("the Galera node \(endpoint.name) has joined the cluster; the agent manages it from now on")
        history.record("galera", "\(endpoint.name) has joined the cluster")
    }

    private func remove(_ endpoint: MonitoredGaleraNode) {
        if endpoint.origin == .discovered { history.record("galera", "\(endpoint.name) is no longer polled") }
        endpoint.origin = .removed
        endpoint.close()
        memory.discovered.remove(endpoint.name)
        memory.startedWritable.remove(endpoint.name)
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
