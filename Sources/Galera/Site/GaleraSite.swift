import ClusterCore
import Config
import Foundation
import Jobs
import Logging
import MariaDBClient
import NIOPosix
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// Connects the polling of the Galera nodes to the capture and the replica channel.
@NodeLoop
protocol GaleraSiteDelegate: AnyObject {
    func didProbe(_ endpoint: MonitoredGaleraNode, _ seen: GaleraObservation)
    /// The only node that may have the bridge's replica channel.
    var channelHolder: GaleraNodeID? { get }
    /// The transactions that the chosen node must have in its binary logs; nil if the bridge reads none.
    var neededBinlogs: BinlogRangeNeededByReader? { get }
    /// Forgets how far the site has been, and passes `input` to the state machine.
    func startOver(with input: BridgeRoleInput)
}

/// A component that works on this agent's ``GaleraSite``.
@NodeLoop
protocol GaleraSiteComponent: NodeComponent {
    var site: GaleraSite { get }
}

extension GaleraSiteComponent {
    var environment: NodeEnvironment { site.environment }
    var consensus: Consensus { site.consensus }
    var continuity: SiteContinuity { site.continuity }
}

/// The Galera cluster or the ordinary server that this agent serves. Polls each node, and reports the best one to the ``BridgeRoleMachine``.
@NodeLoop
final class GaleraSite: NodeComponent {
    let consensus: Consensus
    let reconciler: RoleReconciler<BridgeRoleMachine>
    let connector: any SiteConnector
    let login: SQLLogin
    weak var delegate: (any GaleraSiteDelegate)?
    private(set) lazy var lease = SiteWriteLeaseKeeper(self)
    private(set) lazy var continuity: SiteContinuity = SiteContinuity(self)
    private(set) lazy var discovery: NodeDiscovery = NodeDiscovery(self)
    private(set) lazy var fencing: SiteFence = SiteFence(self)
    private(set) lazy var quarantine: NodeQuarantine = NodeQuarantine(self)
    private(set) lazy var service: NodeServiceControl = NodeServiceControl(self)
    private(set) lazy var native: NativeChannelTracker = NativeChannelTracker(self)
    private(set) lazy var filterGuard: FilteredChannelGuard = FilteredChannelGuard(self)
    private(set) lazy var lossLimit: FailoverLossLimit = FailoverLossLimit(self)
    private(set) lazy var counters: FailoverCounters = FailoverCounters(self)
    private(set) lazy var rollback: RollbackDetector = RollbackDetector(self)
    /// Every node ever polled, indexed by ``GaleraNodeID``. Removed nodes keep their slots.
    private(set) var allEndpoints: [MonitoredGaleraNode] = []
    private(set) var choice = GaleraNodeChoice(id: nil, reason: "no endpoint has been probed yet")
    /// The cluster UUID and GTID domain that each node must report.
    var expected: GaleraClusterIdentity?
    /// The node that an operation has last chosen to compare and to write through.
    var referenceNode: GaleraNodeID?
    var memory = PersistedSiteState() { didSet { if memory != oldValue { saveState(memory, as: Self.memoryKey) } } }
    /// The primary site's scheduled events; nil if never reported. They are stored, since this site may be promoted.
    var events: SiteEventSchedulerState? {
        didSet { if let events, events != oldValue { saveState(events, as: Self.eventsKey) } }
    }
    private(set) lazy var strictMode: StrictGTIDMode = StrictGTIDMode(self)
    private(set) lazy var settings: SiteSettingsMonitor = SiteSettingsMonitor(self)
    private var isPolling = false
    /// How these nodes have started says nothing about the option file, which they got afterwards.
    private lazy var runsBeforeSetup: Set<String> = (try? PreparationRecord.load(configuration))?.runsBeforeSetup ?? []

    private static let eventsKey = "site_events"
    private static let memoryKey = "site_memory"
    /// The probe interval while no node is usable, so that the first to recover is found quickly.
    private static let searchInterval = Duration.milliseconds(100)
    private static let probePauseMin = Duration.milliseconds(20)

    init(_ leadership: LeadershipCoordinator, connector: any SiteConnector) throws {
        self.connector = connector
        consensus = leadership.consensus
        reconciler = RoleReconciler(BridgeRoleMachine(), leadership: leadership, logger: leadership.logger)
        login = try SQLLogin(agentOf: leadership.configuration)
        for endpoint in configuration.galera.endpoints {
            add(PeerAddress(host: endpoint.host, port: endpoint.port), weight: endpoint.weight, as: .configured)
        }
        events = loadState(Self.eventsKey, "cannot read which events are switched off")
        let warning: Logger.Message =
            "cannot read the list of discovered Galera nodes; discovery starts again from [[galera.endpoint]]"
        memory = loadState(Self.memoryKey, warning) ?? memory
    }

