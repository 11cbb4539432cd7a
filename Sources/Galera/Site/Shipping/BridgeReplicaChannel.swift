import ClusterCore
import Config
import Jobs
import Logging
import MariaDBClient
import MariaDBWire
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// Where a transaction leaves a bridge: the replica channel by which one node of the standby site fetches the log from
/// this agent's relay.
@NodeLoop
final class BridgeReplicaChannel: GaleraSiteComponent {
    let comparator: SiteGTIDHistoryCheck
    private let relayServer: any RelayListener
    private let relayAddress: PeerAddress
    let ddlBarrier: SiteDDLBarrier
    private var loginCount: UInt64 = 0
    /// The node that has, or may have, the replica channel.
    var holder: GaleraNodeID?
    /// The cluster has applied the log through this entry.
    var applied = LSN.zero
    /// When the current channel started; nil once it has stopped.
    private var startedAt: ClusterCore.Instant?
    private(set) var stops = RepeatedReplicaErrorTracker()
    private var lagTracker: ReplicationLagTracker
    private var pace: ApplierPace = ApplierPace()
    private var loadEstimator: ApplierLoadEstimator = ApplierLoadEstimator()
    /// The node's `slave_parallel_threads` when the channel started.
    private var startThreads: Int = 0
    private var hasLongQueues: Bool = false
    private lazy var lengthening: Job = jobs.makeJob("raising slave_parallel_max_queued", backoff: .fixed(.seconds(5)))
    private var createSelects: CreateSelectSchedule = CreateSelectSchedule()
    /// Whether the last start was refused because only a resynchronisation can bring the rows of a transaction.
    private(set) var hasLostRows: Bool = false

    private nonisolated static let unreachableNodeDeadline = Duration.milliseconds(300)
    private static let firstSpareServerID: UInt32 = NativeReplication.agentServerIDs.upperBound
    private static let overstated: String = "a filtered native channel has advanced gtid_slave_pos"
    private static let pollInterval = Duration.milliseconds(20)

    init(_ comparator: SiteGTIDHistoryCheck, relayServer: any RelayListener) throws {
        self.comparator = comparator
        self.relayServer = relayServer
        relayAddress = try Self.relayAddress(comparator.configuration, port: relayServer.localPort)
        lagTracker = ReplicationLagTracker(now: comparator.clock.now)
        ddlBarrier = SiteDDLBarrier(comparator.site)
        consensus.relay.ddlBarrier = ddlBarrier
        comparator.onCrash = { [weak self] in self?.applied = .zero }
    }

    var site: GaleraSite { comparator.site }

    /// The address at which the Galera nodes reach the relay.
    static func relayAddress(_ configuration: Configuration, port: Int) throws -> PeerAddress {
        if let advertised = configuration.relay.advertiseAddress {
            guard let address = PeerAddress(advertised) else {
                throw AgentError(
                    """
                    relay.advertise_address = \(advertised) is not host:port; name the port of relay.bind_address, \
                    and restart the agent
                    """)
            }
            return address
        }
        guard let bind = PeerAddress(configuration.relay.bindAddress), !bind.isWildcard else {
            throw AgentError(
                "relay.advertise_address is missing: set it to the address at which the Galera nodes reach this agent's relay"
            )
        }
        return PeerAddress(host: bind.host, port: port)
    }

    // MARK: Starting and stopping

    /// Replaces the relay's only login, so that an earlier holder of the channel can fetch nothing more. (B1)
    func revokeLogin() {
        loginCount += 1
        let secret = (0..<24).map { _ in UInt8.random(in: 0...255) }
        relayServer.credentials = MariaDBCredentials(user: "wolfscale_\(loginCount)", password: secret.hex)
        relayServer.disconnectAll()
    }

    /// Proves that no node's channel can apply anything more. (B1) For each node, one proof is enough: it confirms the
    /// removal, it is outside the primary component, or the cluster has applied everything that was ever sent.
    func clear() async throws {
        revokeLogin()
        let before = holder
        let unproved = await site.failures(at: site.endpoints) { [site] endpoint in
            let limit = await endpoint.isReachable ? MonitoredGaleraNode.controlDeadline : Self.unreachableNodeDeadline
            try await site.removeChannel(at: endpoint, deadline: limit)
        }
        if !unproved.isEmpty {
            guard let reference = site.chosen else {
                throw ServerControlError.wrongState(
                    "no node can report the cluster's members, so the replica channel stays off")
            }
            let seen = try await site.observe(reference, inSync: true)
            comparator.remember(seen)
            var sent = comparator.sentAtMost
            sent.advance(to: consensus.relay.sentPosition)
            let isAllApplied = seen.position.covers(sent)
            for (endpoint, failure) in unproved {
                if isAllApplied || (seen.members.map { site.discovery.isOutside(endpoint, $0) } ?? false) { continue }
                throw ServerControlError.wrongState(
                    """
                    \(endpoint.name) may still have the channel, is in the cluster and cannot be queried: \
                    \(failure). Restore the agent's access to that node, or stop the node
                    """)
            }
        }
        holder = nil
        if let before { logger.info("the channel is off", metadata: ["endpoint": "\(site[before].name)"]) }
    }

