import APIModel
import ClusterCore
import Foundation
import Platform
import Probes
import ReplicatedLog
import Replication
import WANLink

/// Describes the links to the other members, and the traffic on them.
@NodeLoop
final class LinkStatusReporter: NodeComponent {
    let environment: NodeEnvironment
    private let consensus: Consensus
    private let flow: CommitFlowControl
    private let health: NodeHealthCheck

    init(_ environment: NodeEnvironment, consensus: Consensus, flow: CommitFlowControl, health: NodeHealthCheck) {
        self.environment = environment
        self.consensus = consensus
        self.flow = flow
        self.health = health
    }

    var records: [MemberLinkStatus] {
        let catchUps = flow.catchUps
        return cluster.membership.members.compactMap { member in
            guard let link = peers.linkState(of: member.number) else { return nil }
            var status = MemberLinkStatus(peer: member.id, state: state(of: link, to: member.number))
            status.rttMS = link.roundTrip.map { ($0 / .microseconds(1)).rounded() / 1_000 }
            if let level = link.compressionLevel { (status.compression, status.level) = ("zstd", level) }
            (status.congestion, status.congestionRefused) = (link.congestion?.name, link.congestion?.refusal)
            status.streams = link.streams
            (status.bytesRaw, status.bytesWire) = (link.bulk.rawBytes, link.bulk.wireBytes)
            status.bytesResent = consensus.feeds[member.number]?.resentBytes ?? 0
            (status.creditBytes, status.queuedBytes) = (UInt64(link.bulkCreditBytes), UInt64(link.bulkQueuedBytes))
            status.obstacle = link.peerObstacle.isEmpty ? nil : link.peerObstacle
            status.lastFailure = link.lastFailure
            status.reversed = link.usesCallbacks ? true : nil
            status.catchUp = link.connectedSince == nil ? nil : catchUps[member.number]
            return status
        }
    }

    private func state(of link: PeerLinkStatus, to peer: NodeNumber) -> MemberLinkStatus.State {
        if cluster.progress(of: peer)?.state == .needsProvision { return .needsProvision }
        if link.connectedSince == nil { return .down }
        if !link.peerObstacle.isEmpty { return .paused }
        return link.bulkCreditBytes == 0 ? .waiting : .up
    }

    var ownTraffic: MemberTrafficCounters {
        MemberTrafficCounters(
            commits: consensus.source?.intake.transactions ?? 0,
            commitSeconds: consensus.capture?.intake.commitDurations.seconds ?? 0,
            lagSeconds: health.lagSeconds,
            links: records.map { link in
                .init(to: link.peer, isUp: link.state != .down, roundTripMS: link.rttMS, bytesSent: link.bytesWire)
            })
    }

    /// The traffic counters of all online members, by `node.id`.
    var traffic: [String: MemberTrafficCounters] {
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

    var warnings: [Problem] {
        var warnings: [Problem] = []
        warnings.add(.diskFull, flow.obstacle)
        warnings.add(.commitsThrottled, flow.throttleReason)
        for link in records {
            if let obstacle = link.obstacle {
                warnings.add(
                    .peerDiskFull,
                    """
                    \(link.peer) accepts no data: \(obstacle). Free space on the disk of node.data_dir there; \
                    replication then resumes automatically
                    """)
            }
            if let refusal = link.congestionRefused {
                warnings.add(
                    .congestionControlRefused,
                    """
                    the link to \(link.peer) uses \(link.congestion ?? "the host's choice") instead of \(refusal). \
                    Allow that TCP congestion control algorithm in the kernel, or change link.congestion
                    """)
            }
        }
        return warnings
    }
}
