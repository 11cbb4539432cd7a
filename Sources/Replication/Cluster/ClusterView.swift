import APIModel
import ClusterCore
import Config
import Foundation
import NIOPosix
import Platform
import ReplicatedLog

/// A change in the cluster, as this node sees it.
package enum ClusterEvent {
    /// Raft's timer has fired, or a heartbeat has renewed the leader's lease.
    case tick
    case committed(through: LSN)
    case raft(RaftOperatorNotice)
    case report(from: NodeNumber)
    case pauseChanged
    /// The database that takes writes or reads may have changed.
    case routingChanged
}

/// A live, read-only view of the cluster, and the stream of its events. Only the `Replication` module can change it.
///
/// The properties that mirror `Raft` are documented there.
@NodeLoop
package final class ClusterView: @NodeLoop ReadOnlyRaftState {
    /// The latest report of each other member, however old.
    package internal(set) var reports: [NodeNumber: ReceivedPeerReport] = [:]
    /// When each member last reported. Unlike the report, this is kept when the member's agent exits.
    package internal(set) var lastHeard: [NodeNumber: ClusterCore.Instant] = [:]
    package internal(set) var pause = AutoRepairPause()
    package internal(set) var failoverLoss: FailoverLoss?
    /// Whether an administrator has paused automatic repairs.
    package var isPaused: Bool { pause.isActive(at: clock.date) }
    /// Whether this agent is shutting down.
    package internal(set) var isStopping = false
    /// Whether this node refuses log entries because its disk is full.
    var isDiskFull = false
    /// Where members were found that are not at their recorded address. An entry expires when that address changes.
    var foundAddresses: [NodeNumber: (recorded: String, found: String)] = [:]
    var emptyMembers: EmptyMemberTracker = EmptyMemberTracker()
    weak var localMember: (any PeerMessengerDelegate)?
    /// When this node started to receive reports.
    var listeningSince = ClusterCore.Instant.zero

    let clock: any NodeClock
    let threads: any BlockingWorkPool
    var appendTime = LogAppendTimeCache()
    let replica: ReplicatedLog
    private var subscribers: [@NodeLoop (ClusterEvent) -> Void] = []

    init(_ replica: ReplicatedLog, clock: any NodeClock, threads: any BlockingWorkPool) {
        self.replica = replica
        self.clock = clock
        self.threads = threads
    }

    // MARK: Events

    /// Subscribers are called synchronously, in the order in which they subscribed. They run on the commit path.
    package func subscribe(_ handler: @escaping @NodeLoop (ClusterEvent) -> Void) { subscribers.append(handler) }
    package func routingChanged() { publish(.routingChanged) }
    func publish(_ event: ClusterEvent) { for handler in subscribers { handler(event) } }

    // MARK: Leadership

    private var raft: Raft { replica.raft }

    package var node: NodeNumber { raft.node }
    package var role: RaftRole { raft.role }
    package var term: Term { raft.term }
    package var leadingTerm: Term? { raft.leadingTerm }
    package var leader: NodeNumber? { raft.leader }
    package var votedFor: NodeNumber? { raft.votedFor }
    package var mayLead: Bool { raft.mayLead }
    package var isSettled: Bool { raft.isSettled }
    package var noOpCommitted: Bool { raft.noOpCommitted }
    package var transferTarget: NodeNumber? { raft.transferTarget }
    package var leaderKnownUntil: ClusterCore.Instant? { raft.leaderKnownUntil }
    package var quorumContact: ClusterCore.Instant? { raft.quorumContact }
    var isQuorumReachable: Bool { raft.quorumReachable(clock.now) }
    package var isLeader: Bool { raft.role == .leader }
    package var leaderMember: Member? { leader.flatMap { knownMembership[$0] } }
    package var leadership: LocalLeadershipState { raft.leadershipView(isStopping: isStopping) }
    /// Whether this node leads, and no other can have been elected yet.
    package var holdsLease: Bool { isLeader && leaderKnownUntil.map { clock.now < $0 } == true }
    /// Whether commits may be acknowledged to clients.
    package var mayConfirm: Bool { confirmingTerm(clock.now) != nil }

    /// The term in which this node may acknowledge commits. Nil after a failed log write, whatever Raft's state is.
    func confirmingTerm(_ now: ClusterCore.Instant) -> Term? {
        replica.failure == nil && raft.mayConfirm(now) ? raft.leadingTerm : nil
    }

    // MARK: The log

    package var log: Log { replica.entries }
    package var last: LSN { raft.last }
    package var durable: LSN { raft.durable }
    package var committed: LSN { raft.committed }
    package var divergedAt: LSN? { raft.divergedAt }
    package var completeAsOf: ClusterCore.Instant? { raft.completeAsOf }
    package var lastTerm: Term { raft.log.lastTerm }
    package func term(at lsn: LSN) -> Term? { raft.log.term(at: lsn) }

    /// The first entry after the latest forced recovery; nil if there was none.
    var eraStart: LSN? { term.era > 0 ? raft.log.runs.first { $0.term.era == term.era }?.first : nil }

    /// The first entry of this log that the forced recovery of the leader with this report has abandoned.
    ///
    /// Raft reports the first contradiction that it meets, which may lie after that recovery. And this log may have left
    /// the leader's even earlier, if it followed another forced recovery.
    package func firstAbandoned(by leader: PeerStatusReport?) -> LSN? {
        let ownFork: LSN? = leader?.termBeforeEra.flatMap { shared in raft.log.runs.first { $0.term > shared }?.first }
        return [divergedAt, leader?.eraStart, ownFork].compactMap(\.self).min()
    }

    /// The GTID position of the log at `lsn`.
    package func position(through lsn: LSN) async throws -> GTIDPosition {
        try await threads.runIfActive { [log] in try log.state(through: lsn).position }
    }

    // MARK: Members

    package var membership: Membership { raft.membership }
    package var membershipLSN: LSN { raft.membershipLSN }
    package var membershipRecords: [MembershipRecord] { raft.membershipRecords }
    package var ownRole: Role? { raft.ownRole }
    package var peers: [PeerProgress] { raft.peers }
    /// The newest membership known here, which a peer may have sent ahead of the log.
    package var knownMembership: Membership { replica.membership }
    package var others: [Member] { membership.members.filter { $0.number != node } }

    /// The last entry that all other members have applied; nil if one has not reported. A delayed member applies from its
    /// own log, so what it has stored counts.
    var appliedByOthers: LSN? {
        let reported: [LSN] = others.compactMap { report(of: $0.number) }.map { $0.delay?.storedLSN ?? $0.applied }
        return reported.count == others.count ? reported.reduce(.limit, min) : nil
    }

    package var isOnlyDatabase: Bool { membership.members.count { !$0.isWitness } == 1 }
    /// The capabilities of the members' databases, which a witness knows too.
    package var capabilities: DatabaseCapabilities { membership.isBridge ? .galeraSite : .server }
    package func progress(of peer: NodeNumber) -> PeerProgress? { raft.progress(of: peer) }
    func isInContact(with peer: NodeNumber) -> Bool { raft.isInContact(with: peer, clock.now) }
    package func isSilent(_ peer: NodeNumber) -> Bool { raft.isSilent(peer, clock.now) }
    package func blocksTakeover(_ isAmong: (NodeNumber) -> Bool) -> Bool { raft.blocksTakeover(isAmong) }

    /// The address at which this node dials `member`. See ``MemberLocator``.
    package func address(of member: Member) -> String {
        foundAddresses[member.number].flatMap { $0.recorded == member.address ? $0.found : nil } ?? member.address
    }

    /// The followers that need entries which the leader's log no longer has. Empty unless this node leads.
    package var leftBehind: [NodeNumber] { peers.filter { $0.state == .needsProvision }.map(\.peer) }

    /// Whether the leader reports that its log no longer has the entries that this node needs.
    package var isLeftBehind: Bool { leader.flatMap { reports[$0]?.content.leftBehind?.contains(node) } ?? false }

    /// Like ``isLeftBehind``, unless this log was restarted and has caught up since the leader's report.
    package var lacksPurgedEntries: Bool {
        guard isLeftBehind, let report = leader.flatMap({ reports[$0]?.content }) else { return false }
        return lastTerm < report.lastTerm ?? .zero || last < report.committed?.lsn ?? report.applied
    }

    // MARK: Reports

    package func recentReport(of peer: NodeNumber) -> PeerStatusReport? { reports[peer]?.recent(clock.now) }

    /// Like ``recentReport(of:)``, but also for this node.
    package func report(of member: NodeNumber) -> PeerStatusReport? {
        member == node ? localMember?.ownReport : recentReport(of: member)
    }

    /// The time since the last report of `peer`; nil if it has sent none.
    package func timeSinceContact(with peer: NodeNumber) -> Duration? { lastHeard[peer].map { clock.now - $0 } }

    /// This node, and the members that have reported recently.
    package var answeringMembers: Set<NodeNumber> {
        Set(reports.keys.filter { recentReport(of: $0) != nil }).union([node])
    }

    /// A node that has just started has no reports yet. Call this before treating a silent member as offline.
    package func awaitFirstReports() async {
        _ = try? await clock.wait(upTo: listeningSince + ReceivedPeerReport.lifetime - clock.now) {
            others.allSatisfy { lastHeard[$0.number] != nil }
        }
    }

    /// The online member with the most up-to-date log, if that is ahead of this node's.
    package func memberAhead(among members: [Member]) -> Member? {
        var best = (member: nil as Member?, end: (lastTerm, last))
        for member in members {
            guard let report = recentReport(of: member.number), let term = report.lastTerm else { continue }
            if (term, report.last) > best.end { best = (member, (term, report.last)) }
        }
        return best.member
    }

    /// Ranks the other members as successors of this node.
    package var succession: LeaderSuccessionPolicy {
        LeaderSuccessionPolicy(
            self,
            reports: reports.mapValues {
                .init(
                    database: $0.content.database, applied: $0.content.applied, isRecent: $0.recent(clock.now) != nil,
                    lagSeconds: $0.content.lagSeconds)
            })
    }

    /// The member of a bridge's primary site while its agent is being replaced.
    package var resumingPrimary: Member? { knownMembership.members.first { $0.resumesAsPrimary == true } }

    /// Whether this agent leads for its own site, and not on behalf of ``resumingPrimary``.
    package var leadsForOwnSite: Bool { authority.leadsForOwnSite }

    package var authority: SiteAuthority { SiteAuthority(of: node, in: knownMembership, isLeader: isLeader) }

    /// The other site of a bridge that leads, else one that votes, else any other site.
    package var sourceSite: Member? {
        // A diverged log lacks a leader that has joined since.
        if divergedAt != nil, let member = leader.flatMap({ knownMembership[$0] }), member.galera != nil,
            member.number != node
        {
            return member
        }
        return otherSites.first { $0.number == leader } ?? otherSites.first(where: \.role.votes) ?? otherSites.first
    }

    package var areOtherSitesSilent: Bool { otherSites.allSatisfy { recentReport(of: $0.number) == nil } }

    /// The other members that have a database. In a bridge, each of them is a site.
    package var otherSites: [Member] { others.filter { !$0.isWitness && !membership.isOfWrongKind($0) } }
}

