import APIModel
import ClusterCore
import DataTransfer
import Foundation
import Logging
import NIOCore
import Platform
import ReplicatedLog
import WANLink

/// This node as the other members see it: the source of its reports, and the handler of their requests.
@NodeLoop
package protocol PeerMessengerDelegate: AnyObject, Sendable {
    var ownReport: PeerStatusReport { get }
    /// The value of ``PeerStatusReport/apiKey`` in the report that goes to `member`.
    func apiKey(for member: NodeNumber) -> String
    func answer(_ request: PeerRequest) async -> PeerAnswer
}

/// Exchanges reports and requests with the other members, and keeps their reports in the ``ClusterView``.
@NodeLoop
package final class PeerMessenger {
    package let transport: any PeerTransport
    package let client: PeerRequestClient
    private let cluster: ClusterView
    private let history: NodeEventAndStateWriter
    private let logger: Logger
    private var storedLoss: FailoverLoss?
    private static let pauseKey = "pause"
    private static let lossKey: String = "failover_loss"

    init(_ cluster: ClusterView, transport: any PeerTransport, history: NodeEventAndStateWriter, logger: Logger) {
        self.cluster = cluster
        self.transport = transport
        self.history = history
        self.logger = logger
        client = PeerRequestClient(network: transport, logger: logger)
        // Another member has the measurement too, and a store that cannot be read is reported below.
        storedLoss = try? history.store.load(FailoverLoss.self, Self.lossKey)
        cluster.failoverLoss = storedLoss
        do { cluster.pause = try history.store.load(AutoRepairPause.self, Self.pauseKey) ?? AutoRepairPause() } catch {
            logger.warning(
                """
                cannot read whether repairs are paused from state.sqlite. Check the disk of node.data_dir, and repeat \
                `wolfscale pause` if you need the pause
                """, metadata: ["error": "\(error)"])
        }
    }

    package func linkState(of peer: NodeNumber) -> PeerLinkStatus? { transport.linkState(of: peer) }
    package func sendControl(_ message: ByteBuffer, to peer: NodeNumber) { transport.sendControl(message, to: peer) }

    // MARK: Reports

    /// A report with this node's replication state, to which the other components add their fields.
    package func makeReport(applied: LSN, database: DatabaseServingState) -> PeerStatusReport {
        var report = PeerStatusReport(
            applied: applied, last: cluster.last, database: database, mayLead: cluster.mayLead)
        report.term = cluster.term
        report.lastTerm = cluster.lastTerm
        report.eraStart = cluster.eraStart
        report.termBeforeEra = cluster.eraStart.flatMap { cluster.term(at: $0.previous) }
        report.committed = cluster.term(at: cluster.committed).map { RaftLogPosition(lsn: cluster.committed, term: $0) }
        report.failoverLoss = cluster.failoverLoss
        report.membership = cluster.replica.membershipLSN
        report.logAgeSeconds = cluster.completeAsOf.map {
            ((cluster.clock.now - $0) / .milliseconds(100)).rounded() / 10
        }
        if cluster.pause.saidAtMs > 0 { report.pause = cluster.pause }
        if cluster.isLeader { report.leftBehind = cluster.leftBehind }
        return report
    }

    /// Sends this node's report to `peer`, or to all other members.
    package func sendReport(to peer: NodeNumber? = nil) {
        guard let local = cluster.localMember else { return }
        var report = local.ownReport
        do {
            for member in cluster.others where peer == nil || member.number == peer {
                report.apiKey = local.apiKey(for: member.number)
                sendControl(PeerMessage.encode(report: try ByteBuffer(json: report)), to: member.number)
                // A silent member may be replying to an old address of this node.
                if cluster.isLeader, cluster.recentReport(of: member.number) == nil {
                    sendMembership(to: member.number, ifNewerThan: .zero)
                }
            }
        } catch {
            logger.warning(
                """
                cannot report to the other members, so their status of this node is outdated. The agent retries; if \
                this repeats, report it as a bug
                """, metadata: ["error": "\(error)"])
        }
    }

    func received(_ report: PeerStatusReport, from peer: NodeNumber) {
        let now = cluster.clock.now
        cluster.reports[peer] = ReceivedPeerReport(content: report, at: now)
        cluster.lastHeard[peer] = now
        if let pause = report.pause { merge(pause) }
        if let loss = report.failoverLoss, cluster.failoverLoss.map(loss.isNewer) ?? true { record(loss) }
        cluster.publish(.report(from: peer))
        if let known = report.membership { sendMembership(to: peer, ifNewerThan: known) }
        cluster.routingChanged()
    }

    /// A member that was offline may not know the current leader, and would refuse its connection. So every member
    /// forwards the committed membership to peers that have an older one.
    private func sendMembership(to peer: NodeNumber, ifNewerThan known: LSN) {
        guard let record = cluster.replica.committedMembership, record.position.lsn > known else { return }
        do { sendControl(PeerMessage.encode(membership: try ByteBuffer(json: record)), to: peer) } catch {
            logger.warning(
                "cannot send the membership to a member. The agent retries; if this repeats, report it as a bug",
                metadata: ["error": "\(error)"])
        }
    }

    /// Keeps the newest measurement of what a failover would lose. The following reports carry it.
    package func record(_ loss: FailoverLoss) {
        cluster.failoverLoss = loss
        guard storedLoss.map(loss.outdates) ?? true else { return }
        storedLoss = loss
        history.later { [key = Self.lossKey] in try $0.save(loss, as: key) }
    }

    // MARK: Requests

    /// Sends a request to the leader, which may be this node.
    package func askLeader(
        _ request: PeerRequest, within limit: Duration = .seconds(15)
    ) async -> Result<PeerAnswer, any Error> {
        guard let leader = cluster.leaderMember else {
            return .failure(AgentError("the cluster has no leader at the moment"))
        }
        if leader.number == cluster.node, let local = cluster.localMember {
            return .success(await local.answer(request))
        }
        return await client.ask(request, cluster.address(of: leader), within: limit)
    }

    /// Finds the leader through the other members. A node whose address has changed receives no heartbeats.
    func findAndAskLeader(_ request: PeerRequest) async -> Result<PeerAnswer, any Error> {
        for member in cluster.others where cluster.leaderMember == nil {
            switch await client.ask(request, cluster.address(of: member)) {
            case .success(.askLeader(let address)): return await client.ask(request, address)
            case .success(.tryLater), .failure: continue
            case let answer: return answer
            }
        }
        return await askLeader(request)
    }

    // MARK: Maintenance mode

    /// Pauses automatic repairs in the whole cluster. Zero seconds resumes them.
    package func setPause(seconds: Int) -> AutoRepairPauseResult {
        let now = Int64(cluster.clock.date.timeIntervalSince1970 * 1_000)
        merge(AutoRepairPause(saidAtMs: max(now, cluster.pause.saidAtMs + 1), untilMs: now + Int64(seconds) * 1_000))
        sendReport()
        return AutoRepairPauseResult(pausedUntil: cluster.isPaused ? cluster.pause.until : nil)
    }

    private func merge(_ pause: AutoRepairPause) {
        guard pause.saidAtMs > cluster.pause.saidAtMs else { return }
        cluster.pause = pause
        cluster.publish(.pauseChanged)
        let text = cluster.isPaused ? "repairs are paused until \(pause.until)" : "repairs are no longer paused"
        logger.notice("\(text)")
        history.record("pause", text)
        history.later { [key = Self.pauseKey] in try $0.save(pause, as: key) }
    }
}

