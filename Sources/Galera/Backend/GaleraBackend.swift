import APIModel
import ClusterCore
import Config
import Foundation
import Logging
import MariaDBClient
import MariaDBWire
import Orphans
import Platform
import Probes
import Proxy
import Reconciler
import ReplicatedLog
import Replication
import Verification
import WANLink

/// The Galera cluster at one site of a bridge, and everything that is done with it.
@NodeLoop
package final class GaleraBackend: DatabaseBackend, NodeComponent {
    package let environment: NodeEnvironment
    let bridge: BridgeDriver
    let leadership: Leadership
    let verification: BridgeVerification
    /// Loads the other site's data.
    let reload: SiteReload
    /// Gives this site's data to the other one.
    private lazy var copies = SiteCopyServer(bridge, directory: configuration.node.dataDirectory, logger: logger) {
        [weak self] in try await self?.skipLostBinlogs()
    }
    /// Leadership is on its way to the other site.
    var switching: Task<Void, Never>?

    private static let eventsKey = "site_events"
    private static let memoryKey = "site_memory"

    var consensus: Consensus { leadership.consensus }

    package init(_ leadership: Leadership, relayServer: BinlogServer) throws {
        environment = leadership.environment
        bridge = try BridgeAssembly(
            configuration: environment.configuration, threads: environment.threads, logger: environment.logger
        ).makeDriver(environment.identity, leadership: leadership, relayServer: relayServer)
        self.leadership = leadership
        verification = BridgeVerification(environment, bridge)
        reload = SiteReload(environment, bridge)
        consensus.source = bridge.capture
        bridge.reconciler.executor = self
        cluster.subscribe { [weak self] in self?.handle($0) }
        bridge.delegate = self
    }

    package var traits: BackendTraits {
        var traits = BackendTraits()
        traits.outlivesAgent = true
        traits.rebuildsAutomatically = false
        traits.gatewayRefusal = (
            write: "this node bridges a Galera cluster; write to the cluster itself",
            read: "This node bridges a Galera cluster; read from the cluster itself."
        )
        return traits
    }

    /// Keeps this site the primary while its agent restarts.
    package func prepareToStop() async { await bridge.lease.extendForRestart() }

    package func start() {
        do { bridge.site.events = try history.store.load(SiteEvents.self, Self.eventsKey) } catch {
            logger.warning("cannot read which events are switched off", metadata: ["error": "\(error)"])
        }
        do { bridge.site.memory = try history.store.load(SiteMemory.self, Self.memoryKey) ?? SiteMemory() } catch {
            logger.warning(
                "cannot read the list of discovered Galera nodes; discovery starts again from [[galera.endpoint]]",
                metadata: ["error": "\(error)"])
        }
        bridge.begin()
    }

    package func reconcile() {
        bridge.runPeriodicTasks()
        reload.runIfNeeded()
        settleVotes()
    }

    package func stop() {
        verification.stop()
        bridge.end()
        copies.stop()
        reload.stop()
        switching?.cancel()
    }

    // MARK: The log

    package var appliedLSN: LSN { bridge.isSource ? cluster.committed : bridge.applied }

    private func handle(_ event: ClusterEvent) {
        if case .report(let peer) = event, let report = cluster.reports[peer]?.content {
            heard(report, fromLeader: peer == cluster.leader)
        }
        guard case .raft(let notice) = event else { return }
        if case .transferAborted(_, let obstacle) = notice { bridge.handle(.handOverFailed(reason: obstacle.text)) }
        if case .diverged(let lsn, _) = notice { bridge.handle(.logDiverged(at: lsn)) }
    }

    // MARK: Leadership

    package func leadershipChanged(to view: LeadershipView) { bridge.reconciler.leadershipChanged(to: view) }
    package func obstacle(toRemoving id: String) -> String? { bridge.lease.obstacle(toRemoving: id) }

    /// A switchover lends a vote, and a site that votes alone counts as the one that took the last writes.
    package var roleChangeObstacle: String? {
        guard !isPrimary || cluster.membership.members.contains(where: { $0.voteIsLent == true }) else { return nil }
        return "a bridge's roles change only while its primary site takes writes and no switchover runs"
    }

    package func stepDown(to target: NodeNumber?, abandoning: Bool) {
        bridge.handle(abandoning ? .abandon(target: target) : .stepDown(target: target))
    }

    // MARK: Status

    package var state: ServingState { bridge.bridge.state.serving }
    package var lagSeconds: Double? { bridge.lagSeconds }
    package var status: NodeStatus.Database { bridge.databaseStatus }
    package var health: Health { bridge.health }
    package var warnings: [String] { bridge.warnings + [reload.warning, voteWarning].compactMap { $0 } }
    package var orphans: OrphanExport? { bridge.orphans }
    package var comparison: (any RowComparison)? { verification }

    package var problem: MemberProblem? {
        if let fault = environment.logDisk.fault { return MemberProblem(stall: fault, leads: false) }
        guard let problem = bridge.problem else { return nil }
        if reload.status.state == .running {
            return MemberProblem(reason: problem.reason, action: "loading the other site's data")
        }
        return MemberProblem(reason: problem.reason, action: problem.action, advice: problem.advice)
    }

    package var details: BackendDetails {
        var details = BackendDetails()
        details.missesWrites = bridge.problem?.isAlarm ?? false
        details.bridge = bridgeStatus
        details.endpoints = bridge.endpointHealth
        return details
    }

    private var bridgeStatus: BridgeStatus {
        let others = cluster.others
        return BridgeStatus(
            sites: [bridge.siteStatus(configuration.node.site)]
                + others.compactMap { cluster.reports[$0.number]?.content.site },
            links: others.map(linkStatus))
    }

    private func linkStatus(_ member: Member) -> BridgeLinkStatus {
        let link = peers.linkState(of: member.number)
        let contact = cluster.lastHeard[member.number].map { clock.now.duration(since: $0) }
        return BridgeLinkStatus(
            member: member.id, connected: link?.controlConnected ?? false,
            roundTripMS: link?.roundTrip.map { $0 / .milliseconds(1) },
            behind: cluster.progress(of: member.number).map {
                cluster.last - min($0.match, cluster.last)
            },
            lastContactMS: contact.map { UInt64($0 / .milliseconds(1)) })
    }

    // MARK: Other members, and this host's proxy

    package func fill(_ report: inout PeerReport) {
        report.sql = bridge.writableNode?.description
        report.site = bridge.siteStatus(configuration.node.site)
        report.replicated = bridge.replicatedPosition.description
        report.nodeTLS = configuration.proxy.databaseTLS != .off
        report.siteEvents = bridge.isSource ? bridge.site.events : nil
    }

    func heard(_ report: PeerReport, fromLeader: Bool) {
        bridge.otherSites = cluster.otherSites.compactMap { member in
            let report = cluster.reports[member.number]?.content
            let held = (report?.site?.nodes ?? []).compactMap { GTIDPosition($0.gtid) }
            return held.isEmpty
                ? nil : ForeignDomains.Site(held: held, replicated: report?.replicated.flatMap { GTIDPosition($0) })
        }
        guard fromLeader else { return }
        bridge.primarySiteCommitted(through: report.applied)
        verification.heard(report.verification)
        guard let events = report.siteEvents, bridge.site.events != events else { return }
        bridge.site.events = events
        siteEventsChanged(events)
    }

    package func answer(_ request: PeerRequest) async -> PeerAnswer? {
        guard case .site(_, let request) = request else { return nil }
        return await verification.fed.answer(request)
    }

    package var administration: SQLConfiguration? { bridge.site.chosen.map(bridge.login(to:)) }
    package var remoteDomains: Set<UInt32>? { bridge.otherDomains }

    package func openCopy(for id: String) -> CopyStream { copies.open(for: id) }

    package var tunnelTarget: TunnelTarget {
        bridge.site.chosen.map { .database(PeerAddress(host: $0.host, port: $0.port)) }
            ?? .refused("\(identity.nodeID) has no healthy Galera node at the moment")
    }

    /// Until when this host's proxy may send commands to the primary site; nil if no other site can take over automatically.
    package var leaseExpiry: ClusterCore.Instant? {
        switch bridge.lease.status {
        case .notRequired: return nil
        case .held(let expiry): return expiry
        case .heldBy: return .zero
        case .missing:
            guard let leader = cluster.leader, let heard = cluster.lastHeard[leader] else { return .zero }
            return leader == identity.number ? .zero : heard + bridge.lease.duration
        }
    }

    package var resultSettings: QueryResultSettings? { bridge.resultSettings }

    package var writableAddress: BackendAddress? { bridge.writableNode.map { .tcp(host: $0.host, port: $0.port) } }

    package var readableAddress: (address: BackendAddress, secondsBehind: Int)? {
        bridge.readableNode.map { (.tcp(host: $0.host, port: $0.port), Int(bridge.channel?.secondsBehind ?? 0)) }
    }
}

