import APIModel
import ClusterCore
import Config
import Foundation
import Logging
import Platform
import ReplicatedLog
import Replication

/// Forces a new cluster after the quorum is lost: `wolfscale recover`.
///
/// Writes that only the lost hosts had are lost too. A network partition looks the same, so an administrator must name
/// those hosts.
@NodeLoop
package final class QuorumLossRecovery: NodeComponent {
    package let environment: NodeEnvironment

    private let consensus: Consensus

    package init(_ consensus: Consensus) {
        environment = consensus.environment
        self.consensus = consensus
    }

    package func recover(_ request: QuorumRecoveryRequest) async throws(AdministrationError) -> QuorumRecoveryPlan {
        await cluster.awaitFirstReports()
        if let site = request.site {
            guard site == configuration.node.site else {
                throw .refused(
                    reason:
                        "this host belongs to \(siteName(configuration.node.site)). Run the command on a host of \(siteName(site))"
                )
            }
            if let ahead = cluster.memberAhead(among: cluster.membership.hosts(at: site)) {
                return try await recover(request, at: ahead)
            }
        }
        let plan = try recoveryPlan(forSite: request.site != nil)
        if request.dryRun == true { return plan }
        let lost = Set(request.site == nil ? request.lost ?? [] : plan.absent.map(\.id))
        let silent = Set(plan.absent.filter(\.role.votes).map(\.id))
        if let wrong = lost.subtracting(plan.absent.map(\.id)).first {
            let answers = plan.present.contains(wrong)
            throw .refused(
                reason: answers
                    ? "\(wrong) answers, so it is not lost; leave it out of --lost"
                    : "there is no member \(wrong); `wolfscale members` lists the names")
        }
        guard silent.isSubset(of: lost) else {
            let missing = silent.subtracting(lost).sorted().joined(separator: ", ")
            throw .refused(
                reason: "\(missing) may still run and take writes. If the host is really lost, name it too: --lost "
                    + silent.sorted().joined(separator: ","))
        }
        try becomeCluster(lost: lost.sorted(), site: request.site)
        return plan
    }

    private func recover(
        _ request: QuorumRecoveryRequest, at member: Member
    ) async throws(AdministrationError) -> QuorumRecoveryPlan {
        switch await peers.client.ask(.recover(id: identity.nodeID, request), cluster.address(of: member)) {
        case .success(.recovery(let plan)): return plan
        case .success(.refused(let reason)): throw .refused(reason: "\(member.id): \(reason)")
        case let answer:
            throw .unavailable(reason: "\(member.id), which has more of the log, says: \(answer)", retryAfterSeconds: 1)
        }
    }

    private func recoveryPlan(forSite: Bool) throws(AdministrationError) -> QuorumRecoveryPlan {
        guard !cluster.capabilities.assignsVotes else {
            throw .refused(
                reason: cluster.isOnlyDatabase
                    ? "there is no other site; `wolfscale status` says how to restart this Galera cluster"
                    : "a site of a Galera bridge takes over by: wolfscale failover")
        }
        guard configuration.node.role.hasDatabase else {
            throw .refused(reason: "this node has no database; run the command on one that has")
        }
        if applyDelay.isInForce, let own = cluster.knownMembership[identity.number] {
            throw .refused(reason: own.delayObstacle)
        }
        guard cluster.divergedAt == nil else {
            throw .refused(reason: "this node's log differs from the cluster's; run the command on another member")
        }
        let others = cluster.membership.members.filter { $0.number != identity.number }.sorted { $0.id < $1.id }
        let present = others.filter { cluster.recentReport(of: $0.number) != nil }
        let answering = present.filter(\.role.votes).count + (cluster.ownRole?.votes == true ? 1 : 0)
        if answering >= cluster.membership.quorum, cluster.blocksTakeover(cluster.answeringMembers.contains) {
            throw .refused(
                reason: "a majority of the voters answers, so nothing has to be given up. Remove lost members by: "
                    + "wolfscale members remove NODE")
        }
        // A witness usually has a longer log than a standby site. It does not block the site's takeover, and exports
        // the difference.
        if let ahead = cluster.memberAhead(among: others.filter { !forSite || $0.role.hasDatabase }) {
            throw .refused(
                reason: ahead.role.hasDatabase
                    ? "\(ahead.id) has more of the log than this node; run the command there"
                    : "the witness \(ahead.id) has more of the log than this node, and no database. If no other member can be brought "
                        + "back, stop its agent and name it as lost")
        }
        let (gtid, time): (GTIDPosition, String?) = cluster.log.lastTransaction
        return QuorumRecoveryPlan(
            node: identity.nodeID, lastLSN: cluster.last, gtid: gtid.description, lastWrittenAt: time,
            absent: others.filter { other in !present.contains { $0.number == other.number } }.map { member in
                let report = cluster.reports[member.number]
                return QuorumRecoveryPlan.AbsentMember(
                    id: member.id, role: member.role, lastLSN: report?.content.last,
                    silentForSeconds: report.map { clock.now.duration(since: $0.at) / .seconds(1) })
            }, present: present.map(\.id))
    }

    /// Makes this node the only voter, in a new era of Raft terms. The other members become learners until they have
    /// caught up. One that returns with extra writes is fenced, and keeps them for an administrator.
    ///
    /// - Parameter site: The new primary site, whose members become voters.
    private func becomeCluster(lost: [String], site: String?) throws(AdministrationError) {
        let text =
            "recovered without \(lost.joined(separator: ", ")): this node's data is the cluster's, through entry \(cluster.last)"
        logger.critical("\(text)", metadata: ["advice": "replace the lost hosts soon, and make a new backup"])
        history.record("recovery", text)
        do {
            var membership = cluster.membership.recovered(by: identity.number, site: site)
            // The witness may be lost too. It becomes the arbiter again when it has caught up.
            membership.arbiter = nil
            try consensus.forceMembership(membership)
        } catch { throw .unavailable(reason: "\(error)", retryAfterSeconds: 1) }
    }
}

extension Log {
    /// The position at the end of the log, and when its last entry was written (RFC 3339). This blocks briefly.
    package var lastTransaction: (position: GTIDPosition, time: String?) {
        do {
            let header = last >= first ? try headers(from: last, limit: 1).last : nil
            let time: String? = header?.appendedMs.map {
                Date(timeIntervalSince1970: Double($0) / 1_000).formatted(.iso8601)
            }
            return (try state(through: last).position, time)
        } catch { return (GTIDPosition(), nil) }
    }
}