    func start(at endpoint: MonitoredGaleraNode) async throws -> BridgeActionResult {
        // The site is compared with the log again, because a node may have restarted writable and taken writes. (B4)
        guard case .contained = try await comparator.compare(endpoint, through: .zero) else {
            throw ServerControlError.wrongState("the site's history has changed since it was compared with the log")
        }
        var seen = try await site.observe(endpoint, inSync: true)
        if site.filterGuard.overstatesPosition(seen) { throw ServerControlError.wrongState(Self.overstated) }
        let rolledBack: String? = try await site.rolledBackCreateSelect(at: endpoint, seen)
        hasLostRows = rolledBack != nil
        if let rolledBack {
            (site.memory.partialTransaction, site.memory.isApplierStopped) = (rolledBack, true)
            return .applierStopped(reason: rolledBack)
        }
        try await continuity.becomeStandby(holding: seen.position)
        seen = try await site.observe(endpoint, inSync: true)
        let expected = comparator.highWaterMark
        comparator.remember(seen)
        if try await comparator.isBehind(seen.position, expected) {
            throw ServerControlError.wrongState(
                "\(endpoint.name) holds \(seen.position), and the cluster has been seen at \(expected), so the channel stays off. "
                    + "If the whole cluster was restored from an older backup: `wolfscale bridge retry`")
        }
        let start = try await site.channelStart(after: seen.position.restricted(to: site.domains))
        let writers = try await readLog { [committed = cluster.committed] log in
            _ = try log.start(for: start)
            return try log.state(through: committed)
        }
        try await avoidServerIDCollision(
            at: endpoint, seen, writers: writers.gtids.filter { $0.domain != site.ownDomain })
        if let partial = site.memory.partialTransaction {
            site.memory.isApplierStopped = true
            return .applierStopped(reason: partial)
        }
        try Task.checkCancellation()
        precondition(site.policy == .closed, "a channel must not feed a writable site (B2): \(site.state)")
        precondition(holder == nil, "a site must not have two channels (B1): \(site.state)")
        (holder, startedAt) = (endpoint.id, nil)
        (startThreads, hasLongQueues) = (seen.appliers.threads, false)
        pace = ApplierPace()
        loadEstimator.channelWillStart(on: seen.appliers, isParallel: createSelects.allowsParallel)
        consensus.relay.batcher = makeBatcher(for: seen)
        try await changeMaster(at: endpoint, from: start, seen, mayBeParallel: createSelects.allowsParallel)
        startedAt = clock.now
        site.memory.isApplierStopped = nil
        return .done
    }

    /// Starts a channel that gives the fenced primary site what it has lost, including its own transactions.
    func replay(at endpoint: MonitoredGaleraNode, _ seen: GaleraObservation, after held: GTIDPosition) async throws {
        let writers = try await readLog { [last = cluster.last] in try $0.state(through: last) }
        try await avoidServerIDCollision(at: endpoint, seen, writers: writers.gtids)
        try Task.checkCancellation()
        precondition(site.policy != .open, "a channel must not feed a writable site (B2): \(site.state)")
        (holder, startedAt, consensus.relay.batcher) = (endpoint.id, nil, nil)
        try await changeMaster(at: endpoint, from: held, seen, mayBeParallel: false)
    }

    func endReplay(at endpoint: MonitoredGaleraNode) async throws {
        try await endpoint.removeChannel()
        revokeLogin()
        holder = nil
    }

