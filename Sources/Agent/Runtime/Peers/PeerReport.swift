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
    var database: String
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
    /// When an administrator asked for one there, in milliseconds since 1970.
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
}

/// A report and when it came.
struct ReceivedReport: Sendable {
    var content: PeerReport
    var at: ClusterCore.Instant

    /// Nil when the member has been silent for so long that it may be gone.
    func recent(_ now: ClusterCore.Instant) -> PeerReport? {
        now.duration(since: at) < .milliseconds(2_500) ? content : nil
    }
}

extension Node {
    func recentReport(of peer: NodeNumber) -> PeerReport? {
        reports[peer]?.recent(Consensus.now)
    }

    /// This node and those that it has heard of lately.
    var answeringMembers: Set<NodeNumber> {
        Set(reports.keys.filter { recentReport(of: $0) != nil }).union([identity.number])
    }

    var ownReport: PeerReport {
        PeerReport(
            applied: appliedLSN, last: consensus.raft.last,
            database: driver?.stateName ?? bridge?.bridge.state.name ?? "none",
            mayLead: consensus.raft.mayLead, term: consensus.raft.term,
            sql: bridge?.writableNode?.description ?? (driver == nil ? nil : configuration.advertisedSQL),
            leftBehind: leftBehind.isEmpty ? nil : leftBehind, lagSeconds: lagSeconds,
            waitsForLock: driver?.monitor?.waitsForLock, catchUps: namedCatchUps,
            site: bridge?.siteStatus(configuration.node.site), tokens: apiTokens.fingerprint,
            membership: consensus.replica.membershipLSN, stoppedAt: driver?.differsAt, rebuild: rebuild.progress,
            copiedAt: rebuild.copiedAt,
            condition: databaseProblem, pause: pause.saidAtMs > 0 ? pause : nil, plugins: driver?.monitor?.plugins,
            disabledEvents: driver?.monitor?.disabledEvents,
            siteEvents: bridge?.isSource == true ? bridge?.site.events : nil, lastTerm: consensus.raft.log.lastTerm,
            eraStart: eraStart,
            canMakeBackups: canMakeBackups, backupKeeper: chosenForBackups, backup: backups?.report,
            verification: consensus.raft.role == .leader ? verificationStatus : nil, backupAskedMs: backupRequestedMs,
            traffic: ownTraffic, software: ownSoftware, apiByLink: configuration.apiSocket != nil,
            renewedKeys: removedMembers.renewed,
            story: story.lines)
    }

    private var namedCatchUps: [String: CatchUp]? {
        let catchUps = flow.catchUps
        return catchUps.isEmpty ? nil : Dictionary(uniqueKeysWithValues: catchUps.map { ("\($0.key)", $0.value) })
    }

    /// Everything of the log through here is in the local database; a witness has none and counts what is committed.
    var appliedLSN: LSN {
        if let bridge { return bridge.isSource ? consensus.raft.committed : bridge.applied }
        guard let driver else { return consensus.raft.committed }
        if case .primary = driver.role.state { return consensus.raft.committed }
        return driver.monitor?.applied ?? .zero
    }

    /// - Returns: whether the local database holds everything of the log through `lsn` by then.
    func waitUntilApplied(_ lsn: LSN, within limit: Duration) async throws -> Bool {
        let deadline = ContinuousClock.now + limit
        while appliedLSN < lsn {
            guard ContinuousClock.now < deadline else { return false }
            try await Task.sleep(for: .milliseconds(20))
        }
        return true
    }

    func received(_ report: ByteBuffer, from peer: NodeNumber) {
        do {
            let received = ReceivedReport(content: try report.decodeJSON(PeerReport.self), at: Consensus.now)
            reports[peer] = received
            story.heard(received.content.story ?? [])
            story.saw(received.content.database, of: peer, at: received.at)
            passes.received(received.content.apiKey, from: peer.rawValue, isLinked: received.content.apiByLink == true)
            lastHeard[peer] = received.at
            if let renewed = received.content.renewedKeys { learn(renewedKeys: renewed) }
            if let pause = received.content.pause { take(pause) }
            heard(received.content.site)
            if peer == consensus.raft.leader {
                driver?.monitor?.leadersPlugins = received.content.plugins ?? []
                verification?.heard(received.content.verification)
                bridgeVerification?.heard(received.content.verification)
                if let disabled = received.content.disabledEvents { remember(disabledEvents: disabled) }
                heard(received.content.siteEvents)
            }
            apiTokens.heard(received.content.tokens, from: peer, now: received.at)
            tellMembership(to: peer, whoKnows: received.content.membership)
            onChange?()
        } catch { logger.debug("a report can't be read", metadata: ["peer": "\(peer)", "error": "\(error)"]) }
    }

    /// A member that was away may not know those who lead now, and would refuse them. Whom it still knows tells it.
    func tellMembership(to peer: NodeNumber, whoKnows known: LSN?) {
        guard let known, let record = consensus.replica.committedMembership, record.position.lsn > known else { return }
        do {
            network.sendControl(PeerMessage.encode(membership: try ByteBuffer(json: record)), to: peer)
        } catch { logger.warning("cannot tell a member the membership", metadata: ["error": "\(error)"]) }
    }

    func told(_ record: ByteBuffer, by peer: NodeNumber) {
        do { consensus.told(try record.decodeJSON(MembershipRecord.self)) } catch {
            logger.warning("cannot read a membership", metadata: ["peer": "\(peer)", "error": "\(error)"])
        }
    }
}
