import API
import ClusterCore
import Foundation
import Logging
import NIOCore
import ReplicatedLog
import WANLink

/// What a node tells the others about itself twice a second, for `/cluster` and for the choice of a successor.
struct PeerReport: Codable, Sendable {
    var applied: LSN
    var last: LSN
    /// As `database` in `/status`: the state of its database role.
    var database: ServingState
    /// Whether the database could become the primary.
    var mayLead: Bool
    /// Raft's term; missing in reports of older versions, as what follows.
    var term: Term?
    /// `host:port` of the database, as far as that is reachable from elsewhere.
    var sql: String?
    /// The leader's word on who needs entries that its log no longer has.
    var leftBehind: [NodeNumber]?
    /// How old the oldest transaction is that the database has not applied; nil when that is not known.
    var lagSeconds: Double?
    /// Whether a client keeps its database from applying the log. If it is elected, such clients are disconnected.
    var waitsForLock: Bool?
    /// The leader's word on how far the members have to go that are far behind, by their numbers.
    var catchUps: [String: CatchUp]?
    /// Of a bridge's member: its site.
    var site: BridgeSiteStatus?
    /// Tells which of the HTTP API's tokens it knows.
    var tokens: String?
    /// Where the newest membership stands in the log that it knows.
    var membership: LSN?
    /// The transaction at which the database stopped applying the log for good.
    var stoppedAt: String?
    /// While its database is replaced by a copy.
    var rebuild: RebuildRecord?
    /// When its database was last replaced by a copy.
    var copiedAt: String?
    /// Why its database is not active.
    var condition: MemberCondition?
    var pause: Pause?
    /// The libraries of plugins that its database has loaded.
    var plugins: [String]?
    /// Of the leader's database: events that somebody switched off, as `schema.name`.
    var disabledEvents: [String]?
    /// Of a bridge's primary site.
    var siteEvents: SiteEvents?
    /// The term of its last entry.
    var lastTerm: Term?
    /// Where the present era of terms begins in its log, after a recovery without a majority.
    var eraStart: LSN?
    /// Whether it could make backups.
    var canMakeBackups: Bool?
    /// The leader's word on who makes them.
    var backupKeeper: NodeNumber?
    /// Of the member that makes them.
    var backup: BackupStatus?
    /// The leader's, of the members' rows.
    var verification: VerificationStatus?
    /// While an administrator waits for one there. The time of the request, in milliseconds since 1970, is only its name.
    var backupAskedMs: Int64?
    /// For the web console, which shows what flows in the whole cluster.
    var traffic: MemberTraffic?
    /// For `wolfscale upgrade`.
    var software: MemberSoftware?
    /// For the receiver's requests to the sender's HTTP API; another one for each member.
    var apiKey: String?
    /// Whether its HTTP API takes requests over the members' links.
    var apiByLink: Bool?
    /// Members whose key was stolen, and since when only newer certificates count.
    var renewedKeys: [String: Date]?
    /// What happened to the cluster lately.
    var story: [ClusterStory.Line]?
    /// Its `cluster.site_takeover`; missing in releases that know neither that nor feeders.
    var siteTakeover: Bool?
    /// Of a member that stands by: it has all that was committed so long ago.
    var logAgeSeconds: Double?
    /// The lines of the story that older releases cannot read.
    var troubles: [ClusterStory.Line]?
}

/// A report and when it came.
struct ReceivedReport: Sendable {
    var content: PeerReport
    var at: ClusterCore.Instant

    /// A member that is silent for so long may be gone.
    static let lifetime = Duration.milliseconds(2_500)

    func recent(_ now: ClusterCore.Instant) -> PeerReport? {
        now.duration(since: at) < Self.lifetime ? content : nil
    }
}
