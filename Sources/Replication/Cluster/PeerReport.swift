import APIModel
import ClusterCore
import Foundation
import Logging
import NIOCore
import ReplicatedLog
import WANLink

/// What a node tells the others about itself twice a second, for `/cluster` and for the choice of a successor.
package struct PeerReport: Codable, Sendable {
    package var applied: LSN
    package var last: LSN
    /// As `database` in `/status`: the state of its database role.
    package var database: ServingState
    /// Whether the database could become the primary.
    package var mayLead: Bool
    /// Raft's term; missing in reports of older versions, as what follows.
    package var term: Term?
    /// `host:port` of the database, as far as that is reachable from elsewhere.
    package var sql: String?
    /// The leader's word on who needs entries that its log no longer has.
    package var leftBehind: [NodeNumber]?
    /// How old the oldest transaction is that the database has not applied; nil when that is not known.
    package var lagSeconds: Double?
    /// Why its database neither follows nor leads.
    package var doubt: Doubt?
    /// The entry at which the cluster last continued with a database that was in doubt. Older databases need a copy.
    package var trustedAt: LSN?
    /// The tables and files that its database cannot read.
    package var damaged: [String]?
    /// A digest of its database's settings that change results.
    package var settingsDigest: String?
    /// These settings, while another member's digest differs.
    package var settings: [String: String]?
    /// Whether a client keeps its database from applying the log. If it is elected, such clients are disconnected.
    package var waitsForLock: Bool?
    /// The leader's word on how far the members have to go that are far behind, by their numbers.
    package var catchUps: [String: CatchUpProgress]?
    /// Of a bridge's member: its site.
    package var site: BridgeSiteStatus?
    /// Of a bridge's member: whether it uses TLS for its Galera nodes.
    package var nodeTLS: Bool?
    /// Of a bridge's member: the `gtid_slave_pos` of its Galera nodes, merged.
    package var replicated: String?
    /// Tells which of the HTTP API's tokens it knows.
    package var tokens: String?
    /// Where the newest membership stands in the log that it knows.
    package var membership: LSN?
    /// The transaction at which the database stopped applying the log for good.
    package var stoppedAt: String?
    /// While its database is replaced by a copy.
    package var rebuild: MemberRebuildStatus?
    /// The id of the last rebuild request that it has received, or 0. Nil in releases that acknowledge none.
    package var rebuildRequest: UInt32?
    /// When its database was last replaced by a copy.
    package var copiedAt: String?
    /// Why its database is not active.
    package var condition: MemberCondition?
    package var pause: Pause?
    /// The libraries of plugins that its database has loaded.
    package var plugins: [String]?
    /// Of the leader's database: events that somebody switched off, as `schema.name`.
    package var disabledEvents: [String]?
    /// Of a bridge's primary site.
    package var siteEvents: SiteEvents?
    /// The term of its last entry.
    package var lastTerm: Term?
    /// Where the present era of terms begins in its log, after a recovery without a majority.
    package var eraStart: LSN?
    /// Whether it could make backups.
    package var canMakeBackups: Bool?
    /// The ids of the keys with which it can read backups. Nil without a destination, and in releases without a key ring.
    package var backupKeys: [String]?
    /// The leader's word on who makes them.
    package var backupKeeper: NodeNumber?
    /// Of the member that makes them.
    package var backup: BackupStatus?
    /// The leader's, of the members' rows.
    package var verification: VerificationStatus?
    /// While an administrator waits for one there. The time of the request, in milliseconds since 1970, is only its name.
    package var backupAskedMs: Int64?
    /// For the web console, which shows what flows in the whole cluster.
    package var traffic: MemberTraffic?
    /// For `wolfscale upgrade`.
    package var software: MemberSoftware?
    /// For the receiver's requests to the sender's HTTP API; another one for each member.
    package var apiKey: String?
    /// Whether its HTTP API takes requests over the members' links.
    package var apiByLink: Bool?
    /// Members whose key was stolen, and since when only newer certificates count.
    package var renewedKeys: [String: Date]?
    /// What happened to the cluster lately.
    package var story: [ClusterStory.Line]?
    /// Its `cluster.site_takeover`; missing in releases that know neither that nor feeders.
    package var siteTakeover: Bool?
    /// Of a member that stands by: it has all that was committed so long ago.
    package var logAgeSeconds: Double?
    /// The lines of the story that older releases cannot read.
    package var troubles: [ClusterStory.Line]?
    /// The file with transactions that only its database had, until a person has removed it.
    package var orphans: String?
    /// The id of the drain that the leader announces before a planned move.
    package var drain: UInt32?
    /// The last drain that the member's proxy completed; nil if it has no proxy that can drain.
    package var drained: UInt32?

    /// With what every release says.
    package init(applied: LSN, last: LSN, database: ServingState, mayLead: Bool) {
        self.applied = applied
        self.last = last
        self.database = database
        self.mayLead = mayLead
    }
}

/// A report and when it came.
package struct ReceivedReport: Sendable {
    package var content: PeerReport
    package var at: ClusterCore.Instant

    package init(content: PeerReport, at: ClusterCore.Instant) {
        self.content = content
        self.at = at
    }

    /// A member that is silent for so long may be gone.
    static let lifetime = Duration.milliseconds(2_500)

    package func recent(_ now: ClusterCore.Instant) -> PeerReport? {
        now.duration(since: at) < Self.lifetime ? content : nil
    }
}

/// Cluster-wide maintenance mode: agents report what they would repair, and leave it. Fencing and the quorum stay in
/// force. Members spread the setting in their reports, and the newest one wins.
package struct Pause: Codable, Equatable, Sendable {
    /// When the administrator paused or resumed, in milliseconds since 1970.
    var saidAtMs: Int64 = 0
    /// When the pause expires, in milliseconds since 1970.
    var untilMs: Int64 = 0

    func isActive(at date: Date) -> Bool { untilMs > Int64(date.timeIntervalSince1970 * 1_000) }
    package var until: String { Date(timeIntervalSince1970: Double(untilMs) / 1_000).formatted(.iso8601) }
}
