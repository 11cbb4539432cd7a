import API
import APIModel
import AccessControl
import Backups
import ClusterCore
import Config
import Logging
import NIOCore
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication
import Verification
import WANLink

/// Dispatches messages and connection events from the other members.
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
            logger.debug("the link to a peer is down", metadata: ["peer": "\(peer)", "reason": "\(reason)"])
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
        timeline.fill(&report)
        report.siteTakeover = configuration.cluster.siteTakeover
        if cluster.isLeader {
            report.catchUps = Dictionary(uniqueKeysWithValues: flow.catchUps.map { ("\($0.key)", $0.value) })
            report.verification = backend.comparison?.status
        }
        backend.fill(&report)
        settings.fill(&report)
        backupCoordinator.fill(&report)
        return report
    }

    func received(_ report: PeerReport, from peer: NodeNumber) {
        let now = clock.now
        timeline.merge((report.story ?? []) + (report.troubles ?? []))
        timeline.observe(report, of: peer, at: now)
        credentials.passes.received(report.apiKey, from: peer.rawValue, isLinked: report.apiByLink == true)
        if let renewed = report.renewedKeys { credentials.learn(renewedKeys: renewed) }
        if peer == cluster.leader { settings.received(report) }
        credentials.apiTokens.compareFingerprint(report.tokens, from: peer, now: now)
    }
}

/// The status of the links to the other members.
extension Node {
    var linkRecords: [ReplicationLinkStatus] {
        let catchUps = flow.catchUps
        return cluster.membership.members.compactMap { member in
            guard let link = peers.linkState(of: member.number) else { return nil }
            var status = ReplicationLinkStatus(peer: member.id, state: state(of: link, to: member.number))
            status.rttMS = link.roundTrip.map { ($0 / .microseconds(1)).rounded() / 1_000 }
            if let level = link.compressionLevel { (status.compression, status.level) = ("zstd", level) }
            (status.congestion, status.congestionRefused) = (link.congestion?.name, link.congestion?.refusal)
            status.streams = link.streams
            (status.bytesRaw, status.bytesWire) = (link.bulk.rawBytes, link.bulk.wireBytes)
            status.bytesResent = consensus.feeds[member.number]?.resentBytes ?? 0
            (status.creditBytes, status.queuedBytes) = (UInt64(link.bulkCreditBytes), UInt64(link.bulkQueuedBytes))
            status.obstacle = link.peerObstacle.isEmpty ? nil : link.peerObstacle
            status.lastFailure = link.lastFailure
            status.catchUp = link.connectedSince == nil ? nil : catchUps[member.number]
            return status
        }
    }

    private func state(of link: LinkState, to peer: NodeNumber) -> ReplicationLinkStatus.State {
        if cluster.progress(of: peer)?.state == .needsProvision { return .needsProvision }
        if link.connectedSince == nil { return .down }
        if !link.peerObstacle.isEmpty { return .paused }
        return link.bulkCreditBytes == 0 ? .waiting : .up
    }

    var ownTraffic: MemberTraffic {
        MemberTraffic(
            commits: consensus.source?.intake.transactions ?? 0,
            commitSeconds: consensus.capture?.intake.commitDurations.seconds ?? 0,
            lagSeconds: lagSeconds,
            links: linkRecords.map { link in
                .init(to: link.peer, isUp: link.state != .down, roundTripMS: link.rttMS, bytesSent: link.bytesWire)
            })
    }

    /// The traffic counters of all online members, by `node.id`.
    var traffic: [String: MemberTraffic] {
        var traffic = [identity.nodeID: ownTraffic]
        for member in cluster.membership.members {
            if let report = cluster.recentReport(of: member.number) { traffic[member.id] = report.traffic }
        }
        return traffic
    }

    /// This node's catch-up progress, as the leader reports it.
    var ownCatchUp: CatchUpProgress? {
        cluster.leader.flatMap { cluster.recentReport(of: $0) }?.catchUps?["\(identity.number)"]
    }

    var flowWarnings: [String] {
        var warnings: [String] = []
        if let obstacle = flow.obstacle { warnings.append(obstacle) }
        if let reason = flow.throttleReason { warnings.append(reason) }
        for link in linkRecords {
            if let obstacle = link.obstacle { warnings.append("\(link.peer) accepts no data: \(obstacle)") }
            if let refusal = link.congestionRefused {
                warnings.append(
                    "the link to \(link.peer) uses \(link.congestion ?? "the host's choice") instead of \(refusal)")
            }
        }
        return warnings
    }
}