    /// A replica silently skips events with its own `server_id`, and still advances its position. So a node that has the
    /// id of another site's server, or the default that any new server has, gets a free one before its channel starts.
    private func avoidServerIDCollision(at endpoint: MonitoredGaleraNode, _ seen: GaleraObservation, writers: [GTID])
        async throws
    {
        let gtids = writers + cluster.membership.galeraKnown.gtids.filter { $0.domain != site.ownDomain }
        let colliding = Set(gtids.map(\.server) + site.native.otherTopologies.flatMap(\.serverIDs) + [1])
        guard colliding.contains(seen.serverID) else { return }
        let sites = site.native.otherTopologies + [site.native.topology].compactMap(\.self)
        let taken = colliding.union(sites.flatMap { $0.replicas.map(\.serverID) + $0.channels.map(\.sourceServerID) })
        var id = Self.firstSpareServerID + UInt32(identity.number.rawValue)
        while taken.contains(id) { id += 1 }
        try await endpoint.connection.setServerID(id)
        let text =
            "changed the server_id of \(endpoint.name) from \(seen.serverID) to \(id), so that it skips no transaction of the log"
        logger.notice("\(text)")
        history.record("galera", text)
    }

    private func changeMaster(
        at endpoint: MonitoredGaleraNode, from start: GTIDPosition, _ seen: GaleraObservation, mayBeParallel: Bool
    ) async throws {
        revokeLogin()
        var source = ChannelSource(address: relayAddress, login: relayServer.credentials)
        if case let settings = configuration.relay, settings.tls != .off {
            source.encryption = .tls(authority: settings.tlsCA ?? "", verifiesServer: settings.tls == .verify)
        }
        source.parallelMode = mayBeParallel ? Self.parallelMode(for: seen.appliers) : .disabled
        consensus.relay.holdsCreateSelect = source.parallelMode != .disabled && !seen.isOrdinaryServer
        let target = GTIDPosition(seen.slavePosition.gtids + start.gtids)
        if target != seen.slavePosition { try await continuity.setReplicaPosition(target, at: endpoint, seen) }
        try Task.checkCancellation()
        consensus.relay.positions = site.makePositionInserter(for: seen, at: start)
        ddlBarrier.channelWillStart(after: consensus.relay.positions?.endOfPreamble)
        try await endpoint.connection.createChannel(ChannelSource.bridgeChannel, from: source)
        try await endpoint.connection.startChannel(ChannelSource.bridgeChannel)
    }

    /// The aggressive mode would start the transactions that the relay flags to wait.
    private static func parallelMode(for node: ApplierObservation) -> ChannelSource.ParallelMode {
        if node.usableThreads > 0 { return .optimistic }
        return node.obstacle == .mode && node.threads > 0 ? .inherited : .disabled
    }

    /// The batcher for a channel that is about to start on this node; nil if it applies single transactions.
    private func makeBatcher(for node: GaleraObservation) -> RowTransactionMerger? {
        guard configuration.galera.appliesBatches(atOrdinaryServer: node.isOrdinaryServer) else { return nil }
        let galera = RowTransactionMerger.Limits(
            writeSetRowsMax: Int(clamping: node.writeSetRowsMax), writeSetBytesMax: Int(clamping: node.writeSetBytesMax)
        )
        return RowTransactionMerger(
            limits: node.isOrdinaryServer ? .ordinaryServer : galera, load: loadEstimator.load(at: clock.now),
            isRetry: stops.unresolved(at: node.slavePosition) != nil)
    }

    func awaitApplied(at endpoint: MonitoredGaleraNode, through lsn: LSN) async throws {
        let target = try await site.requiredPosition(through: lsn)
        while !Task.isCancelled {
            let seen = try await site.observe(endpoint, inSync: false)
            comparator.remember(seen)
            if seen.position.covers(target), !site.filterGuard.overstatesPosition(seen) { return }
            try await clock.sleep(for: Self.pollInterval)
        }
    }

    // MARK: Monitoring

    /// The channel's row of `SHOW ALL SLAVES STATUS`, as of the last probe.
    var status: ReplicaStatusRow? { holder.flatMap { site[$0].observation?.channel } }

    /// Whether the node's parallel appliers are getting small batches, so that their disk reads overlap.
    var isParallel: Bool { holder != nil && consensus.relay.overlapsReads }

    /// Whether prefetching pays on a node. Where enough appliers overlap their own reads, it only takes processor time.
    func needsPrefetching(_ node: MonitoredGaleraNode) -> Bool {
        guard isParallel, let appliers = node.observation?.appliers else { return true }
        return (node.id == holder ? appliers.usableThreads : appliers.galeraThreads) < ApplierSettings.threadsMin
    }

    /// Whether the log holds transactions that are due, and that the cluster has not applied.
    var hasBacklog: Bool { applied < applyDelay.released }

