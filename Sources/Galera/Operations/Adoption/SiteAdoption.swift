import APIModel
import ClusterCore
import Jobs
import Logging
import MariaDBClient
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Runs `wolfscale bridge adopt`: takes over a standby site that already has the primary site's data. (Decision 53)
///
/// A site that joins with data is left as it is until this has run, or until it is reloaded. Each run starts from a new
/// survey of both sites, so an interrupted one can be repeated.
@NodeLoop
final class SiteAdoption: SiteOperationSteps, GaleraSiteComponent {
    let operation: SiteOperation = .adoption
    let progress: OperationProgress = OperationProgress()
    let attemptsMax: Int = 1
    private let exporter: SiteOrphanExporter
    /// Nil if the agent has started the adoption.
    private var request: SiteAdoptionRequest?
    private var removed: [NativeChannel] = []

    private static let pollInterval: Duration = .milliseconds(200)
    /// The limit for the primary site to receive this site's last writes, and for each other wait without progress.
    private static let stepTimeout: Duration = .seconds(30)

    init(_ exporter: SiteOrphanExporter) { self.exporter = exporter }

    var site: GaleraSite { exporter.site }

    var status: SiteAdoptionStatus {
        SiteAdoptionStatus(
            state: progress.state, step: progress.step, failure: progress.failure, channels: removed.map(\.description))
    }

    // MARK: Surveys

    /// False for an empty or seeded site, which is loaded instead. Throws if an adoption would have to change a channel.
    func isPossibleWithoutCommand() async throws -> Bool {
        if try await site.chosen?.connection.hasReloadMarker() == true { return false }
        let plan = try await plan(SiteAdoptionRequest())
        _ = try plan.catchUpChannel(isInLog: try await isInLog(plan))
        if let channel = (plan.inbound + plan.outbound).first {
            throw AgentError(
                "the bridge does not replicate to this site yet, because of \(channel). To take over without a copy, run "
                    + "`wolfscale bridge adopt` at this site")
        }
        return !plan.standby.contents.isEmpty
    }

    /// Checks an administrator's request, and returns what it would remove.
    func preview(_ request: SiteAdoptionRequest) async throws -> SiteAdoptionStatus {
        let plan = try await plan(request)
        if let reason = await site.privilegeObstacle(to: .verify) { throw AgentError(reason) }
        if request.source == nil || !plan.wasReplica { _ = try plan.catchUpChannel(isInLog: try await isInLog(plan)) }
        if let offline = plan.outbound.first(where: { isOffline($0.node) }) {
            throw AgentError("\(offline.node) has a native channel from this site, but does not answer; start it")
        }
        for channel in plan.inbound { _ = try site.native.node(with: channel) }
        if request.source != nil, let running = plan.inbound.first(where: \.isRunning) {
            throw AgentError("--from would apply the same transactions as \(running). Stop that, or leave out --from")
        }
        var preview = SiteAdoptionStatus(channels: (plan.inbound + plan.outbound).map(\.description))
        preview.warnings = plan.warnings
        return preview
    }

    /// Whether the primary site's agent reports this node of its own as unreachable.
    private func isOffline(_ node: String) -> Bool {
        let nodes = exporter.leaderReport?.site?.nodes ?? []
        return nodes.contains { $0.endpoint == node && $0.verdict == GaleraNodeVerdict.unreachable.rawValue }
    }

    /// The standby site is surveyed first, so that a running channel cannot make it seem ahead of the primary site.
    private func plan(_ request: SiteAdoptionRequest) async throws -> SiteAdoptionPlan {
        let standby = try await site.summary()
        let primary = try await site.askPrimary(.survey(withSizes: false))
        let plan = try SiteAdoptionPlan(standby: standby, primary: primary, request, isNew: site.awaitsAdoption)
        if site.awaitsAdoption { try await requireNoOrphans(in: standby.position) }
        return plan
    }