/// No member answered a node's requests to join.
package struct JoinTimeout: Error, CustomStringConvertible {
    package let description: String
}

/// Sends requests to other members, including the request to join.
@NodeLoop
package struct PeerRequestClient {
    package typealias PostponementHandler = @NodeLoop @Sendable (_ reason: String) -> Void

    package let network: any PeerTransport
    package let logger: Logger

    /// How long a join is retried while no member responds. "Try later" resets it, because the cluster may need another
    /// member before it can commit anything.
    private static let joinTimeout = Duration.seconds(60)

    package nonisolated init(network: any PeerTransport, logger: Logger) {
        self.network = network
        self.logger = logger
    }

    /// Asks members to admit this node until one of them accepts or refuses.
    ///
    /// - Parameter onPostponed: Called with the reason whenever a member answers that it cannot admit the node yet.
    package func join(
        _ applicant: PeerRequest.JoinRequest, through addresses: [String], clock: any NodeClock,
        onPostponed: PostponementHandler = { _ in }
    ) async throws -> PeerAnswer.JoinAcceptance {
        var lastAnswer = clock.now
        var candidates = addresses
        var lastReason = "no answer"
        var hungUp = 0
        while clock.now < lastAnswer + Self.joinTimeout {
            for address in candidates {
                var reason = "\(address) sent an unexpected answer"
                switch await ask(.join(applicant), address) {
                case .success(.welcome(let welcome)): return welcome
                case .success(.refused(let why)): throw AgentError("\(address) does not let this node join: \(why)")
                case .success(.askLeader(let leader)):
                    candidates = [leader] + addresses.filter { $0 != leader }
                    reason = "\(address) refers to the leader at \(leader)"
                case .success(.tryLater(let why)):
                    lastAnswer = clock.now
                    onPostponed(why)
                    reason = "\(address): \(why)"
                case .success(.done), .success(.certificate), .success(.baseline), .success(.checks),
                    .success(.accounts), .success(.session), .success(.recovery), .success(.orphans),
                    .success(.formation), .success(.addresses), .success(.summary), .success(.invitation):
                    break
                case .failure(let error):
                    reason = "\(address): \(error)"
                    hungUp = (error as? PeerNetworkError)?.code == .connectionLost ? hungUp + 1 : 0
                }
                if reason != lastReason {
                    logger.notice("waiting to join the cluster", metadata: ["reason": "\(reason)"])
                }
                lastReason = reason
            }
            if !network.isSecured, hungUp >= Self.hungUpMax { throw Self.needsCertificate(applicant.id, addresses[0]) }
            try await clock.sleep(for: .milliseconds(500))
        }
        throw JoinTimeout(
            description:
                "no member answered within \(Self.joinTimeout). The last attempt failed with: \(lastReason). Check the address, that the cluster has a leader "
                + "(`wolfscale status` there), and that \(applicant.address) can be reached from it")
    }

    /// After this many closed connections, the cluster presumably requires TLS.
    private static let hungUpMax = 6

    private static func needsCertificate(_ id: String, _ address: String) -> AgentError {
        AgentError(
            "\(address) closes every connection. Check that this is the port for members (7654 by default). If it is, the cluster "
                + "uses TLS and this node has no certificate: run `wolfscale cert token --node \(id)` where the CA's key is, "
                + "then `wolfscale join \(address) --token TOKEN` here")
    }

    package func ask(
        _ request: PeerRequest, _ address: String, within limit: Duration = .seconds(15)
    ) async -> Result<PeerAnswer, any Error> {
        do {
            let payload = try ByteBuffer(json: request)
            let answer = try await network.call(address, with: payload, timeout: limit)
            return .success(try answer.decodeJSON(PeerAnswer.self))
        } catch { return .failure(error) }
    }
}

/// A member will not answer a request, for example because it runs an earlier release.
package struct ComparisonRefused: Error, CustomStringConvertible {
    package let description: String
}

extension PeerMessenger {
    /// Sends one step of a verification, and returns the checksums in the answer.
    package func ask(
        _ request: SiteComparisonRequest, of member: Member, from id: String, within limit: Duration = .seconds(15)
    )
        async throws -> [ChecksumResult]
    {
        switch try await client.ask(.site(id: id, request), member.address, within: limit).get() {
        case .checks(let checks): return checks
        case .done: return []
        case .tryLater(let reason): throw AgentError("\(member.id) answers: \(reason)")
        case .refused(let reason): throw ComparisonRefused(description: "\(member.id) answers: \(reason)")
        case .welcome, .askLeader, .certificate, .baseline, .accounts, .session, .recovery, .orphans, .formation,
            .addresses, .summary, .invitation:
            throw AgentError("cannot read the answer of \(member.id). Install the same release of WolfScale everywhere")
        }
    }
}
