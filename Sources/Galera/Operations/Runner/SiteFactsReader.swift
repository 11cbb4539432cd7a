import APIModel
import ClusterCore
import Config
import Platform
import Probes
import ReplicatedLog
import Replication

/// Collects the ``SiteFacts`` from the parts of the agent that observe the site.
@NodeLoop
final class SiteFactsReader: GaleraSiteComponent {
    private let channel: BridgeReplicaChannel
    private let monitor: SiteMonitor
    private let exporter: SiteOrphanExporter
    private let journal: SiteResyncJournal
    private var primaryLoss: StallTimer = StallTimer()
    private var primaryLostFor: Duration = .zero

    init(
        _ channel: BridgeReplicaChannel, _ monitor: SiteMonitor, _ exporter: SiteOrphanExporter,
        _ journal: SiteResyncJournal
    ) {
        self.channel = channel
        self.monitor = monitor
        self.exporter = exporter
        self.journal = journal
    }

    var site: GaleraSite { channel.site }

    /// Advances the facts that are measured over time. Call this periodically.
    func observe() {
        primaryLostFor = primaryLoss.observe(site.state == .drilling && isPrimaryLost ? "" : nil, now: clock.now)
    }

    func read(running: SiteOperation?) -> SiteFacts {
        var facts: SiteFacts = SiteFacts(id: identity.nodeID, state: site.state, primary: primary)
        facts.authority = cluster.authority
        facts.isSwitchingOver = cluster.membership[identity.number]?.voteIsLent == true
        facts.delay = applyDelay.isHeld ? .held : applyDelay.isInForce ? .scheduled : .off
        facts.isPaused = cluster.isPaused
        facts.running = running
        facts.unfinishedResync = journal.unfinished.map { _ in journal.isIntact ? .required : .writing }
        facts.hasUsableNode = site.chosen != nil
        facts.areAllNodesSynced = site.managedNodes.allSatisfy(\.verdict.isSynced)
        facts.hasAlarm = monitor.problem?.isAlarm == true
        facts.isUnproven = continuity.unproven != nil
        facts.isPrimaryUnproven = !cluster.isLeader && cluster.sourceSite?.galera?.unproven != nil
        facts.hasLogGap = continuity.record.hasLogGap == true
        facts.tablesInDoubtAtPrimary = tablesInDoubtAtPrimary
        facts.isCaughtUp = channel.applied >= cluster.committed
        facts.hasLeftoverOrphans = exporter.isResolvedWithoutUndo
        facts.awaitsAdoption = site.awaitsAdoption
        facts.isRebuilt = isRebuilt
        facts.primaryLostFor = primaryLostFor
        facts.isBacklogLarge = running == .drill(.testing) && isBacklogLarge
        return facts
    }

    private var primary: SiteFacts.PrimarySite {
        guard let other = cluster.sourceSite else { return .none }
        return cluster.recentReport(of: other.number).map { .answers(id: other.id, $0.database) }
            ?? .silent(id: other.id)
    }

    /// Either the primary site was promoted with wrong rows, or this site may have rows that the primary site has lost.
    private var tablesInDoubtAtPrimary: [String] {
        guard !cluster.isLeader else { return [] }
        let other: BridgeSiteStatus? = cluster.sourceSite.flatMap { cluster.recentReport(of: $0.number) }?.site
        let nodes: Set<String> = Set(other?.nodes.map(\.endpoint) ?? [])
        let differences: [SiteRowsStatus.Difference] = other?.rows?.differences ?? []
        let promoted: [String] = differences.filter { nodes.isSubset(of: $0.endpoints) }.map(\.table)
        let undecided: [String] = site.memory.differences?.undecided(on: site.managedNodes.map(\.name)) ?? []
        return promoted + undecided.filter { !promoted.contains($0) }
    }

    /// The old cluster's last GTID is known only once the log has arrived, up to this agent's admission.
    private var isRebuilt: Bool {
        site.expected != nil && cluster.membershipLSN <= cluster.committed && !site.hasExpectedCluster
            && site.endpoints.contains { $0.verdict == .mismatched }
    }

    /// Without a witness, a silent primary site may only be cut off, so an administrator decides.
    private var isPrimaryLost: Bool {
        if cluster.resumingPrimary != nil { return false }
        let reports: [PeerStatusReport] = cluster.otherSites.filter { $0.role.votes }.compactMap {
            cluster.recentReport(of: $0.number)
        }
        guard reports.isEmpty else { return !reports.contains(where: \.mayLead) }
        return !site.lease.awaitsRestart
            && cluster.others.contains { $0.isWitness && cluster.recentReport(of: $0.number) != nil }
    }

    private var isBacklogLarge: Bool {
        let bytes: UInt64 = cluster.log.segments.dropLast().filter { $0.last > channel.applied }
            .reduce(0) { $0 + $1.fileBytes }
        return channel.applied > .zero && bytes > UInt64(configuration.wal.maxSizeMB) << 19
    }
}