extension GaleraBackend: BridgeDriverDelegate, RoleExecutor {
    package typealias Machine = Bridge

    package func willApply(_ effects: BridgeEffects) { bridge.willApply(effects) }
    package func perform(_ action: BridgeAction) async throws -> BridgeOutcome { try await bridge.perform(action) }
    package func failed(_ action: BridgeAction, _ error: any Error) -> BridgeOutcome { bridge.failed(action, error) }
    package var vetoesLeadership: Bool { bridge.lease.awaitsRestart }
    package func effectiveLeadership(_ view: LeadershipView) -> LeadershipView { bridge.effectiveLeadership(view) }

    package func report(_ notice: BridgeNotice) {
        let note = bridge.named(notice)
        if note.kind == .drainFailed { leadership.transferEnded(.notDrained(reason: note.reason)) }
        // What is tried again and again is said once.
        guard note != bridge.lastNote else { return }
        bridge.lastNote = note
        switch note.kind {
        case .diverged, .needsCopy, .applierStopped: logger.critical("\(note.text)")
        case .captureLost, .channelLost, .drainFailed, .fenced, .noEndpoint:
            logger.warning("\(note.text)")
        case .capturing, .following, .promoted, .drained: logger.notice("\(note.text)")
        }
        history.record("site.\(note.kind.rawValue)", note.text)
        switch note.kind {
        case .promoted, .drained, .following: peers.sendReport()
        case .drainFailed, .diverged, .needsCopy, .applierStopped, .captureLost, .channelLost, .fenced, .noEndpoint,
            .capturing:
            break
        }
    }

    package func bridgeRecorded(_ kind: String, _ reason: String) { history.record(kind, reason) }

    package func siteMemoryChanged(_ memory: SiteMemory) {
        history.later { [key = Self.memoryKey] in try $0.save(memory, as: key) }
    }

    /// This site may be the next primary, or be it again when this agent has been restarted.
    package func siteEventsChanged(_ events: SiteEvents) {
        history.later { [key = Self.eventsKey] in try $0.save(events, as: key) }
    }
}

extension BridgeNotice {
    /// For the log. docs/messages.md explains these lines.
    package var text: String {
        let event =
            switch kind {
            case .capturing: "reading the transactions of this site"
            case .captureLost: "cannot read the transactions of this site"
            case .following: "this site receives the other site's transactions"
            case .channelLost: "this site receives no transactions"
            case .applierStopped: "this site cannot apply a transaction"
            case .promoted: "this site takes writes"
            case .drained: "this site takes no more writes"
            case .drainFailed: "cannot hand over to the other site"
            case .fenced: "closing this site for writes"
            case .diverged: "this site has diverged"
            case .needsCopy: "this site needs a copy"
            case .noEndpoint: "no Galera node can be used"
            }
        return "\(event): \(reason)"
    }
}
