import APIModel
import ClusterCore
import Foundation
import Logging
import Platform
import ReplicatedLog
import WANLink

/// Keeps the cluster's story, and puts each new line into the log and the history of this member.
@NodeLoop
package final class ClusterEventRecorder: NodeComponent {
    private nonisolated static let key = "story"

    package let environment: NodeEnvironment
    private var story = ClusterStory()
    /// Whose database took writes last, until when at least, and why it stopped; a member that says nothing is lost.
    private var writer: (number: NodeNumber, until: ClusterCore.Instant, end: ClusterStory.Cause)?

    /// The era of terms in which it did.
    private var writersEra: UInt64 = 0
    private var troubledSince: [NodeNumber: ClusterCore.Instant] = [:]
    private var news: [NodeNumber: MemberNews] = [:]
    private var changedAt: ClusterCore.Instant

    package init(_ environment: NodeEnvironment) {
        self.environment = environment
        changedAt = environment.clock.now
        do {
            story = try history.store.load(ClusterStory.self, Self.key) ?? ClusterStory()
        } catch { logger.warning("cannot read the cluster's story", metadata: ["error": "\(error)"]) }
    }

    /// Takes in what a member says of itself, this one included.
    package func saw(_ report: PeerReport, of member: NodeNumber, at now: ClusterCore.Instant) {
        saw(report.database, of: member, at: now)
        guard let id = cluster.membership[member]?.id else { return }
        for (kind, text) in news[member, default: MemberNews()].take(report, of: id) {
            // The member that makes the backups records its own failures.
            if kind != .backup || member != identity.number { history.record(kind.rawValue, text) }
        }
    }

    private func saw(_ database: ServingState, of member: NodeNumber, at now: ClusterCore.Instant) {
        switch database {
        // It looks writable, but its commits wait.
        case .primary where writer?.number == member && isDiskFull(at: member): writer?.end = .fullDisk
        case .primary: (writer, writersEra) = ((member, now, .lostMember), cluster.term.era)
        case .draining where writer?.number != member || writer?.end != .handover: writer = (member, now, .handover)
        default: if writer?.number == member, writer?.end == .lostMember { writer?.end = .lostDatabase }
        }
    }

    private func isDiskFull(at member: NodeNumber) -> Bool {
        member == identity.number
            ? cluster.isDiskFull : peers.linkState(of: member)?.peerObstacle.isEmpty == false
    }

    /// The leader tells who is gone, and who is back.
    package func lookAtMembers() {
        let now = clock.now
        if let own = cluster.report(of: identity.number) { saw(own, of: identity.number, at: now) }
        // A leader that has stood still has heard of nobody.
        guard cluster.isQuorumReachable else { return troubledSince = [:] }
        let contacts = cluster.others.compactMap { member in
            cluster.lastHeard[member.number].map {
                ClusterStory.Contact(
                    member: member.id, silence: now.duration(since: $0),
                    reason: peers.linkState(of: member.number)?.lastFailure)
            }
        }
        tell(story.look(at: contacts, nowMs: nowMs))
        for member in cluster.membership.members {
            guard let report = cluster.report(of: member.number) else { continue }
            let since = troubledSince[member.number] ?? now
            troubledSince[member.number] = report.condition == nil ? nil : since
            // An ordinary start is no trouble.
            let isStarting =
                [.starting, .recovering].contains(report.database)
                || report.condition?.reason.hasPrefix(MemberCondition.starting) == true
            if isStarting, now.duration(since: since) < .seconds(30) { continue }
            let trouble = report.condition.map { (String($0.reason.prefix(300)), now.duration(since: since)) }
            let isGrave = [.diverged, .rebuilding].contains(report.database)
            tell(story.look(at: member.id, trouble: trouble, isGrave: isGrave, nowMs: nowMs))
        }
    }

    /// The story is larger than all the rest of a report. So it goes for a second after each change, and then in every tenth.
    package func fill(_ report: inout PeerReport) {
        guard clock.now.duration(since: changedAt).components.seconds % 10 == 0 else { return }
        report.story = story.lines.filter { !$0.kind.isAboutTrouble }
        report.troubles = story.lines.filter(\.kind.isAboutTrouble)
    }

    package func heard(_ lines: [ClusterStory.Line]) { tell(story.add(lines)) }

    /// This member's database takes writes now.
    package func leads() {
        let now = clock.now
        tell(
            story.leads(
                identity.nodeID, after: writer.flatMap { cluster.membership[$0.number]?.id },
                cluster.term.era > writersEra ? .lostSite : writer?.end ?? .lostMember,
                waited: writer.map { now.duration(since: $0.until) }, nowMs: nowMs))
        saw(.primary, of: identity.number, at: now)
    }

    private var nowMs: Int64 { Int64(clock.date.timeIntervalSince1970 * 1_000) }

    private func tell(_ lines: [ClusterStory.Line]) {
        guard !lines.isEmpty else { return }
        changedAt = clock.now
        for line in lines {
            switch line.kind {
            case .lost, .troubled: logger.warning("\(line.text)")
            case .back, .well, .leads: logger.notice("\(line.text)")
            }
            history.record("cluster", line.text, at: Date(timeIntervalSince1970: Double(line.atMs) / 1_000))
        }
        history.later { [story] in try $0.save(story, as: Self.key, durably: false) }
    }
}

/// Finds the changes in one member's reports that belong in every member's history.
struct MemberNews {
    enum Kind: String { case upgrade, backup, orphans }

    private var agent: String?
    private var mariadb: String?
    private var backupsFail = false
    private var orphans: String?

    mutating func take(_ report: PeerReport, of id: String) -> [(kind: Kind, text: String)] {
        var news: [(Kind, String)] = []
        func compare(_ name: String, _ known: inout String?, _ now: String?) {
            guard let now, now != known else { return }
            if let known { news.append((.upgrade, "\(id) runs \(name) \(now) now, instead of \(known)")) }
            known = now
        }
        // What the first report has is not new.
        if agent != nil, let file = report.orphans, file != orphans {
            news.append((.orphans, "\(id) had transactions that the cluster has not. Look at them there: \(file)"))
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
