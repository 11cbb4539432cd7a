import ClusterCore
import Config
import Foundation
import Logging
import MariaDBClient
import MariaDBWire
import NIOCore
import NIOPosix
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// What the driver hands to the rest of the node.
@NodeLoop
package protocol BridgeDriverDelegate: AnyObject {
    /// Nil until the present leader has sent one.
    var leaderReport: PeerReport? { get }
    func bridgeRecorded(_ kind: String, _ reason: String)
    func siteEventsChanged(_ events: SiteEvents)
    func siteMemoryChanged(_ memory: SiteMemory)
    /// Records in the membership that the site's own transactions through `state` are not expected in the log.
    func accept(through state: GTIDState) async throws
}

/// Carries out what ``Bridge`` orders, one order at a time, and reports what came of it.
@NodeLoop
package final class BridgeDriver {
    let reconciler: RoleReconciler<Bridge>
    var bridge: Bridge { reconciler.machine }
    var cluster: ClusterView { consensus.cluster }
    var clock: any NodeClock { consensus.clock }
    package let site: GaleraSite
    package let capture: BridgeCapture
    package let lease: LeaseKeeper
    let consensus: Consensus
    package let relay: Relay
    let grant: RelayGrant
    let threads: NIOThreadPool
    let settings: Settings
    let logger: Logger
    package weak var delegate: (any BridgeDriverDelegate)?

    /// Where the channel is, or may be.
    package var holder: EndpointID?
    /// The most that any node of the site was seen to hold, as far as the log's domains go. (Galera never takes anything back.)
    var known = GTIDPosition()
    /// Everything that may ever have been sent to a channel of this site before this agent started.
    var sentAtMost = GTIDPosition()
    /// Everything of the log through here is in the cluster.
    package private(set) var applied: LSN = .zero
    package internal(set) var orphans: OrphanExport?
    /// From where the capture is to read; nil when that is not known yet.
    var captureStart: GTIDPosition?
    /// When the present channel started; nil once it has stopped.
    var channelStartedAt: ClusterCore.Instant?
    var channelStops = ChannelStops()
    var lagClock: LagClock
    var mayReclaimLeadership: Bool
    private var leasing: Task<Void, Never>?
    var foreignDomains = ForeignDomains()
    package var lastNote: BridgeNotice?
    private(set) var attempts = BridgeRetryPolicy()
    private var measuring: Task<Void, Never>?
    /// The last transaction that this site wrote itself although it is fed; nil when there is none.
    var strayWrite: GTID?
    var strayCheck: Task<Void, Never>?
    /// What the nodes' settings lack, as last looked up.
    var settingFindings: [Check] = []
    var checking: Task<Void, Never>?
    var eventsTask: Task<Void, Never>?
    var eventsSeenAt: ContinuousClock.Instant?
    var eventsToEnable: Set<String> = []
    var eventAttempts = 0
    /// Events that ought to run here and don't, with the reasons.
    var eventFailures: [String] = []
    /// What the other sites hold, by their agents' last reports.
    package var otherSites: [ForeignDomains.Site] = []
    /// Why this site does not do its part; nil while it does.
    package var problem: SiteProblem?
    var problemClock = StandstillClock()
    var standstillClock = StandstillClock()

    struct Settings: Sendable {
        var number: NodeNumber
        var login: SQLLogin
        var fragmentBytesMax: Int
        var orphanDirectory: String
        var configuration: Configuration
        /// As a replica of the source.
        var replicaServerID: UInt32 { CaptureServerID.of(number) }
    }

    init(
        site: GaleraSite, capture: BridgeCapture, leadership: Leadership, grant: RelayGrant,
        threads: NIOThreadPool, settings: Settings, logger: Logger
    ) {
        self.site = site
        self.capture = capture
        consensus = leadership.consensus
        reconciler = RoleReconciler(Bridge(), leadership: leadership, logger: logger)
        lagClock = LagClock(now: consensus.clock.now)
        relay = consensus.relay
        self.grant = grant
        self.threads = threads
        self.settings = settings
        self.logger = logger
        let cluster = settings.configuration.cluster
        lease = LeaseKeeper(
            site: site, consensus: consensus, electionTimeout: .milliseconds(cluster.electionTimeoutMinMs),
            logger: logger)
        mayReclaimLeadership = !cluster.disableAutoElection
        capture.onLost = { [weak self] reason in self?.handle(.captureLost(reason: reason)) }
    }

    /// This member's cluster, as the membership knows it.
    package var identity: GaleraIdentity? { cluster.membership[settings.number]?.galera }
    package var otherDomains: Set<UInt32> {
        Set(cluster.membership.members.filter { $0.number != settings.number }.compactMap(\.galera?.domain))
    }

    package func login(to endpoint: SiteEndpoint) -> SQLConfiguration {
        settings.login.configuration(host: endpoint.host, port: endpoint.port, initStatements: [])
    }

    package func begin() {
        site.delegate = self
        site.expected = identity
        grant.revoke()
        site.start()
        lease.start()
        leasing = Task { [weak self] in
            while (try? await Task.sleep(for: Self.leaseInterval)) != nil { self?.updateLease() }
        }
        reconciler.start()
        checkSettings()
    }

    package func handle(_ event: BridgeEvent) { reconciler.handle(event) }

    /// An administrator has put something right, or says that the cluster is as it should be, even if it once held more.
    package func retry() {
        known = GTIDPosition()
        applied = .zero
        handle(.retry)
        // The next start of the channel compares the site with the log, and exports what it has written.
        if strayWrite != nil, let holder { handle(.channelLost(holder, reason: "this site has writes of its own")) }
    }

    /// Leaves the cluster as it is: it goes on without the bridge, and a channel goes on with what it was sent.
    package func end() {
        reconciler.stop()
        leasing?.cancel()
        measuring?.cancel()
        checking?.cancel()
        strayCheck?.cancel()
        eventsTask?.cancel()
        capture.detach()
        site.stop()
    }

    func willApply(_ effects: BridgeEffects) {
        if bridge.state.isRunning { attempts = BridgeRetryPolicy() }
        if let policy = effects.site { site.policy = policy }
    }

    /// With the names of endpoints in the place of their numbers.
    func named(_ note: BridgeNotice) -> BridgeNotice {
        var note = note
        note.reason = named(note.reason)
        return note
    }

    func failed(_ action: BridgeAction, _ error: any Error) -> BridgeOutcome {
        logger.log(level: attempts.failed("\(error)") ? .warning : .debug, "bridge: \(action) failed: \(error)")
        return .failed(reason: "\(error)")
    }

    func perform(_ action: BridgeAction) async throws -> BridgeOutcome {
        switch action {
        case .close: try await close()
        case .open: try await open()
        case .compare(let id, let lsn): return .compared(try await compare(site[id], through: lsn))
        case .exportOrphans(let id):
            orphans = nil
            orphans = try await exportOrphans(from: site[id])
        case .clearChannels: try await clearChannels()
        case .startChannel(let id): try await startChannel(site[id])
        case .awaitApplied(let id, let lsn): try await awaitApplied(at: site[id], through: lsn)
        case .startCapture(let id, _):
            if let comparison = try await startCapture(site[id]) { return .compared(comparison) }
        case .settle: try await settle()
        case .pause: try await Task.sleep(for: attempts.pause(in: bridge.state))
        }
        return .done
    }

    private func close() async throws {
        let failures = await site.fence()
        captureStart = nil
        if bridge.leadership.isLeader == false { capture.detach() }
        guard failures.isEmpty else { throw ControlError.wrongState(failures.joined(separator: "; ")) }
    }

    private func open() async throws {
        try await lease.acquire()
        let failures = await site.makeWritable()
        guard failures.isEmpty else { throw ControlError.wrongState(failures.joined(separator: "; ")) }
    }

    // MARK: Measuring

    /// Looks up how much of the log the cluster has, after each look at the best node.
    private func measure(_ position: GTIDPosition) {
        guard measuring == nil else { return }
        let (log, committed) = (cluster.log, cluster.committed)
        let own = identity.flatMap { position[$0.domain] }
        measuring = Task { [weak self, threads] in
            do {
                let (found, logged) = try await threads.runIfActive { () -> (LSN, GTIDPosition) in
                    let logged = try log.state(through: committed).position
                    if position.covers(logged) { return (committed, logged) }
                    var last = LSN.zero
                    for gtid in position.gtids { last = max(last, try log.locate(gtid) ?? .zero) }
                    return (last, logged)
                }
                if let self {
                    self.applied = max(self.applied, found)
                    self.checkForStrayWrites(own, logged: logged)
                }
            } catch { self?.logger.debug("the applied position is not known", metadata: ["error": "\(error)"]) }
            self?.measuring = nil
        }
    }
}

