import ClusterCore
import Foundation
import Logging
import NIOCore
import ReplicatedLog
import WANLink

/// What the parts of a node share: who it is, its log, and what it knows of the other members.
@NodeLoop
package final class NodeContext {
    package let configuration: Configuration
    package nonisolated let identity: Identity
    package let logger: Logger
    package let store: StateStore
    package let history: History
    package let consensus: Consensus
    package nonisolated let network: PeerNetwork
    package let administration: MembershipAdministration
    package let removedMembers: RemovedMembers
    package let logDisk: DiskWatch
    package weak var speaker: (any NodeSpeaker)?

    /// What the other members last said of themselves.
    package var reports: [NodeNumber: ReceivedReport] = [:]
    /// Kept when a member's agent ends, unlike its report.
    package var lastHeard: [NodeNumber: ClusterCore.Instant] = [:]
    /// Whether automatic repairs wait for an administrator.
    package var pause = Pause() { didSet { onPause?() } }
    package var onPause: (@NodeLoop () -> Void)?
    /// Tells the proxy that another database may take writes or reads now.
    package var onChange: (@NodeLoop () -> Void)?
    package var isStopping = false
    /// When the links began to deliver what other members say.
    package var listeningSince = ContinuousClock.now

    package init(
        configuration: Configuration, identity: Identity, store: StateStore, consensus: Consensus, logger: Logger
    ) {
        self.configuration = configuration
        self.identity = identity
        self.logger = logger
        self.store = store
        self.consensus = consensus
        history = History(store, logger: logger)
        network = consensus.network
        logDisk = DiskWatch(
            directory: configuration.node.dataDirectory + "/wal", limit: configuration.stallLimit, logger: logger)
        removedMembers = RemovedMembers(store: store, history: history, logger: logger)
        administration = MembershipAdministration(
            consensus: consensus, identity: identity, removedMembers: removedMembers, logger: logger)
        loadPause()
    }

    // MARK: The members

    /// The present leader; nil while none is known.
    package var leader: Member? { consensus.raft.leader.flatMap { consensus.replica.membership[$0] } }

    /// Whether this node leads and no other can have become leader by now.
    package var holdsLease: Bool {
        guard consensus.raft.role == .leader, let until = consensus.raft.leaderKnownUntil else { return false }
        return Consensus.now < until
    }

    package var others: [Member] { consensus.raft.membership.members.filter { $0.number != identity.number } }

    /// Of a bridge.
    package var otherSites: [Member] { others.filter { ($0.promoteTo ?? $0.role).hasDatabase } }

    /// The other site that takes the writes, or did so last.
    package var sourceSite: Member? {
        otherSites.first { $0.number == consensus.raft.leader } ?? otherSites.first(where: \.role.votes)
            ?? otherSites.first
    }

    /// The other site that could take them soonest.
    package var nextSite: Member? {
        func applied(_ member: Member) -> LSN {
            recentReport(of: member.number).flatMap { $0.database == .replica ? $0.applied : nil } ?? .zero
        }
        return otherSites.max { applied($0) < applied($1) }
    }

    /// The member that answers and has most of the log, if that is more than this one has.
    package func memberAhead(among members: [Member]) -> Member? {
        var best = (member: nil as Member?, end: (consensus.raft.log.lastTerm, consensus.raft.last))
        for member in members {
            guard let report = recentReport(of: member.number), let term = report.lastTerm else { continue }
            if (term, report.last) > best.end { best = (member, (term, report.last)) }
        }
        return best.member
    }

    package var isOnlyDatabase: Bool { consensus.raft.membership.members.count(where: \.role.hasDatabase) == 1 }

    /// A witness is, too.
    package var isInBridge: Bool { consensus.raft.membership.members.contains { $0.galera != nil } }

    // MARK: Their reports

    package func recentReport(of peer: NodeNumber) -> PeerReport? {
        reports[peer]?.recent(Consensus.now)
    }

    /// A node that has just started has heard nobody yet. Call this before a command takes silence for absence.
    package func awaitFirstReports() async {
        while ContinuousClock.now - listeningSince < ReceivedReport.lifetime,
            others.contains(where: { lastHeard[$0.number] == nil })
        {
            do { try await Task.sleep(for: .milliseconds(20)) } catch { return }
        }
    }

    /// This node and those that it has heard of lately.
    package var answeringMembers: Set<NodeNumber> {
        Set(reports.keys.filter { recentReport(of: $0) != nil }).union([identity.number])
    }

    /// Of this node, too.
    package func report(of member: NodeNumber) -> PeerReport? {
        member == identity.number ? speaker?.ownReport : recentReport(of: member)
    }

    package func sendReport() {
        guard var report = speaker?.ownReport else { return }
        do {
            for member in others {
                report.apiKey = speaker?.apiKey(for: member.number)
                network.sendControl(PeerMessage.encode(report: try ByteBuffer(json: report)), to: member.number)
                // It may answer to an old address of this node.
                if consensus.raft.role == .leader, recentReport(of: member.number) == nil {
                    tellMembership(to: member.number, whoKnows: .zero)
                }
            }
        } catch { logger.warning("cannot report to the other members", metadata: ["error": "\(error)"]) }
    }

    /// A member that was away may not know those who lead now, and would refuse them. Whom it still knows tells it.
    package func tellMembership(to peer: NodeNumber, whoKnows known: LSN?) {
        guard let known, let record = consensus.replica.committedMembership, record.position.lsn > known else { return }
        do {
            network.sendControl(PeerMessage.encode(membership: try ByteBuffer(json: record)), to: peer)
        } catch { logger.warning("cannot tell a member the membership", metadata: ["error": "\(error)"]) }
    }

    package func told(_ record: ByteBuffer, by peer: NodeNumber) {
        do { consensus.told(try record.decodeJSON(MembershipRecord.self)) } catch {
            logger.warning("cannot read a membership", metadata: ["peer": "\(peer)", "error": "\(error)"])
        }
    }

    // MARK: Members for which the log begins too late

    /// As this node knows it, if it leads.
    package var leftBehind: [NodeNumber] {
        guard consensus.raft.role == .leader else { return [] }
        return consensus.raft.peers.filter { $0.state == .needsProvision }.map(\.peer)
    }

    /// Whether the leader says so of this node.
    package var isLeftBehind: Bool {
        guard let leader = consensus.raft.leader, let report = reports[leader] else { return false }
        return report.content.leftBehind?.contains(identity.number) ?? false
    }

    /// The log of the cluster no longer has what this node's needs next: begin at what is committed now. From here on this node
    /// stores everything itself, however long the copy takes.
    package func beginLogAnew() async throws {
        guard leader != nil else { throw AgentError("the cluster has no leader at the moment") }
        let answer = await askLeader(.baseline(id: identity.nodeID))
        guard case .success(.baseline(let baseline, let term)) = answer else {
            throw AgentError("the leader does not say where the log begins: \(answer)")
        }
        consensus.install(baseline, asOf: term)
        logger.notice(
            "starting a new log at the position of the copied database", metadata: ["lsn": "\(baseline.position.lsn)"])
    }

    /// Where a log that begins now begins: at what the cluster has committed.
    package func answerBaseline() throws -> PeerAnswer {
        let raft = consensus.raft
        let lsn = try consensus.log.start(ofCopyAt: raft.committed)
        guard raft.role == .leader, raft.noOpCommitted, let term = raft.log.term(at: lsn),
            let record = consensus.replica.committedMembership
        else { return .tryLater(reason: "the cluster has no settled leader at the moment") }
        guard record.position.lsn <= lsn else { return .tryLater(reason: "a large transaction is under way") }
        let baseline = Baseline(
            position: LogPosition(lsn: lsn, term: term), membership: record,
            state: try consensus.log.state(through: lsn))
        return .baseline(baseline, asOf: raft.term)
    }

    // MARK: The history

    package func record(_ kind: String, _ reason: String, at time: Date = Date()) {
        history.record(
            Event(time: time, kind: kind, reason: reason, term: consensus.raft.term, lsn: consensus.raft.committed))
    }

    /// Who did what, or was refused; from any thread.
    package nonisolated var journal: @Sendable (String) -> Void {
        { line in NodeLoop.enqueue { self.record("access", line) } }
    }
}

/// Speaks for the whole node, which no part can do.
@NodeLoop
package protocol NodeSpeaker: AnyObject, Sendable {
    var ownReport: PeerReport { get }
    /// For that member's report alone: ``PeerReport/apiKey``.
    func apiKey(for member: NodeNumber) -> String
    func answer(_ request: PeerRequest) async -> PeerAnswer
}

/// Has short names for what nearly every line needs of its context.
@NodeLoop
package protocol NodePart: AnyObject, Sendable {
    var context: NodeContext { get }
}

extension NodePart {
    package var configuration: Configuration { context.configuration }
    package var identity: Identity { context.identity }
    package var consensus: Consensus { context.consensus }
    package var logger: Logger { context.logger }
}
