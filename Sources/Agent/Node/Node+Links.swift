import APIModel
import ClusterCore
import Probes
import ReplicatedLog
import Replication
import WANLink

/// What `/status` says of the lines to the other members.
extension Node {
    var linkRecords: [ReplicationLinkStatus] {
        let catchUps = flow.catchUps
        return cluster.membership.members.compactMap { member in
            guard let link = peers.linkState(of: member.number) else { return nil }
            return ReplicationLinkStatus(
                peer: member.id, state: state(of: link, to: member.number),
                rttMS: link.roundTrip.map { ($0 / .microseconds(1)).rounded() / 1_000 },
                compression: link.compressionLevel == nil ? "none" : "zstd", level: link.compressionLevel,
                congestion: link.congestion?.name, congestionRefused: link.congestion?.refusal, streams: link.streams,
                bytesRaw: link.bulk.rawBytes, bytesWire: link.bulk.wireBytes,
                bytesResent: consensus.feeds[member.number]?.resentBytes ?? 0,
                creditBytes: UInt64(link.bulkCreditBytes), queuedBytes: UInt64(link.bulkQueuedBytes),
                obstacle: link.peerObstacle.isEmpty ? nil : link.peerObstacle, lastFailure: link.lastFailure,
                catchUp: link.connectedSince == nil ? nil : catchUps[member.number])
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

    /// Of all members that have been heard of lately, by their `node.id`.
    var traffic: [String: MemberTraffic] {
        var traffic = [identity.nodeID: ownTraffic]
        for member in cluster.membership.members {
            if let report = cluster.recentReport(of: member.number) { traffic[member.id] = report.traffic }
        }
        return traffic
    }

    /// What the leader says of this node's own way to the end of the log.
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
