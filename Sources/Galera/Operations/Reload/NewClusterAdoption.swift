import APIModel
import ClusterCore
import Logging
import MariaDBClient
import NIOPosix
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import WANLink

/// Runs `wolfscale bridge retry` at a site whose cluster has a new UUID, as after a bootstrap without `grastate.dat` or
/// from a copy. No write is abandoned without an export and the administrator's consent. (I19)
@NodeLoop
final class NewClusterAdoption: GaleraSiteComponent {
    private let channel: BridgeReplicaChannel
    private let exporter: SiteOrphanExporter

    init(_ channel: BridgeReplicaChannel, _ exporter: SiteOrphanExporter) {
        self.channel = channel
        self.exporter = exporter
    }

    var site: GaleraSite { channel.site }

    func run(acceptingOrphans: Bool) async throws {
        let found = try await SiteDataReloadTarget.find(channel)
        guard var known = site.galeraIdentity else {
            throw AgentError("this agent is not a member of the bridge; run `wolfscale join` first")
        }
        let logged = try await site.position(through: cluster.last)
        let match: SiteDataReloadTarget.GTIDHistoryMatch = try await found.history(after: logged)
        let wasPrimary: Bool =
            continuity.record.mayHaveUnshippedWrites || cluster.isLeader && continuity.record.standby == nil
        if wasPrimary, match != .continuesLog, match != .crashed(hasSyncPoint: true) {
            try await NewClusterCheck(site: site, node: found.endpoint.connection).run()
        }
        if match == .unrelated {
            guard acceptingOrphans else { throw AgentError(Self.unrelatedHistory) }
            try await found.fence()
            let export: OrphanExport = try await exporter.exportOrphans(from: found.endpoint, wasSetBack: true)
            history.record("bridge.retry", "the writes of the new cluster are exported to \(export.directory)")
            continuity.forgetSyncPoints()
        }
        // A diverged log would never get the new membership, and an earlier release's witness cannot change it.
        let canRecord: Bool = cluster.divergedAt == nil && cluster.leaderMember?.isWitness != true
        switch match {
        // Only a primary site's rows can tell what it has.
        case .continuesLog where !canRecord, .empty where wasPrimary, .unrelated where wasPrimary,
            .crashed:
            continuity.changeUUID(to: found.stateID)
            return try await continuity.save()
        case .continuesLog:
            known.stateID = found.stateID
            return try await site.register(known)
        case .empty: try await requireOwnWrites(in: found)
        case .unrelated: break
        }
        try await found.alignCounters(above: logged.sequence(in: found.domain))
        try await site.register(found.identity(accepting: nil))
        continuity.forgetSyncPoints()
    }

    /// A standby cluster without a history may have been rebuilt. No channel would bring back what it once wrote.
    private func requireOwnWrites(in target: SiteDataReloadTarget) async throws {
        let shipped = try await site.requiredPosition(through: cluster.last)
        guard !cluster.isLeader, let last = shipped[target.domain], try await !site.summary().position.covers(last)
        else { return }
        throw AgentError(
            "this cluster has a new UUID, and its GTID position lacks what this site once wrote (through \(last)). "
                + "Run `wolfscale bridge resync` here")
    }

    private static let unrelatedHistory =
        "this cluster has a new UUID, and its GTIDs do not continue the log, so its new writes cannot be shipped. "
        + "To export them and get the other site's data, run `wolfscale bridge resync` or `wolfscale bridge reload`; if this site leads, first run "
        + "`wolfscale failover` at the other one. To export them and keep this site's data, add --accept-orphans"
}