    /// The age of the primary site's oldest write that this site lacks. It grows whether the link, the channel or the
    /// applier is stalled. A delayed site reports how far it is behind its schedule.
    var lagSeconds: Double {
        if site.isSource { return 0 }
        if let late = applyDelay.lagSeconds { return late }
        let waited = cluster.isLeader ? .zero : lagTracker.lag(applied: applied, now: clock.now)
        guard hasBacklog else { return waited / .seconds(1) }
        // The lag tracker misses any backlog from before this agent started.
        let reported = site.state.isRunning ? status?.lagSeconds : nil
        return max(waited / .seconds(1), reported ?? cluster.ageOfTransaction(after: applied) ?? 0)
    }

    /// The settings that keep a site which is behind from applying faster, each with its remedy.
    var limitingSettings: [String] {
        guard let holder, let seen = site[holder].observation, status?.isRunning == true, pace.isBehind else {
            return []
        }
        let others: [ApplierSettings.Node] = site.usableNodes.filter { $0.id != holder }.compactMap { node in
            node.observation.map { (node.name, $0) }
        }
        return ApplierSettings.limits(at: (site[holder].name, seen), others: others, configuration.galera)
    }

    func primarySiteCommitted(through lsn: LSN) { lagTracker.record(lsn, applied: applied, now: clock.now) }

    /// Whether an administrator has stopped or removed the channel during `wolfscale pause`. A promotion restarts it
    /// regardless.
    var isLeftStopped: Bool {
        guard cluster.isPaused, case .following(.running) = site.state else { return false }
        guard let status else { return true }
        return status.sqlFailure == nil && (!status.isApplying || status.io == .stopped)
    }

    func check(at endpoint: MonitoredGaleraNode, _ seen: GaleraObservation) {
        // A probe that began before this channel started may show the previous channel.
        guard endpoint.id == holder, let startedAt, let probedAt = endpoint.probedAt, probedAt >= startedAt else {
            return
        }
        if isLeftStopped { return }
        if let reason = site.native.competingChannel
            ?? (site.filterGuard.overstatesPosition(seen) ? Self.overstated : nil)
        {
            return site.reconciler.handle(.channelLost(endpoint.id, reason: reason))
        }
        if site.native.otherTopologies.contains(where: { $0.serverIDs.contains(seen.serverID) }) {
            return site.reconciler.handle(
                .channelLost(endpoint.id, reason: "a node of the other site has the server_id of \(endpoint.name)"))
        }
        guard let channel = seen.channel else {
            return site.reconciler.handle(.channelLost(endpoint.id, reason: "\(endpoint.name) has no channel any more"))
        }
        pace.observe(applied: applied, due: applyDelay.released, at: clock.now)
        loadEstimator.observe(seen.appliers, applied: applied, at: clock.now)
        consensus.relay.applierReached(seen.slavePosition, load: loadEstimator.load(at: clock.now))
        lengthenQueuesForSmallBatches(at: endpoint)
        guard !channel.isApplying || channel.io == .stopped else { return restartForOtherAppliers(at: endpoint, seen) }
        self.startedAt = nil
        // The retry is serial, so that a failure of parallel apply does not stop replication.
        if channel.sqlFailure != nil { loadEstimator.suspendParallelApply(at: clock.now) }
        let stop = stops.record(channel, of: seen, at: endpoint.name, hasBacklog: hasBacklog)
        guard stop.isPersistent && endpoint.verdict.isSynced else {
            return site.reconciler.handle(.channelLost(endpoint.id, reason: stop.reason))
        }
        site.memory.isApplierStopped = true
        continuity.applierStopped(after: applied)
        site.reconciler.handle(.applierStopped(endpoint.id, reason: stop.reason))
    }

    /// A batch that exceeds its applier's queue holds up the batches for all other appliers. That is welcome with large
    /// batches, which mostly run one after the other: the node would only spend time and memory on queuing them.
    private func lengthenQueuesForSmallBatches(at endpoint: MonitoredGaleraNode) {
        guard isParallel, !hasLongQueues else { return }
        lengthening.startIfDue { [self] in
            try await endpoint.connection.lengthenApplierQueues()
            hasLongQueues = holder == endpoint.id
        }
    }

    /// Only a new channel can have another `slave_parallel_mode`.
    private func restartForOtherAppliers(at endpoint: MonitoredGaleraNode, _ seen: GaleraObservation) {
        var reason: String? = createSelects.observe(
            held: consensus.relay.heldCreateSelect(after: seen.slavePosition), applied: seen.slavePosition,
            at: clock.now)
        if seen.appliers.threads != startThreads {
            reason = "the channel restarts, because slave_parallel_threads of \(endpoint.name) has changed"
        }
        guard let reason else { return }
        startedAt = nil
        site.reconciler.handle(.channelLost(endpoint.id, reason: reason))
    }
}
