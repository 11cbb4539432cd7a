import APIModel
import ClusterCore
import Foundation
import Probes

/// The status that each member sends to the others twice a second.
///
/// It is one flat JSON object on the wire. Older releases may omit any optional field.
package struct PeerStatusReport: Codable, Sendable {
    package var applied: LSN
    package var last: LSN
    /// The state of the sender's database, as `/status` shows it.
    package var database: DatabaseServingState
    /// Whether the database could become the primary.
    package var mayLead: Bool
    package var term: Term?
    /// The `host:port` at which other hosts reach the sender's database.
    package var sql: String?
    /// Sent by the leader: the members that need entries which its log no longer has.
    package var leftBehind: [NodeNumber]?
    /// How old the oldest transaction is that the database has not applied; nil when that is not known.
    package var lagSeconds: Double?
    /// Why the sender's database cannot be proven to match the log.
    package var doubt: DataIntegrityRisk?
    /// The entry at which the cluster last continued with a database that was in doubt. Older databases need a copy.
    package var trustedAt: LSN?
    /// Sent by a replica that skips syncs: the last entry that its database has stored durably.
    package var replicaCheckpoint: LSN?
    /// The tables and files that the sender's database cannot read.
    package var damaged: [String]?
    /// A digest of the server variables that affect query results.
    package var settingsDigest: String?
    /// The variables behind ``settingsDigest``, sent only while another member's digest differs.
    package var settings: [String: String]?
    /// Whether a client's lock blocks the applier. A promotion disconnects such clients.
    package var waitsForLock: Bool?
    /// Sent by the leader: the progress of members that are far behind, by member number.
    package var catchUps: [String: CatchUpProgress]?
    package var site: BridgeSiteStatus?
    /// The native replication into and out of the sender's Galera cluster.
    package var topology: SiteTopology?
    /// Whether the sender uses TLS for its Galera nodes.
    package var nodeTLS: Bool?
    /// The merged `gtid_slave_pos` of the sender's Galera nodes.
    package var replicated: String?
    /// A fingerprint of the API tokens that the sender knows.
    package var tokens: String?
    /// The LSN of the newest membership that the sender knows.
    package var membership: LSN?
    /// The transaction at which the database stopped applying the log for good.
    package var stoppedAt: String?
    /// The progress of a running rebuild.
    package var rebuild: MemberRebuildStatus?
    /// The id of the last rebuild request that the sender received, or 0. Nil in releases that acknowledge none.
    package var rebuildRequest: UInt32?
    /// When the sender's database was last rebuilt.
    package var copiedAt: String?
    /// Why the sender is unhealthy; nil if it is not.
    package var condition: MemberHealthProblem?
    /// The sender's first warning, which does not make it unhealthy.
    package var warning: Problem?
    /// Sent by a bridge's primary site: the age of the oldest write that no other member has on disk.
    package var atRiskSeconds: Double?
    package var pause: AutoRepairPause?
    /// The plugin libraries that the sender's database has loaded.
    package var plugins: [String]?
    /// Sent by the leader: the disabled scheduled events, as `schema.name`.
    package var disabledEvents: [String]?
    /// Sent by a bridge's primary site: the state of its event scheduler.
    package var siteEvents: SiteEventSchedulerState?
    /// The term of the sender's last log entry.
    package var lastTerm: Term?
    /// The first LSN after the latest forced recovery, in the sender's log.
    package var eraStart: LSN?
    /// The term of the entry before ``eraStart``.
    package var termBeforeEra: Term?
    /// The sender's last committed entry.
    package var committed: RaftLogPosition?
    /// Sent by a bridge's sites: what they know of the primary site.
    package var primarySite: PrimarySiteRecord?
    /// The newest measurement that the sender has of what a bridge's failover would lose.
    package var failoverLoss: FailoverLoss?
    /// Sent by a standby site: the writes that keep it from taking over automatically.
    package var excessiveLoss: String?

    /// Sent by a bridge's primary site: when its log last had all of the site's writes.
    package var captureWatermark: CaptureWatermark?
    package var canMakeBackups: Bool?
    /// The ids of the sender's backup keys. Nil without a backup destination, and in releases without a key ring.
    package var backupKeys: [String]?
    /// Sent by the leader: the member that is assigned to take backups.
    package var backupKeeper: NodeNumber?
    /// Sent by the member that takes backups: their status.
    package var backup: BackupStatus?
    /// Sent by the leader: the status of `wolfscale verify`.
    package var verification: DataVerificationStatus?
    /// Sent by a standby site: the tables that the primary site should compare with it now.
    package var tableComparisons: [TableComparisonRequest]?
    /// Identifies a pending backup request at the sender. It is a time in milliseconds, but is used only as an id.
    package var backupAskedMs: Int64?
    /// The sender's commit and link counters, for the web console.
    package var traffic: MemberTrafficCounters?
    /// The sender's agent and MariaDB versions, for `wolfscale upgrade`.
    package var software: MemberSoftwareVersions?
    /// The key with which the receiver authenticates at the sender's HTTP API. Each receiver gets its own.
    package var apiKey: String?
    /// Whether the sender's HTTP API accepts requests over the links between members.
    package var apiByLink: Bool?
    /// For each member whose key was stolen, the time before which its certificates are revoked.
    package var renewedKeys: [String: Date]?
    /// The recent entries of the cluster's timeline.
    package var story: [ClusterTimeline.TimelineEntry]?
    /// The sender's `cluster.site_takeover`. Nil in releases without standby messages.
    package var siteTakeover: Bool?
    /// How many seconds a standby member's log is behind the leader's commits.
    package var logAgeSeconds: Double?
    /// The timeline entries about unhealthy members, sent separately because older releases cannot decode them.
    package var troubles: [ClusterTimeline.TimelineEntry]?
    /// The path of the sender's unresolved export of orphan transactions.
    package var orphans: String?
    /// The id of the drain that the leader announces before a planned move.
    package var drain: UInt32?
    /// The last drain that the member's proxy completed; nil if it has no proxy that can drain.
    package var drained: UInt32?
    /// Nil unless the sender has a delay or a hold.
    package var delay: ApplyDelayStatus?
    /// The sender's running and past jobs. Most reports omit them.
    package var jobs: [JobStatus]?
}

/// Evidence that at `time`, a bridge's primary site held exactly the log through `position`.
package struct CaptureWatermark: Codable, Equatable, Sendable {
    package var position: RaftLogPosition
    package var time: Date

    package init(position: RaftLogPosition, time: Date) {
        self.position = position
        self.time = time
    }
}

package struct ReceivedPeerReport: Sendable {
    package var content: PeerStatusReport
    package var at: ClusterCore.Instant

    /// The age at which a report is stale, and its sender may be offline.
    static let lifetime = Duration.milliseconds(2_500)

    package func recent(_ now: ClusterCore.Instant) -> PeerStatusReport? {
        now.duration(since: at) < Self.lifetime ? content : nil
    }
}

/// Cluster-wide maintenance mode: agents report what they would repair, and leave it. Fencing and the quorum stay in
/// force. Members spread the setting in their reports, and the newest one wins.
package struct AutoRepairPause: Codable, Equatable, Sendable {
    /// When the administrator paused or resumed, in milliseconds since 1970.
    var saidAtMs: Int64 = 0
    /// When the pause expires, in milliseconds since 1970.
    var untilMs: Int64 = 0

    func isActive(at date: Date) -> Bool { untilMs > Int64(date.timeIntervalSince1970 * 1_000) }
    package var until: String { Date(timeIntervalSince1970: Double(untilMs) / 1_000).formatted(.iso8601) }
}