    var environment: NodeEnvironment { consensus.environment }
    var probeInterval: Duration { .milliseconds(configuration.galera.probeIntervalMs) }
    var state: BridgeRoleState { reconciler.machine.state }
    var policy: SiteWritePolicy { reconciler.machine.site }
    /// Whether this is the primary site, whose writes are captured.
    var isSource: Bool { state.serving == .primary || state.serving == .draining }

    /// The configured and the discovered nodes.
    var endpoints: [MonitoredGaleraNode] {
        allEndpoints.filter { $0.origin == .configured || $0.origin == .discovered }
    }
    /// The ``endpoints``, and the newly listed members that have not answered yet.
    var polled: [MonitoredGaleraNode] { allEndpoints.filter { $0.origin != .removed } }

    subscript(id: GaleraNodeID) -> MonitoredGaleraNode { allEndpoints[id.index] }
    var chosen: MonitoredGaleraNode? { choice.id.map { self[$0] } }
    /// The only node that may have the bridge's replica channel.
    var channelHolder: GaleraNodeID? { delegate?.channelHolder }

    /// The node that the capture reads from, or that has the replica channel.
    var inUse: GaleraNodeID? {
        switch state {
        case .sourcing(.running(let id), _), .sourcing(.connecting(let id), _): id
        case .draining(.closing(let id), _, _), .draining(.settling(let id), _, _): id
        case .waiting, .following, .promoting, .sourcing, .draining, .fenced, .diverged, .needsCopy, .drilling,
            .stopped:
            channelHolder
        }
    }

    /// Compares the site with the log again after a repair, and accepts its position even if that was once further.
    func retry() { delegate?.startOver(with: .retry) }

    /// Compares the site with the log again after a reload or a resynchronisation. If that has failed, nothing counts
    /// as repaired.
    func endReplacement(hasFailed: Bool = false) {
        settings.readSoon()
        if hasFailed { reconciler.handle(.replacementEnded) } else { delegate?.startOver(with: .replacementEnded) }
        if let lsn = cluster.divergedAt { reconciler.handle(.logDiverged(at: lsn)) }
    }

    /// Whether no node is usable, and some node has another cluster UUID or GTID domain than the membership records.
    var isMismatched: Bool { choice.id == nil && endpoints.contains { $0.verdict == .mismatched } }

    /// Replaces the endpoint ids in a message, such as `#0`, by the nodes' addresses.
    func named(_ text: String) -> String {
        allEndpoints.reversed().reduce(text) { $0.replacingOccurrences(of: "\($1.id)", with: $1.name) }
    }

    func start() {
        expected = galeraIdentity
        for address in memory.discovered.sorted().compactMap({ PeerAddress($0) })
        where !polled.contains(where: { $0.address == address }) {
            add(address, as: .discovered)
        }
        isPolling = true
        for endpoint in polled { poll(endpoint) }
    }

    func stop() {
        isPolling = false
        for endpoint in polled { endpoint.close() }
    }

    /// Stops probing and repairing the nodes. Unlike ``stop()``, this keeps the connections to them.
    func stopPolling() {
        isPolling = false
        for endpoint in polled { for job in [endpoint.polling, endpoint.repairing] { job.cancel() } }
    }

    /// - Parameter weight: The default is the lowest, so that configured nodes are preferred to discovered ones.
    func add(_ address: PeerAddress, weight: Int = 0, as origin: MonitoredGaleraNode.DiscoveryState) {
        let endpoint = MonitoredGaleraNode(address, weight: weight, origin: origin, in: self)
        allEndpoints.append(endpoint)
        if isPolling { poll(endpoint) }
    }

    // MARK: Polling

    private func poll(_ endpoint: MonitoredGaleraNode) {
        endpoint.polling.start { [self] in
            while !Task.isCancelled {
                let begun = clock.now
                await probe(endpoint)
                let interval = choice.id == nil ? min(probeInterval, Self.searchInterval) : probeInterval
                try await clock.sleep(for: max(Self.probePauseMin, interval - (clock.now - begun)))
            }
        }
    }

