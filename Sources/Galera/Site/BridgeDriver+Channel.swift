import ClusterCore
import Config
import MariaDBWire
import Platform
import Probes
import Replication

/// Watches the replica channel, and measures how far the site is behind.
extension BridgeDriver {
    package var channel: ReplicaChannel? { holder.flatMap { site[$0].observation?.channel } }

    /// Whether the log holds transactions that the cluster has not applied.
    var hasBacklog: Bool { applied < cluster.committed }

    /// How old the oldest write of the primary site is that this site lacks. It grows whatever stalls: the link, the
    /// channel or the applier.
    package var lagSeconds: Double {
        if isSource { return 0 }
        let waited = cluster.isLeader ? .zero : lagClock.lag(applied: applied, now: clock.now)
        guard hasBacklog else { return waited / .seconds(1) }
        // The clock knows nothing from before this agent started.
        let reported = bridge.state.isRunning ? channel?.lagSeconds : nil
        return max(waited / .seconds(1), reported ?? cluster.ageOfTransaction(after: applied) ?? 0)
    }

    package func primarySiteCommitted(through lsn: LSN) { lagClock.record(lsn, applied: applied, now: clock.now) }

    /// The batcher for a channel that is about to start on this node; nil if `galera.batch_apply` is off.
    func makeBatcher(for node: GaleraObservation) -> ApplyBatcher? {
        guard settings.configuration.galera.batchApply else { return nil }
        let limits = ApplyBatcher.Limits(
            writeSetRowsMax: Int(clamping: node.writeSetRowsMax), writeSetBytesMax: Int(clamping: node.writeSetBytesMax)
        )
        return ApplyBatcher(limits: limits, isRetry: channelStops.unresolved(at: node.slavePosition) != nil)
    }

    func checkChannel(at endpoint: SiteEndpoint, _ seen: GaleraObservation) {
        // A probe that began before the channel started may show its predecessor.
        guard endpoint.id == holder, let channelStartedAt, endpoint.probedAt >= channelStartedAt else { return }
        guard let channel = seen.channel else {
            return handle(.channelLost(endpoint.id, reason: "\(endpoint.name) has no channel any more"))
        }
        relay.applierReached(seen.slavePosition)
        guard !channel.isApplying || channel.io == .stopped else { return }
        self.channelStartedAt = nil
        let isSynced = [.healthy, .degraded].contains(endpoint.tracker.assessment.verdict)
        let stop = channelStops.record(channel, of: seen, at: endpoint.name, hasBacklog: hasBacklog)
        guard stop.isLasting && isSynced else { return handle(.channelLost(endpoint.id, reason: stop.reason)) }
        site.memory.isApplierStopped = true
        handle(.applierStopped(endpoint.id, reason: stop.reason))
    }
}

/// Tells a channel that stopped once from one that stops at the same transaction again and again.
struct ChannelStops {
    private var last: (position: GTIDPosition, count: Int, reason: String)?

    /// A conflict, or a node that leaves its cluster, stops the applier only once.
    private static let errorsMax = 2
    /// An administrator's `STOP SLAVE` leaves no error either.
    private static let silentStopsMax = 3

    /// - Returns: why the channel stopped, and whether starting it again is useless.
    mutating func record(
        _ channel: ReplicaChannel, of seen: GaleraObservation, at node: String, hasBacklog: Bool
    ) -> (reason: String, isLasting: Bool) {
        let count = (last?.position == seen.slavePosition ? last?.count ?? 0 : 0) + 1
        let place = "\(node), after \(seen.slavePosition)"
        var stop = (reason: "\(node): it was stopped", isLasting: false)
        if let failure = channel.sqlFailure, !channel.isApplying {
            stop = ("\(place), error \(failure.errno): \(failure.message)", count >= Self.errorsMax)
        } else if let failure = channel.ioFailure {
            stop.reason = "\(node): error \(failure.errno): \(failure.message)"
        } else if !hasBacklog {
            return stop
        } else if !channel.isApplying, count >= Self.silentStopsMax {
            stop = ("\(place): \(Self.writeSetLimits(seen))", true)
        }
        last = (seen.slavePosition, count, stop.reason)
        return stop
    }

    /// Why the channel stopped, if it has applied nothing since.
    func unresolved(at position: GTIDPosition) -> String? { last?.position == position ? last?.reason : nil }

    /// Galera reports nothing in `SHOW SLAVE STATUS` when it refuses a write set.
    private static func writeSetLimits(_ seen: GaleraObservation) -> String {
        let rows = seen.writeSetRowsMax > 0 ? " or wsrep_max_ws_rows (\(seen.writeSetRowsMax))" : ""
        return "the applier stops at the next transaction without an error. That happens when a transaction exceeds "
            + "wsrep_max_ws_size (\(seen.writeSetBytesMax) bytes)\(rows). Raise the limit on all nodes of this site to "
            + "the primary site's value; the node's error log has details"
    }
}

/// Measures lag on one clock: for how long this site has known of a write at the primary site that it has not applied.
struct LagClock {
    /// When the primary site first reported each position, in ascending order.
    private var reports: [(lsn: LSN, at: ClusterCore.Instant)] = []
    private var lastReport: ClusterCore.Instant

    private static let reportsMax = 1_024
    /// Reports come twice a second. After this silence, the primary site may have writes that nobody here knows of.
    private static let silenceMax = Duration.milliseconds(2_500)

    init(now: ClusterCore.Instant) { lastReport = now }

    mutating func record(_ lsn: LSN, applied: LSN, now: ClusterCore.Instant) {
        // What it wrote during a silence may be as old as the silence.
        let since = now.duration(since: lastReport) > Self.silenceMax ? lastReport : now
        lastReport = now
        // A forced failover can set the log back.
        reports.removeAll { $0.lsn <= applied || $0.lsn > lsn }
        if lsn > reports.last?.lsn ?? applied { reports.append((lsn, since)) }
        if reports.count > Self.reportsMax { reports = stride(from: 0, to: reports.count, by: 2).map { reports[$0] } }
    }

    func lag(applied: LSN, now: ClusterCore.Instant) -> Duration {
        if let oldest = reports.first(where: { $0.lsn > applied }) { return now.duration(since: oldest.at) }
        let silence = now.duration(since: lastReport)
        return silence > Self.silenceMax ? silence : .zero
    }
}
