import ClusterCore
import Foundation
import Logging
import ReplicatedLog
import WANLink

/// Keeps the cluster's story, and puts each new line into the log and the history of this member.
@NodeLoop
final class StoryTeller: NodePart {
    private nonisolated static let key = "story"

    let context: NodeContext
    private var story = ClusterStory()
    /// Whose database took writes last, until when at least, and why it stopped; a member that says nothing is lost.
    private var writer: (number: NodeNumber, until: ClusterCore.Instant, end: ClusterStory.Cause)?

    var lines: [ClusterStory.Line] { story.lines }

    init(_ context: NodeContext) {
        self.context = context
        do {
            story = try context.store.load(ClusterStory.self, Self.key) ?? ClusterStory()
        } catch { logger.warning("cannot read the cluster's story", metadata: ["error": "\(error)"]) }
    }

    /// - Parameter database: The state that a member has told of its database.
    func saw(_ database: ServingState, of member: NodeNumber, at now: ClusterCore.Instant) {
        switch database {
        case .primary: writer = (member, now, .lostMember)
        case .draining where writer?.number != member || writer?.end != .handover: writer = (member, now, .handover)
        default: if writer?.number == member, writer?.end == .lostMember { writer?.end = .lostDatabase }
        }
    }

    /// The leader tells who is gone, and who is back.
    func lookAtMembers(own state: ServingState) {
        guard consensus.raft.role == .leader else { return }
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
    }

    func heard(_ lines: [ClusterStory.Line]) { tell(story.add(lines)) }

    /// This member's database takes writes now.
    func leads() {
        let now = Consensus.now
        tell(
            story.leads(
                identity.nodeID, after: writer.flatMap { consensus.raft.membership[$0.number]?.id },
                writer?.end ?? .lostMember,
                waited: writer.map { now.duration(since: $0.until) }, nowMs: nowMs))
        writer = (identity.number, now, .lostMember)
    }

    private var nowMs: Int64 { Int64(Date().timeIntervalSince1970 * 1_000) }

    private func tell(_ lines: [ClusterStory.Line]) {
        guard !lines.isEmpty else { return }
        for line in lines {
            switch line.kind {
            case .lost: logger.warning("\(line.text)")
            case .back, .leads: logger.notice("\(line.text)")
            }
            context.record("cluster", line.text, at: Date(timeIntervalSince1970: Double(line.atMs) / 1_000))
        }
        context.history.later { [story] in try $0.save(story, as: Self.key, durably: false) }
    }
}