    /// A native channel may have brought a former primary site's orphans, which that site has undone since.
    private func requireNoOrphans(in held: GTIDPosition) async throws {
        let accepted: GTIDPosition = cluster.membership.galeraKnown.position
        let shipped: GTIDPosition = try await site.requiredPosition(through: cluster.committed)
        let received: [GTID] = held.restricted(to: site.otherDomains).gtids
        guard let orphan = received.first(where: { accepted.covers($0) && !shipped.covers($0) }) else { return }
        throw AgentError(
            "this site has received \(orphan), which the bridge has never shipped, so it cannot be adopted as it is. "
                + "Run `wolfscale bridge resync` here")
    }

    /// Whether the log has, or will get, everything after the standby site's position.
    private func isInLog(_ plan: SiteAdoptionPlan) async throws -> Bool {
        let held = plan.standby.position
        guard held.covers(cluster.membership.galeraBaseline.position) else { return false }
        // The log may not have received the last transactions that a native channel has applied.
        if held.covers(try await cluster.position(through: cluster.committed)) { return true }
        let start = try await site.channelStart(after: held)
        return try await readLog { if case .success = try $0.retainedStart(for: start) { true } else { false } }
    }

    // MARK: What the runner calls

    /// Call this just before the runner starts the adoption.
    func prepare(_ request: SiteAdoptionRequest?) {
        self.request = request
        removed = []
    }

    func run() async throws {
        progress.step = "surveying both sites"
        try await adopt(request ?? SiteAdoptionRequest())
        if request == nil { try await site.askPrimary(.verify) }
    }

    func didFail(_ error: any Error) {
        let message: String = "this site is not adopted: \(error)".addingRemedy(
            "It is safe to run `wolfscale bridge adopt` again")
        logger.error("\(message)")
        history.record("site.adoption", "failed: \(error)")
    }

    func abandon(because reason: String) async throws {
        if request?.source != nil {
            for channel in try await site.summary().topology.channels
            where channel.name == SiteAdoptionPlan.temporaryChannel {
                try await site.native.retire(channel)
            }
        }
        history.record("site.adoption", "abandoned, because \(reason)")
    }

    // MARK: The steps

    private func adopt(_ request: SiteAdoptionRequest) async throws {
        var plan = try await plan(request)
        if site.awaitsAdoption { try await fence() }
        // The way back is closed first, so that nothing which this site applies from now on can return.
        try await retireOutbound(plan)
        // The bridge has the position already. A stopped applier is retried only by `wolfscale bridge retry`.
        if site.state.isRunning || site.state.serving == .faulted || site.memory.partialTransaction != nil {
            for channel in plan.inbound { try await retire(channel) }
            return try await awaitFollowing()
        }
        let catchUp = NativeCatchUp(site: site, plan: plan) { [progress] in progress.step = $0 }
        if let source = request.source {
            try await catchUp.run(from: source)
        } else if let channel = try plan.catchUpChannel(isInLog: try await isInLog(plan)) {
            try await catchUp.run(channel)
        }
        // The channels are kept until the bridge has shown that it can deliver.
        plan = try await self.plan(request)
        try await awaitLog(plan)
        for channel in plan.inbound { try await retire(channel) }
        plan = try await SiteAdoptionPlan(
            standby: site.summary(), primary: site.askPrimary(.survey(withSizes: false)), SiteAdoptionRequest(),
            isNew: false)
        try await awaitLog(plan)
        try await sharePosition(plan)
        try await admit(plan)
        try await awaitFollowing()
    }

    private func fence() async throws {
        progress.step = "making this site read-only"
        let nodes = site.managedNodes.filter(\.isReachable)
        try site.requireNone(await site.failures(at: nodes) { try await $0.fence() })
    }

    private func retire(_ channel: NativeChannel) async throws {
        try Task.checkCancellation()
        progress.step = "removing the native channel"
        try await site.native.retire(channel)
        if channel.name != SiteAdoptionPlan.temporaryChannel { removed.append(channel) }
    }

