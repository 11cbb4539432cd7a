import API
import APIModel
import Backups
import ClusterCore
import Keeper
import Logging
import NIOCore
import NodeRuntime
import ReplicatedLog
import Verification
import WANLink

/// What the links to the other members say.
extension Node: PeerNetworkDelegate {
    nonisolated func peerNetwork(_ network: PeerNetwork, control payload: ByteBuffer, from peer: NodeNumber) {
        NodeLoop.assumeIsolated {
            switch PeerMessage(payload) {
            case .raft(let message): consensus.received(control: message, from: peer)
            case .report(let report): received(report, from: peer)
            case .tokens(let tokens): credentials.apiTokens.received(tokens, from: peer)
            case .membership(let record): context.told(record, by: peer)
            case .rebuild(let options): database?.rebuild.request(options)
            case nil: logger.warning("ignored an unknown message from a member", metadata: ["peer": "\(peer)"])
            }
        }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, bulk payload: ByteBuffer, from peer: NodeNumber) {
        NodeLoop.assumeIsolated { consensus.received(bulk: payload, from: peer) }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, connected peer: NodeNumber) {
        NodeLoop.assumeIsolated {
            context.sendReport()
            consensus.connected(peer)
        }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, disconnected peer: NodeNumber, reason: String) {
        NodeLoop.assumeIsolated {
            logger.debug("a peer's line is down", metadata: ["peer": "\(peer)", "reason": "\(reason)"])
        }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, processEnded peer: NodeNumber) {
        NodeLoop.assumeIsolated {
            // What it said last is no longer true.
            context.reports[peer] = nil
            context.onChange?()
            // A bridge's leadership is a site's, which does not change because an agent is restarted.
            if site == nil { consensus.handle(.processEnded(peer)) }
        }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, bulkWritable peer: NodeNumber) {
        NodeLoop.assumeIsolated { consensus.pump(peer) }
    }
}

extension Node: NodeSpeaker {
    func apiKey(for member: NodeNumber) -> String { credentials.passes.key(for: member.rawValue) }

    var ownReport: PeerReport {
        let raft = consensus.raft
        var report = PeerReport(
            applied: served.appliedLSN, last: raft.last, database: served.state, mayLead: raft.mayLead)
        report.term = raft.term
        (report.drain, report.drained) = (leadership.drain.announced, leadership.drain.completed)
        report.lastTerm = raft.log.lastTerm
        report.eraStart = eraStart
        report.membership = consensus.replica.membershipLSN
        report.lagSeconds = lagSeconds
        report.condition = condition
        report.orphans = orphanRecords.first?.sqlFile
        report.traffic = ownTraffic
        report.software = MemberSoftware(agent: AgentVersion.text, mode: served.status.mode)
        report.tokens = credentials.apiTokens.fingerprint
        report.apiByLink = configuration.apiSocket != nil
        report.renewedKeys = context.removedMembers.renewed
        story.fill(&report)
        report.logAgeSeconds = raft.completeAsOf.map {
            (Consensus.now.duration(since: $0) / .milliseconds(100)).rounded() / 10
        }
        report.siteTakeover = configuration.cluster.siteTakeover
        if context.pause.saidAtMs > 0 { report.pause = context.pause }
        if raft.role == .leader {
            report.leftBehind = context.leftBehind
            report.catchUps = Dictionary(uniqueKeysWithValues: flow.catchUps.map { ("\($0.key)", $0.value) })
            report.verification = served.comparison?.status
        }
        served.fill(&report)
        settings.fill(&report)
        rota.fill(&report)
        return report
    }

    /// Where the present era of terms begins in this log; nil in a cluster that was never recovered.
    private var eraStart: LSN? {
        let raft = consensus.raft
        guard raft.term.era > 0 else { return nil }
        return raft.log.runs.first { $0.term.era == raft.term.era }?.first
    }

    private func received(_ bytes: ByteBuffer, from peer: NodeNumber) {
        let report: PeerReport
        do { report = try bytes.decodeJSON(PeerReport.self) } catch {
            return logger.debug("a report can't be read", metadata: ["peer": "\(peer)", "error": "\(error)"])
        }
        let now = Consensus.now
        context.reports[peer] = ReceivedReport(content: report, at: now)
        context.lastHeard[peer] = now
        if report.siteTakeover == nil { consensus.knowStandby.remove(peer) } else { consensus.knowStandby.insert(peer) }
        story.heard((report.story ?? []) + (report.troubles ?? []))
        story.saw(report, of: peer, at: now)
        credentials.passes.received(report.apiKey, from: peer.rawValue, isLinked: report.apiByLink == true)
        if let renewed = report.renewedKeys { credentials.learn(renewedKeys: renewed) }
        if let pause = report.pause { context.take(pause) }
        if peer == consensus.raft.leader { settings.received(report) }
        served.heard(report, fromLeader: peer == consensus.raft.leader)
        credentials.apiTokens.heard(report.tokens, from: peer, now: now)
        context.tellMembership(to: peer, whoKnows: report.membership)
        context.onChange?()
    }
}