/// A cached lookup of when the leader appended the first transaction after an LSN.
struct LogAppendTimeCache {
    var found: (after: LSN, appendedMs: UInt64?, at: ClusterCore.Instant)?
    var isInFlight = false
}

extension ClusterView {
    /// Seconds since the leader appended the first committed transaction after `lsn`; nil if there is none, or its time is unknown.
    ///
    /// This compares the clocks of two hosts, and the log is read in the background, so it suits a lag of many seconds only.
    package func ageOfTransaction(after lsn: LSN) -> Double? {
        guard lsn < raft.committed else { return nil }
        if appendTime.found?.after != lsn || appendTime.found?.appendedMs == nil { lookUpAppendTime(after: lsn) }
        guard let found = appendTime.found, found.after == lsn || clock.now - found.at < .seconds(2),
            let appendedMs = found.appendedMs
        else { return nil }
        return max(0, clock.date.timeIntervalSince1970 - Double(appendedMs) / 1_000)
    }

    private func lookUpAppendTime(after lsn: LSN) {
        guard !appendTime.isInFlight else { return }
        appendTime.isInFlight = true
        let (log, committed) = (log, raft.committed)
        Task {
            let timeMs = try? await threads.runIfActive { () -> UInt64? in
                let headers = try log.headers(from: max(lsn.next, log.first), limit: 16)
                let first = headers.first { $0.kind != .noOp && $0.kind != .membership && $0.first <= committed }
                guard let first else { return nil }
                return try first.appendedMs ?? log.read(from: first.first, bytesMax: 1).first?.approximateTimeMs
            }
            appendTime = LogAppendTimeCache(found: (lsn, timeMs, clock.now))
        }
    }
}