    /// A running channel first delivers this site's last writes. A stopped one is never started, because that would
    /// change the primary site's data. What it has not delivered is exported as orphans.
    private func retireOutbound(_ plan: SiteAdoptionPlan) async throws {
        guard !plan.outbound.isEmpty else { return }
        progress.step = "removing the native channel into the primary site"
        let own = try await site.summary()
        if plan.outbound.contains(where: \.isRunning), let last = own.logged.position[own.topology.domain] {
            try await clock.wait(upTo: Self.stepTimeout, pollingEvery: Self.pollInterval) {
                let received = try await site.askPrimary(.survey(withSizes: false)).position[last.domain]
                return received.map { $0.sequence >= last.sequence } ?? true
            }
        }
        try await site.askPrimary(.retireChannels(from: own.topology))
        removed += plan.outbound
    }

    /// Waits until the log has what the native channel has applied. Until then, that would look like orphans.
    private func awaitLog(_ plan: SiteAdoptionPlan) async throws {
        progress.step = "waiting for the log"
        while let last = plan.received, try await !site.position(through: cluster.committed).covers(last) {
            let committed = cluster.committed
            guard try await clock.wait(upTo: Self.stepTimeout, until: { cluster.committed > committed }) else {
                if try await site.position(through: committed).covers(last) { return }
                throw AgentError(
                    "transaction \(last) does not arrive over the bridge; see `wolfscale status` at the primary site")
            }
        }
    }

    /// Gives the position to the nodes that lack it, because the bridge may start its channel on any of them.
    private func sharePosition(_ plan: SiteAdoptionPlan) async throws {
        guard site.awaitsAdoption, let last = plan.received else { return }
        for node in site.managedNodes where node.verdict.isUsable {
            let seen = try await site.observe(node, inSync: true)
            if seen.position.covers(last) { continue }
            let position = GTIDPosition(seen.slavePosition.gtids + [last])
            try await node.connection.setReplicaPosition(position)
        }
    }

    /// Records in the membership that the site may follow, and which of its own writes are no orphans.
    private func admit(_ plan: SiteAdoptionPlan) async throws {
        guard var galera = site.galeraIdentity?.accepting(receivedBy: plan.primary), let node = site.chosen else {
            throw AgentError("no Galera node of this site is usable; `wolfscale status` shows why")
        }
        // Another cluster may once have written in this site's GTID domain. Lower numbers would be skipped as known.
        let counter = try await node.connection.lastSequence()
        let highest = GTIDPosition(plan.primary.position.gtids + plan.standby.position.gtids)[galera.domain]
        if site.awaitsAdoption, let known = highest, counter < known.sequence || !plan.standby.position.covers(known) {
            try await continuity.alignCounters(above: known.sequence)
            galera.accepted = try await site.summary().logged.restricted(to: [galera.domain]).description
        }
        galera.awaitsAdoption = nil
        try await site.register(galera)
        site.retry()
        let text = "this site is adopted without a copy, at \(plan.standby.position)"
        logger.notice("\(text)")
        history.record("site.adoption", text)
    }

    private func awaitFollowing() async throws {
        progress.step = "starting the bridge's channel"
        // A site whose export is empty rejoins automatically.
        var hasOrphans: Bool { site.state.serving == .diverged && exporter.latest?.count ?? 0 > 0 }
        try await clock.wait(upTo: Self.stepTimeout) {
            site.state.isRunning || site.state.serving == .faulted || hasOrphans
        }
        if site.state.isRunning { return progress.step = "this site follows the other one" }
        throw AgentError(
            hasOrphans
                ? "this site has writes that the primary site never received. They are exported: run `wolfscale orphans "
                    + "show`, then `wolfscale orphans apply` or `wolfscale orphans discard`, then `wolfscale verify`"
                : "the site is \(site.state.name): \(site.named(site.state.trouble ?? "see `wolfscale status`"))")
    }
}
