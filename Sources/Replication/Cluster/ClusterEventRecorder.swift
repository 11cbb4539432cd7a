import APIModel
import ClusterCore
import Foundation
import Logging
import Platform
import ReplicatedLog
import WANLink

/// Maintains the cluster's timeline, and writes each new entry to this member's log and event history.
@NodeLoop
package final class ClusterEventRecorder: NodeComponent {
    private nonisolated static let key = "story"

    package let environment: NodeEnvironment
    private var timeline = ClusterTimeline()
    /// The last primary, when it was last seen writable, and why it stopped. A silent member counts as lost.
    private var lastPrimary: (number: NodeNumber, until: ClusterCore.Instant, end: ClusterTimeline.LeaderChangeCause)?

    /// The era of Raft terms in which the last primary took writes.
    private var lastPrimaryEra: UInt64 = 0
    private var troubledSince: [NodeNumber: ClusterCore.Instant] = [:]
    private var news: [NodeNumber: PeerReportChangeDetector] = [:]
    private var changedAt: ClusterCore.Instant
    private let startedMs: Int64

    package init(_ environment: NodeEnvironment) {
        self.environment = environment
        changedAt = environment.clock.now
        startedMs = Int64(environment.clock.date.timeIntervalSince1970 * 1_000)
        do {
            timeline = try history.store.load(ClusterTimeline.self, Self.key) ?? ClusterTimeline()
        } catch {
            logger.warning(
                """
                cannot read the cluster's timeline from state.sqlite, so status may lack earlier events. If this \
                repeats, check the disk of node.data_dir
                """, metadata: ["error": "\(error)"])
        }
    }

    /// Records the changes in a member's report. This member's own reports come here too.
    package func observe(_ report: PeerStatusReport, of member: NodeNumber, at now: ClusterCore.Instant) {
        observe(report.database, of: member, at: now)
        guard let id = cluster.membership[member]?.id else { return }
        for (kind, text) in news[member, default: PeerReportChangeDetector()].take(report, of: id) {
            // The member that makes the backups records its own failures.
            if kind != .backup || member != identity.number { history.record(kind.rawValue, text) }
        }
    }

    private func observe(_ database: DatabaseServingState, of member: NodeNumber, at now: ClusterCore.Instant) {
        switch database {
        // A primary with a full disk reports that it is writable, but its commits are blocked.
        case .primary where lastPrimary?.number == member && isDiskFull(at: member): lastPrimary?.end = .fullDisk
        case .primary: (lastPrimary, lastPrimaryEra) = ((member, now, .lostMember), cluster.term.era)
        case .draining where lastPrimary?.number != member || lastPrimary?.end != .handover:
            lastPrimary = (member, now, .handover)
        default: if lastPrimary?.number == member, lastPrimary?.end == .lostMember { lastPrimary?.end = .lostDatabase }
        }
    }

    private func isDiskFull(at member: NodeNumber) -> Bool {
        member == identity.number
            ? cluster.isDiskFull : peers.linkState(of: member)?.peerObstacle.isEmpty == false
    }

    /// On the leader, records which members have gone offline, returned, or become unhealthy.
    package func checkMembers() {
        let now = clock.now
        if let own = cluster.report(of: identity.number) { observe(own, of: identity.number, at: now) }
        // A leader that was itself stalled would take all members for offline.
        guard cluster.isQuorumReachable else { return troubledSince = [:] }
        let contacts = cluster.others.compactMap { member in
            cluster.lastHeard[member.number].map {
                ClusterTimeline.MemberLiveness(
                    member: member.id, silence: now.duration(since: $0),
                    reason: peers.linkState(of: member.number)?.lastFailure)
            }
        }
        record(timeline.observe(contacts, nowMs: nowMs))
        for member in cluster.membership.members {
            guard let report = cluster.report(of: member.number) else { continue }
            let since = troubledSince[member.number] ?? now
            troubledSince[member.number] = report.condition == nil ? nil : since
            // A normal start is not reported as a problem.
            let isStarting =
                [.starting, .recovering].contains(report.database)
                || report.condition?.isStarting == true
            if isStarting, now.duration(since: since) < .seconds(30) { continue }
            let trouble = report.condition.map { (String($0.reason.prefix(300)), now.duration(since: since)) }
            let isSevere = [.diverged, .rebuilding].contains(report.database)
            record(timeline.observe(member.id, trouble: trouble, isSevere: isSevere, nowMs: nowMs))
        }
    }

    /// Adds the timeline to a report. It is large, so it is sent for one second after each change, and then for one
    /// second in ten.
    package func fill(_ report: inout PeerStatusReport) {
        guard clock.now.duration(since: changedAt).components.seconds % 10 == 0 else { return }
        report.story = timeline.lines.filter { !$0.kind.concernsHealth }
        report.troubles = timeline.lines.filter(\.kind.concernsHealth)
    }

    package func merge(_ lines: [ClusterTimeline.TimelineEntry]) { record(timeline.add(lines)) }

    /// Records that this member's database has become the primary.
    package func recordPromotion() {
        let now = clock.now
        record(
            timeline.recordLeader(
                identity.nodeID, after: lastPrimary.flatMap { cluster.membership[$0.number]?.id },
                cluster.term.era > lastPrimaryEra ? .lostSite : lastPrimary?.end ?? .lostMember,
                waited: lastPrimary.map { now.duration(since: $0.until) }, nowMs: nowMs))
        observe(.primary, of: identity.number, at: now)
    }

    private var nowMs: Int64 { Int64(clock.date.timeIntervalSince1970 * 1_000) }

    private func record(_ lines: [ClusterTimeline.TimelineEntry]) {
        guard !lines.isEmpty else { return }
        changedAt = clock.now
        for line in lines {
            switch line.kind {
            // Other members also send what happened before this agent started, which the log would show as news.
            case _ where line.atMs < startedMs: break
            case .lost, .troubled:
                logger.warning("\(line.text)", metadata: ["advice": "run `wolfscale status` for the next step"])
            case .back, .well, .leads: logger.notice("\(line.text)")
            }
            history.record("cluster", line.text, at: Date(timeIntervalSince1970: Double(line.atMs) / 1_000))
        }
        history.later { [timeline] in try $0.save(timeline, as: Self.key, durably: false) }
    }
}

/// Finds the changes in one member's reports that belong in every member's history.
struct PeerReportChangeDetector {
    enum Kind: String { case upgrade, backup, orphans }

    private var agent: String?
    private var mariadb: String?
    private var backupsFail = false
    private var orphans: String?

    mutating func take(_ report: PeerStatusReport, of id: String) -> [(kind: Kind, text: String)] {
        var news: [(Kind, String)] = []
        func compare(_ name: String, _ known: inout String?, _ now: String?) {
            guard let now, now != known else { return }
            if let known { news.append((.upgrade, "\(id) runs \(name) \(now) now, instead of \(known)")) }
            known = now
        }
        // Orphans in a member's first report are not a new event.
        if agent != nil, let file = report.orphans, file != orphans {
            news.append((.orphans, "\(id) had transactions that the cluster lacks. Review them there: \(file)"))
        }
        orphans = report.orphans
        compare("WolfScale", &agent, report.software?.agent)
        compare("MariaDB", &mariadb, report.software?.mariadb)
        if let backup = report.backup, backupsFail != (backup.failure != nil) {
            backupsFail.toggle()
            news.append(
                (.backup, backup.failure.map { "\(id) cannot make a backup: \($0)" } ?? "\(id) makes backups again"))
        }
        return news
    }
}