extension BridgeDriver: GaleraSiteDelegate {
    func siteChose(_ choice: EndpointChoice) {
        let reason = named(choice.reason)
        delegate?.bridgeRecorded("endpoint", "\(choice.id.map { site[$0].name } ?? "none"): \(reason)")
        handle(.endpoint(choice.id, reason: reason))
    }

    func siteJudged(_ endpoint: SiteEndpoint, _ before: EndpointVerdict) {
        let now = endpoint.tracker.assessment
        let text = "\(endpoint.name): \(before.rawValue) → \(now.verdict.rawValue)"
        logger.info("\(text)", metadata: ["reason": "\(now.reason)"])
        delegate?.bridgeRecorded("galera", now.reason.isEmpty ? text : "\(text): \(now.reason)")
        // It may have been started with other settings.
        if now.verdict == .healthy, before == .unreachable || before == .joining { checkSettings() }
    }

    func siteRecorded(_ text: String) { delegate?.bridgeRecorded("galera", text) }
    func siteMemoryChanged(_ memory: SiteMemory) { delegate?.siteMemoryChanged(memory) }
    var leaseStatus: SiteLease.Status { lease.status }

    func mayHaveChannel(_ id: EndpointID) -> Bool { holder == id }

    func siteSaw(_ endpoint: SiteEndpoint, _ seen: GaleraObservation) {
        if site.expected == nil { site.expected = identity }
        if endpoint.id == site.choice.id { measure(seen.position) }
        checkChannel(at: endpoint, seen)
    }
}

/// Which nodes of this site's Galera cluster applications reach through the proxies.
extension BridgeDriver {
    /// All sessions write at one node, so that they wait for each other's locks instead of failing when Galera certifies them.
    package var writableNode: PeerAddress? {
        guard isSource, bridge.site.takesWrites else { return nil }
        return site.chosen?.address
    }

    /// Of the node that this host's proxy uses.
    package var resultSettings: QueryResultSettings? {
        guard case .following(.running(let id)) = bridge.state else { return site.chosen?.observation?.resultSettings }
        return site[id].observation?.resultSettings
    }

    /// The node with the channel: it alone can say which of the other site's transactions it has.
    package var readableNode: PeerAddress? {
        guard case .following(.running(let id)) = bridge.state else { return nil }
        return site[id].address
    }
}
