import APIModel
import ClusterCore
import Foundation
import Keeper
import Logging
import NodeRuntime
import Probes
import Proxy
import ReplicatedLog
import Verification
import WANLink

/// The Galera cluster at one site of a bridge, and everything that is done with it.
@NodeLoop
final class ServedSite: Served, Leadable, NodePart {
    let context: NodeContext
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

    init(_ bridge: BridgeDriver, leadership: Leadership) {
        context = leadership.context
        self.bridge = bridge
        self.leadership = leadership
        verification = BridgeVerification(context, bridge)
        reload = SiteReload(context, bridge)
        leadership.writer = self
        bridge.delegate = self
    }

    func start() {
        do { bridge.site.events = try context.store.load(SiteEvents.self, Self.eventsKey) } catch {
            logger.warning("cannot read which events are switched off", metadata: ["error": "\(error)"])
        }
        do { bridge.site.memory = try context.store.load(SiteMemory.self, Self.memoryKey) ?? SiteMemory() } catch {
            logger.warning(
                "cannot read the list of discovered Galera nodes; discovery starts again from [[galera.endpoint]]",
                metadata: ["error": "\(error)"])
        }
        bridge.begin()
    }

    func runPeriodicTasks() {
        bridge.runPeriodicTasks()
        reload.runIfNeeded()
        settleVotes()
    }

    func stop() {
        verification.stop()
        bridge.end()
        copies.stop()
        reload.stop()
        switching?.cancel()
    }

    // MARK: The log

    var intake: LogIntake { bridge.capture.intake }
    var appliedLSN: LSN { bridge.isSource ? consensus.raft.committed : bridge.applied }

    func committed(through lsn: LSN) { bridge.capture.committed(through: lsn) }

    func noticed(_ notice: RaftNotice) {
        if case .roleChanged(.leader, _, _, _) = notice { bridge.capture.detach() }
        if case .transferAborted(_, let obstacle) = notice { bridge.handle(.handOverFailed(reason: obstacle.text)) }
        if case .diverged(let lsn, _) = notice { bridge.handle(.logDiverged(at: lsn)) }
    }

    // MARK: Leadership

    var isPrimary: Bool { state == .primary }
    func leadershipChanged(to view: LeadershipView) { bridge.leadershipChanged(to: view) }
    func prepareHandover() {}

    func stepDown(to target: NodeNumber?, abandoning: Bool) {
        bridge.handle(abandoning ? .abandon(target: target) : .stepDown(target: target))
    }

    // MARK: Status

    var state: ServingState { bridge.bridge.state.serving }
    var lagSeconds: Double? { bridge.lagSeconds }
    var status: NodeStatus.Database { bridge.databaseStatus }
    var health: Health { bridge.health }
    var warnings: [String] { bridge.warnings + [reload.warning, voteWarning].compactMap { $0 } }
    var orphans: OrphanExport? { bridge.orphans }
    var comparison: (any RowComparison)? { verification }

    var problem: MemberProblem? {
        guard let problem = bridge.problem else { return nil }
        if reload.status.state == .running {
            return MemberProblem(reason: problem.reason, action: "loading the other site's data")
        }
        return MemberProblem(reason: problem.reason, action: problem.action, advice: problem.advice)
    }

    var bridgeStatus: BridgeStatus {
        let others = context.others
        return BridgeStatus(
            sites: [bridge.siteStatus(configuration.node.site)]
                + others.compactMap { context.reports[$0.number]?.content.site },
            links: others.map(linkStatus))
    }

    private func linkStatus(_ member: Member) -> BridgeLinkStatus {
        let link = context.network.linkState(of: member.number)
        let contact = context.lastHeard[member.number].map { Consensus.now.duration(since: $0) }
        return BridgeLinkStatus(
            member: member.id, connected: link?.controlConnected ?? false,
            roundTripMS: link?.roundTrip.map { $0 / .milliseconds(1) },
            behind: consensus.raft.progress(of: member.number).map {
                consensus.raft.last - min($0.match, consensus.raft.last)
            },
            lastContactMS: contact.map { UInt64($0 / .milliseconds(1)) })
    }

    // MARK: Other members, and this host's proxy

    func fill(_ report: inout PeerReport) {
        report.sql = bridge.writableNode?.description
        report.site = bridge.siteStatus(configuration.node.site)
        report.replicated = bridge.replicatedPosition.description
        report.nodeTLS = configuration.proxy.databaseTLS != .off
        report.siteEvents = bridge.isSource ? bridge.site.events : nil
    }

    func heard(_ report: PeerReport, fromLeader: Bool) {
        bridge.otherSites = context.otherSites.compactMap { member in
            let report = context.reports[member.number]?.content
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

    func openCopy(for id: String) -> CopyStream { copies.open(for: id) }

    var tunnelTarget: TunnelTarget {
        bridge.site.chosen.map { .database(PeerAddress(host: $0.host, port: $0.port)) }
            ?? .refused("\(identity.nodeID) has no healthy Galera node at the moment")
    }

    /// Until when this host's proxy may send commands to the primary site; nil if no other site can take over automatically.
    var leaseExpiry: ClusterCore.Instant? {
        switch bridge.lease.status {
        case .notRequired: return nil
        case .held(let expiry): return expiry
        case .heldBy: return .zero
        case .missing:
            guard let leader = consensus.raft.leader, let heard = context.lastHeard[leader] else { return .zero }
            return leader == identity.number ? .zero : heard + bridge.lease.duration
        }
    }

    var resultSettings: ResultSettings? { bridge.resultSettings }

    var writableAddress: BackendAddress? { bridge.writableNode.map { .tcp(host: $0.host, port: $0.port) } }

    var readableAddress: (address: BackendAddress, secondsBehind: Int)? {
        bridge.readableNode.map { (.tcp(host: $0.host, port: $0.port), Int(bridge.channel?.secondsBehind ?? 0)) }
    }
}

extension ServedSite: BridgeDriverDelegate {
    func databaseMayLead(_ able: Bool) { leadership.setMayLead(able) }
    func databaseResigns(_ reason: String) { leadership.resign(reason) }

    func bridgeReported(_ note: BridgeNotice) {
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
        context.record("site.\(note.kind.rawValue)", note.text)
        switch note.kind {
        case .promoted, .drained, .following: context.sendReport()
        case .drainFailed, .diverged, .needsCopy, .applierStopped, .captureLost, .channelLost, .fenced, .noEndpoint,
            .capturing:
            break
        }
    }

    func bridgeRecorded(_ kind: String, _ reason: String) { context.record(kind, reason) }

    func siteMemoryChanged(_ memory: SiteMemory) {
        context.history.later { [key = Self.memoryKey] in try $0.save(memory, as: key) }
    }

    /// This site may be the next primary, or be it again when this agent has been restarted.
    func siteEventsChanged(_ events: SiteEvents) {
        context.history.later { [key = Self.eventsKey] in try $0.save(events, as: key) }
    }
}
