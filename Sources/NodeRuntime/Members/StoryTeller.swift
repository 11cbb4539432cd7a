import API
import ClusterCore
import Foundation
import Logging
import ReplicatedLog
import WANLink

/// Keeps the cluster's story, and puts each new line into the log and the history of this member.
@NodeLoop
package final class StoryTeller: NodePart {
    private nonisolated static let key = "story"

    package let context: NodeContext
    private var story = ClusterStory()
    /// Whose database took writes last, until when at least, and why it stopped; a member that says nothing is lost.
    private var writer: (number: NodeNumber, until: ClusterCore.Instant, end: ClusterStory.Cause)?

    /// The era of terms in which it did.
    private var writersEra: UInt64 = 0
    private var troubledSince: [NodeNumber: ClusterCore.Instant] = [:]
    private var changedAt = Consensus.now

    package init(_ context: NodeContext) {
        self.context = context
        do {
            story = try context.store.load(ClusterStory.self, Self.key) ?? ClusterStory()
        } catch { logger.warning("cannot read the cluster's story", metadata: ["error": "\(error)"]) }
    }

    /// - Parameter database: The state that a member has told of its database.
    package func saw(_ database: ServingState, of member: NodeNumber, at now: ClusterCore.Instant) {
        switch database {
        case .primary: (writer, writersEra) = ((member, now, .lostMember), consensus.raft.term.era)
        case .draining where writer?.number != member || writer?.end != .handover: writer = (member, now, .handover)
        default: if writer?.number == member, writer?.end == .lostMember { writer?.end = .lostDatabase }
        }
    }

    /// The leader tells who is gone, and who is back.
    package func lookAtMembers(own state: ServingState) {
        // A leader that has stood still has heard of nobody.
        guard consensus.raft.quorumReachable(Consensus.now) else { return troubledSince = [:] }
        let now = Consensus.now
        saw(state, of: identity.number, at: now)
        let contacts = context.others.compactMap { member in
            context.lastHeard[member.number].map {
                ClusterStory.Contact(
                    member: member.id, silence: now.duration(since: $0),
                    reason: context.network.linkState(of: member.number)?.lastFailure)
            }
        }
        tell(story.look(at: contacts, nowMs: nowMs))
        for member in consensus.raft.membership.members {
            guard let report = context.report(of: member.number) else { continue }
            let since = troubledSince[member.number] ?? now
            troubledSince[member.number] = report.condition == nil ? nil : since
            // An ordinary start is no trouble.
            let isStarting =
                [.starting, .recovering].contains(report.database) && now.duration(since: since) < .seconds(30)
            if isStarting { continue }
            let trouble = report.condition.map { (String($0.reason.prefix(300)), now.duration(since: since)) }
            tell(story.look(at: member.id, trouble: trouble, nowMs: nowMs))
        }
    }

    /// The story is larger than all the rest of a report. So it goes for a second after each change, and then in every tenth.
    package func fill(_ report: inout PeerReport) {
        guard Consensus.now.duration(since: changedAt).components.seconds % 10 == 0 else { return }
        report.story = story.lines.filter { !$0.kind.isAboutTrouble }
        report.troubles = story.lines.filter(\.kind.isAboutTrouble)
    }

    package func heard(_ lines: [ClusterStory.Line]) { tell(story.add(lines)) }

    /// This member's database takes writes now.
    package func leads() {
        let now = Consensus.now
        tell(
            story.leads(
                identity.nodeID, after: writer.flatMap { consensus.raft.membership[$0.number]?.id },
                consensus.raft.term.era > writersEra ? .lostSite : writer?.end ?? .lostMember,
                waited: writer.map { now.duration(since: $0.until) }, nowMs: nowMs))
        saw(.primary, of: identity.number, at: now)
    }

    private var nowMs: Int64 { Int64(Date().timeIntervalSince1970 * 1_000) }

    private func tell(_ lines: [ClusterStory.Line]) {
        guard !lines.isEmpty else { return }
        changedAt = Consensus.now
        for line in lines {
            switch line.kind {
            case .lost, .troubled: logger.warning("\(line.text)")
            case .back, .well, .leads: logger.notice("\(line.text)")
            }
            context.record("cluster", line.text, at: Date(timeIntervalSince1970: Double(line.atMs) / 1_000))
        }
        context.history.later { [story] in try $0.save(story, as: Self.key, durably: false) }
    }
}
