import APIModel
import ClusterCore
import Config
import Jobs
import Logging
import Platform
import ReplicatedLog
import Replication

private struct SiteSwitchoverProgress {
    /// When this leader stopped taking writes.
    var begun: ClusterCore.Instant?
    /// Why the switchover failed.
    var obstacle: String?
}

/// Moves votes and leadership between the sites of a cluster of ordinary servers. Only the primary site's members vote.
@NodeLoop
package final class PrimarySiteMigration: NodeComponent {
    package let environment: NodeEnvironment
    private let leadership: LeadershipCoordinator
    private lazy var switching = jobs.makeJob("site switchover")
    private var progress = SiteSwitchoverProgress()

    private static let moveTimeout = Duration.seconds(60)
    private static let pendingChangeTimeout = Duration.seconds(10)

    package init(_ leadership: LeadershipCoordinator) {
        environment = leadership.environment
        self.leadership = leadership
    }

    /// On the leader, takes the next step that moves votes and leadership to the primary site.
    package func moveVotes() {
        guard !cluster.capabilities.assignsVotes, cluster.isLeader, cluster.noOpCommitted,
            cluster.transferTarget == nil,
            !cluster.isStopping,
            switching.isDue
        else { return }
        switch VoterMigrationPlanner.next(
            cluster.membership, leader: identity.number, isReady: leadership.consensus.members.hasCaughtUp)
        {
        case nil: updateArbiter()
        case .change(let member):
            do {
                _ = try leadership.consensus.propose(cluster.membership.setting(member))
                let role = member.role.votes ? "gets a vote" : "gives up its vote and follows"
                logger.notice(
                    "\(siteName(cluster.membership.primarySite)) is the primary site now: \(member.id) \(role)")
            } catch {
                logger.debug("a vote moves later", metadata: ["id": "\(member.id)", "reason": "\(error)"])
            }
        case .handOver:
            switching.start { [self, site = cluster.membership.primarySite] in
                guard let obstacle = await handOver(to: site) else { return }
                progress.obstacle = obstacle
                let message: String =
                    "the leader cannot move to the primary site yet, and tries again in 5 s: \(obstacle)".addingRemedy(
                        "If this repeats, check that site with `wolfscale members`")
                logger.warning("\(message)")
                switching.postpone(by: .seconds(5))
            }
        }
    }

    /// Records in the membership which witness permits an automatic site takeover, so that every leader follows the
    /// same rule.
    private func updateArbiter() {
        var membership = cluster.membership
        let isAtThirdSite = { [membership] (member: Member) in membership.hosts(at: member.site).isEmpty }
        if let arbiter = membership.arbiter.flatMap({ membership[$0] }) {
            guard cluster.recentReport(of: arbiter.number)?.siteTakeover == false || !isAtThirdSite(arbiter) else {
                return
            }
            membership.arbiter = nil
        } else {
            // All members must support takeovers: an older release's leader would keep writing when partitioned.
            guard cluster.others.allSatisfy({ cluster.recentReport(of: $0.number)?.siteTakeover != nil }),
                !membership.standbySites.isEmpty,
                let witness = cluster.others.first(where: {
                    $0.role == .witness && isAtThirdSite($0)
                        && cluster.recentReport(of: $0.number)?.siteTakeover == true
                })
            else { return }
            membership.arbiter = witness.number
        }
        do {
            _ = try leadership.consensus.propose(membership)
            let how = membership.arbiter == nil ? "by `wolfscale recover --site` only" : "automatically"
            logger.notice("if the primary site is lost, another one takes over \(how)")
        } catch { logger.debug("the witness is named later", metadata: ["reason": "\(error)"]) }
    }

    /// Hands leadership to a host at `site`. Returns the reason if that fails.
    private func handOver(to site: String?) async -> String? {
        guard let target = cluster.succession.host(at: site) else {
            return
                "no host at \(siteName(site)) can lead at the moment; `wolfscale members` shows the state of its hosts"
        }
        if let obstacle = await leadership.switchoverObstacle(to: target.number) { return obstacle }
        await leadership.backend?.prepareHandover()
        progress.begun = clock.now
        return await leadership.switchover(to: target.number)?.text
    }

    // MARK: `wolfscale switchover --site`

    /// Makes another site the primary one, and returns when it takes writes. Where that fails, everything stays as it was.
    package func move(to site: String, isTrial: Bool) async throws(AdministrationError) -> SwitchoverResult {
        let before = cluster.membership
        let successor = try requireSuccessor(site)
        if isTrial { return SwitchoverResult(leaderID: successor.id, term: cluster.term) }
        progress = SiteSwitchoverProgress()
        let home = before.primarySite ?? configuration.node.site
        try await setPrimary(site)
        let deadline = clock.now + Self.moveTimeout
        while clock.now < deadline, progress.obstacle == nil, !cluster.isStopping {
            do { try await clock.sleep(for: .milliseconds(10)) } catch {
                throw .unavailable(
                    reason: "the request was cancelled, but the move continues; follow it with `wolfscale members`",
                    retryAfterSeconds: 1)
            }
            if cluster.leaderMember?.site == site, let leader = await leadership.writableLeader(within: .seconds(1)),
                leader.site == site
            {
                let pause = progress.begun.map { UInt64((clock.now - $0) / .milliseconds(1)) }
                return SwitchoverResult(leaderID: leader.id, term: cluster.term, pauseMS: pause)
            }
        }
        let reason =
            progress.obstacle ?? """
                its hosts did not get their votes within a minute; check their state with `wolfscale members`, and try \
                again
                """
        if cluster.isLeader { try await setPrimary(home) }
        throw .refused(reason: "\(siteName(home)) stays primary: \(reason)")
    }

    /// Returns the member that would lead at `site`, or refuses the switchover.
    private func requireSuccessor(_ site: String) throws(AdministrationError) -> Member {
        let membership = cluster.membership
        let there = membership.hosts(at: site)
        guard !there.isEmpty else {
            if let delayed = membership.members.first(where: { $0.site == site && $0.isDelayed }) {
                throw .refused(reason: delayed.delayObstacle)
            }
            let known = Set(membership.members.map(\.site)).subtracting([""]).sorted().joined(separator: ", ")
            throw .notFound(
                reason: "no member with a database has node.site = \"\(site)\""
                    + (known.isEmpty
                        ? ". Set node.site on all hosts, and restart their agents" : "; the sites are \(known)"))
        }
        if let reason = cluster.succession.obstacle(toSite: site) { throw .refused(reason: reason) }
        return cluster.succession.host(at: site) ?? there[0]
    }

    private func setPrimary(_ site: String) async throws(AdministrationError) {
        // A vote may still be moving, and only one membership change can be in flight.
        try await administer {
            _ = try await clock.wait(upTo: Self.pendingChangeTimeout) {
                !cluster.isLeader || cluster.membershipLSN <= cluster.committed
            }
        }
        try await leadership.consensus.members.apply(cluster.membership.moving(to: site))
    }
}
