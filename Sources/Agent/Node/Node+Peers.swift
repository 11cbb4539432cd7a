import API
import APIModel
import Backups
import ClusterCore
import Config
import Logging
import NIOCore
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Verification
import WANLink

/// What the links to the other members say.
extension Node: PeerNetworkDelegate {
    nonisolated func peerNetwork(_ network: PeerNetwork, control payload: ByteBuffer, from peer: NodeNumber) {
        NodeLoop.assumeIsolated {
            switch PeerMessage(payload) {
            case .tokens(let tokens): credentials.apiTokens.received(tokens, from: peer)
            case .rebuild(let options): backend.serverRepair?.requestRebuild(options)
            case let message?: consensus.received(message, from: peer)
            case nil: logger.warning("ignored an unknown message from a member", metadata: ["peer": "\(peer)"])
            }
        }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, bulk payload: ByteBuffer, from peer: NodeNumber) {
        NodeLoop.assumeIsolated { consensus.received(bulk: payload, from: peer) }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, connected peer: NodeNumber) {
        NodeLoop.assumeIsolated {
            peers.sendReport()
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
            consensus.agentExited(peer, failsOver: !backend.traits.outlivesAgent)
        }
    }

    nonisolated func peerNetwork(_ network: PeerNetwork, bulkWritable peer: NodeNumber) {
        NodeLoop.assumeIsolated { consensus.pump(peer) }
    }
}

extension Node: LocalMember {
    func apiKey(for member: NodeNumber) -> String { credentials.passes.key(for: member.rawValue) }

    var ownReport: PeerReport {
        var report = peers.makeReport(applied: backend.appliedLSN, database: backend.state)
        (report.drain, report.drained) = (leadership.drain.announced, leadership.drain.completed)
        report.lagSeconds = lagSeconds
        report.condition = condition
        report.orphans = orphanRecords.first?.sqlFile
        report.traffic = ownTraffic
        report.software = MemberSoftware(agent: AgentVersion.text, mode: backend.status.mode)
        report.tokens = credentials.apiTokens.fingerprint
        report.apiByLink = configuration.apiSocket != nil
        report.renewedKeys = consensus.members.removed.renewed
        story.fill(&report)
        report.siteTakeover = configuration.cluster.siteTakeover
        if cluster.isLeader {
            report.catchUps = Dictionary(uniqueKeysWithValues: flow.catchUps.map { ("\($0.key)", $0.value) })
            report.verification = backend.comparison?.status
        }
        backend.fill(&report)
        settings.fill(&report)
        rota.fill(&report)
        return report
    }

    func received(_ report: PeerReport, from peer: NodeNumber) {
        let now = clock.now
        story.heard((report.story ?? []) + (report.troubles ?? []))
        story.saw(report, of: peer, at: now)
        credentials.passes.received(report.apiKey, from: peer.rawValue, isLinked: report.apiByLink == true)
        if let renewed = report.renewedKeys { credentials.learn(renewedKeys: renewed) }
        if peer == cluster.leader { settings.received(report) }
        credentials.apiTokens.heard(report.tokens, from: peer, now: now)
    }
}