    private func probe(_ endpoint: MonitoredGaleraNode) async {
        let begun = clock.now
        let sample: GaleraProbeResult
        do {
            let seen = continuity.complete(try await endpoint.connection.probe())
            try await rollback.check(endpoint, seen)
            if rollback.hasAbandonedSite { return }
            // The initial `read_only` is read once per start of the node, before the agent changes it.
            let hasRestarted = seen.nodeID != endpoint.observation?.nodeID
            let startedReadOnly = hasRestarted ? try await endpoint.connection.startedReadOnly() : nil
            if startedReadOnly == true { memory.startedWritable.remove(endpoint.name) }
            if startedReadOnly == false, !runsBeforeSetup.contains(seen.nodeID) {
                memory.startedWritable.insert(endpoint.name)
            }
            if hasRestarted { (endpoint.defect, endpoint.hasStayedFenced) = (nil, startedReadOnly == true) }
            if hasRestarted { endpoint.drift.forget() }
            if !seen.isReadOnly { endpoint.hasStayedFenced = false }
            // The node must be checked before it is made writable, also at an unproven site, which has no capture.
            if hasRestarted, case .sourcing(.running(endpoint.id), _) = state {
                reconciler.handle(.captureLost(reason: "\(endpoint.name) has restarted"))
            }
            endpoint.isIdle =
                !hasRestarted && seen.lastCommitted == endpoint.observation?.lastCommitted
                && seen.counter == endpoint.observation?.counter
            (endpoint.observation, endpoint.observedAt, endpoint.hasTimedOut) = (seen, begun, false)
            endpoint.roundTripMS = (clock.now - begun) / .milliseconds(1)
            continuity.noteUUID(of: seen)
            continuity.advanceSyncPoint(of: endpoint, seen)
            native.rememberReplication(of: endpoint, seen)
            filterGuard.trackProvenPosition(seen)
            quarantine.observe(endpoint, seen)
            var assessment = GaleraNodeAssessment(seen, expected: expected, newestConfID: highestConfID())
            if assessment.verdict.isUsable, let reason = quarantine.reason(for: endpoint) {
                assessment = GaleraNodeAssessment(.rejecting, reason)
            }
            sample = .seen(service.apply(to: assessment, of: endpoint))
        } catch {
            (sample, endpoint.isIdle) = (Self.sample(error), false)
            rollback.forget(endpoint)
            endpoint.hasTimedOut = error.kind == .timeout || error.kind == .busy
        }
        if Task.isCancelled { return }
        let before = endpoint.verdict
        endpoint.probedAt = begun
        if endpoint.tracker.handle(sample, now: clock.now) { verdictChanged(endpoint, from: before) }
        discovery.updateMembers()
        rollback.reconcile()
        if rollback.hasAbandonedSite { return }
        choose()
        guard case .seen = sample, let seen = endpoint.observation, endpoints.contains(where: { $0 === endpoint })
        else { return }
        fencing.repair(endpoint, seen)
        if expected == nil { expected = galeraIdentity }
        delegate?.didProbe(endpoint, seen)
    }

    private static func sample(_ error: SQLError) -> GaleraProbeResult {
        switch error.kind {
        case .timeout, .busy, .lost, .closed, .cancelled: return .silent(error.description)
        case .connect:
            let isCertain = error.message.contains("(111") || error.message.contains("refused") || error.errno == 1045
            return isCertain ? .refused(error.description) : .silent(error.description)
        case .server, .client: return .refused(error.description)
        }
    }

    /// The newest `wsrep_cluster_conf_id` among the reachable nodes of this site's primary component.
    private func highestConfID() -> UInt64 {
        endpoints.compactMap { endpoint -> UInt64? in
            guard endpoint.isReachable, let seen = endpoint.observation, seen.isPrimaryComponent, seen.confID != .max,
                seen.stateID == expected?.stateID ?? seen.stateID
            else { return nil }
            return seen.confID
        }.max() ?? 0
    }

    private func verdictChanged(_ endpoint: MonitoredGaleraNode, from before: GaleraNodeVerdict) {
        let now = endpoint.tracker.assessment
        let text = "\(endpoint.name): \(before.rawValue) → \(now.verdict.rawValue)"
        logger.info("\(text)", metadata: ["reason": "\(now.reason)"])
        history.record("galera", now.reason.isEmpty ? text : "\(text): \(now.reason)")
        // A node that returns may have been restarted with different settings.
        let absent: Set<GaleraNodeVerdict> = [.unreachable, .joining, .nonPrimary, .rejecting, .mismatched]
        if absent.contains(before), !absent.contains(now.verdict) { settings.nodeReturned() }
    }

    // MARK: Choosing a node

    /// The node that was chosen last, also before a restart. Standalone proxies may still be writing there.
    private var lastChosen: MonitoredGaleraNode? { chosen ?? endpoints.first { $0.name == memory.lastChosen } }

    func best(for need: BinlogRangeNeededByReader?) -> GaleraNodeChoice {
        GaleraNodeChoice.choose(endpoints.map { $0.candidate(for: need) }, current: lastChosen?.id, now: clock.now)
    }

    /// Updates the chosen node. Call this after each probe, and when the capture needs other binary logs.
    func choose() {
        if let lastChosen, lastChosen.probedAt == nil { return }
        // Another choice would cancel the repair, which then costs a resynchronisation.
        if continuity.isRenumbering, chosen?.verdict.isUsable == true { return }
        let new = best(for: delegate?.neededBinlogs)
        guard new.id != choice.id else {
            // The reason why no node is usable may have changed.
            if new.id == nil { choice = new }
            return
        }
        choice = new
        if new.reason.isEmpty { choice.reason = "it was in use before" }
        if let chosen { memory.lastChosen = chosen.name }
        logger.notice(
            "the best Galera node is \(chosen?.name ?? "none")", metadata: ["reason": "\(named(choice.reason))"])
        history.record("endpoint", "\(chosen?.name ?? "none"): \(named(choice.reason))")
        reconciler.handle(.endpoint(new.id, reason: named(new.reason)))
    }
}
