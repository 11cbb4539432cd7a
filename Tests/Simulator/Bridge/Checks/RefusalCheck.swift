import APIModel
import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import Reconciler
import Replication

/// Checks that the reason for a refusal is true.
///
/// Each phrase that names a condition must have held a moment ago, since agents judge other sites by their reports. Any
/// other reason needs a bridge that is not healthy, or another action that explains it.
@NodeLoop
final class RefusalCheck {
    /// The state of the bridge when a command was issued.
    struct Issue {
        let time: ClusterCore.Instant
        let wasCalm: Bool
    }

    private struct Claim {
        let phrases: [String]
        /// Whether the phrases are about the site that refuses, rather than any.
        var isAboutOwnSite: Bool = true
        let holds: @NodeLoop (ModelSite) -> Bool
    }

    private static let isBeingAdopted: Claim = Claim(phrases: ["this site is being adopted"], isAboutOwnSite: false) {
        $0.backend.adoptionStatus.state == .running
    }
    private static let leads: Claim = Claim(phrases: ["this site leads", "this is the primary site"]) {
        $0.cluster.isLeader || [.primary, .promoting, .draining].contains($0.state)
    }

    private static let claims: [Claim] = [
        leads,
        Claim(
            phrases: ["works, so nothing has to be lost", "is the primary already"],
            isAboutOwnSite: false
        ) {
            $0.cluster.isLeader
        },
        Claim(phrases: ["is in a drill"], isAboutOwnSite: false) { $0.isInDrill },
        Claim(phrases: ["this site is in a drill", "drill is still ending"]) {
            ![.none, .finished].contains($0.backend.drillStatus.state)
        },
        Claim(phrases: ["has no drill"]) { $0.backend.drillStatus.state == .none },
        Claim(phrases: [" is held"], isAboutOwnSite: false) { $0.node.applyDelay.isHeld },
        Claim(phrases: [" is delayed"], isAboutOwnSite: false) {
            $0.node.applyDelay.isInForce || $0.cluster.membership.members.contains(where: \.isDelayed)
        },
        Claim(phrases: ["has no older data"]) { !$0.node.applyDelay.isInForce },
        Claim(phrases: ["has already applied"]) { $0.node.applyDelay.isInForce },
        isBeingAdopted,
        Claim(phrases: ["a reload of this site is in", "a reload is in progress"], isAboutOwnSite: false) {
            $0.backend.reloadStatus.state == .running && $0.backend.reloadStatus.resync == nil
        },
        Claim(
            phrases: ["a resynchronisation of this site is in", "a resynchronisation is in progress"],
            isAboutOwnSite: false
        ) {
            $0.backend.reloadStatus.state == .running && $0.backend.reloadStatus.resync != nil
        },
        Claim(phrases: ["data is being replaced"]) { $0.backend.reloadStatus.state == .running },
        Claim(phrases: ["no operation is in progress"]) { !$0.hasOperation },
        Claim(phrases: ["no other node of this site can take over"]) { site in
            let nodes: [GaleraNodeStatus] = site.backend.details.bridge?.sites[0].nodes ?? []
            return nodes.count { ["healthy", "degraded"].contains($0.verdict) && $0.reason?.isEmpty != false } < 2
                || site.backend.warnings.contains { $0.code == .nodeOutOfService }
        },
    ]

    /// How old the knowledge of an agent about another may be.
    private static let reportAgeMax: Duration = .seconds(4)

    private let bridge: ModelBridge
    private let clients: BridgeClients
    /// When each claim last held, by its first phrase and the site.
    private var lastHeld: [[String]: ClusterCore.Instant] = [:]
    private var adoptions: [String: SiteDataReloadStatus.State] = [:]
    private var lastDisturbance: ClusterCore.Instant = .zero
    var faultsInProgress: Int = 0 { didSet { noteDisturbance() } }

    init(_ bridge: ModelBridge, _ clients: BridgeClients) {
        self.bridge = bridge
        self.clients = clients
    }

    /// Call this when something changes that the agents learn only from their next probes and reports.
    func noteDisturbance() { lastDisturbance = bridge.clock.now }

    /// Notes which claims hold. The last one is too costly for that, and is judged only when a command is issued.
    func poll() { note(Self.claims.dropLast()) }

    private func note(_ claims: some Sequence<Claim>) {
        for site in bridge.sites where site.admission == nil {
            for claim in claims where claim.holds(site) { lastHeld[[claim.phrases[0], site.id]] = bridge.clock.now }
            // An adoption that has nothing to do begins and ends between two polls.
            let adoption: SiteDataReloadStatus.State = site.backend.adoptionStatus.state
            if adoptions.updateValue(adoption, forKey: site.id) != adoption, adoption == .finished {
                lastHeld[[Self.isBeingAdopted.phrases[0], site.id]] = bridge.clock.now
            }

        }
    }

    func willIssue() -> Issue {
        note(Self.claims)
        let isQuiet: Bool = faultsInProgress == 0 && bridge.clock.now > lastDisturbance + Self.reportAgeMax
        lastDisturbance = bridge.clock.now
        return Issue(time: bridge.clock.now, wasCalm: isQuiet && bridge.isHealthy)
    }

    func hasLed(_ site: ModelSite) -> Bool {
        poll()
        return hasHeld(Self.leads, at: site, since: bridge.clock.now)
    }

    func check(_ reason: String, of command: BridgeCommand, at site: ModelSite, _ issue: Issue) {
        note(Self.claims)
        let stated: String = reason.replacing("if this site leads", with: "")
        let made: [Claim] = Self.claims.filter { $0.phrases.contains(where: stated.contains) }
        let isTrue: Bool =
            made.isEmpty
            ? !(issue.wasCalm && lastDisturbance == issue.time && bridge.isHealthy)
            : made.allSatisfy { claim in
                (claim.isAboutOwnSite ? [site] : bridge.sites).contains { hasHeld(claim, at: $0, since: issue.time) }
            }
        if !isTrue { clients.report("I29: \(command) at \(site.id) is refused with an untrue reason: \(reason)") }
    }

    private func hasHeld(_ claim: Claim, at site: ModelSite, since time: ClusterCore.Instant) -> Bool {
        lastHeld[[claim.phrases[0], site.id]].map { $0 + Self.reportAgeMax >= time } ?? false
    }
}
