import APIModel
import ClusterCore
import Config
import Jobs
import Logging
import Platform
import ReplicatedLog
import Replication

/// How the last move to another site went.
private struct VoteMoveProgress {
    /// When writes stopped here.
    var begun: ClusterCore.Instant?
    /// Why leadership stayed.
    var obstacle: String?
}

/// Of several sites with ordinary servers, one is primary: its members vote, and the others stand by.
@NodeLoop
package final class PrimarySite: NodeComponent {
    package let environment: NodeEnvironment
    private let leadership: Leadership
    /// Leadership is on its way to another site.
    private lazy var switching = jobs.makeJob("site switchover")
    private var voteMove = VoteMoveProgress()

    package init(_ leadership: Leadership) {
        environment = leadership.environment
        self.leadership = leadership
    }

    /// As the leader: brings votes and leadership to the primary site. Called now and then, and after each step.
    package func moveVotes() {
        guard !cluster.isInBridge, cluster.isLeader, cluster.noOpCommitted, cluster.transferTarget == nil,
            !cluster.isStopping,
            switching.isDue
        else { return }
        switch VoterMigration.next(
            cluster.membership, leader: identity.number, isReady: leadership.consensus.members.hasCaughtUp)
        {
        case nil: nameArbiter()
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
                voteMove.obstacle = obstacle
                logger.warning("the leader cannot move to the primary site yet, and tries again in 5 s: \(obstacle)")
                switching.postpone(by: .seconds(5))
            }
        }
    }

    /// A witness says in its reports whether it lets a site take over. The log makes that the rule for every leader.
    private func nameArbiter() {
        var membership = cluster.membership
        let isAtThirdPlace = { [membership] (member: Member) in membership.hosts(at: member.site).isEmpty }
        if let arbiter = membership.arbiter.flatMap({ membership[$0] }) {
            guard cluster.recentReport(of: arbiter.number)?.siteTakeover == false || !isAtThirdPlace(arbiter) else {
                return
            }
            membership.arbiter = nil
        } else {
            // A leader of an older release would go on although it is cut off.
            guard cluster.others.allSatisfy({ cluster.recentReport(of: $0.number)?.siteTakeover != nil }),
                !membership.standbySites.isEmpty,
                let witness = cluster.others.first(where: {
                    $0.role == .witness && isAtThirdPlace($0)
                        && cluster.recentReport(of: $0.number)?.siteTakeover == true
                })
            else { return }
            membership.arbiter = witness.number
        }
        do {
            _ = try leadership.consensus.propose(membership)
            let how = membership.arbiter == nil ? "by `wolfscale recover --site` only" : "by itself"
            logger.notice("if the primary site is lost, another one takes over \(how)")
        } catch { logger.debug("the witness is named later", metadata: ["reason": "\(error)"]) }
    }

    /// - Returns: why it stayed.
    private func handOver(to site: String?) async -> String? {
        guard let target = cluster.succession.host(at: site) else {
            return "no host at \(siteName(site)) can lead at the moment"
        }
        if let obstacle = await leadership.switchoverObstacle(to: target.number) { return obstacle }
        await leadership.backend?.prepareHandover()
        voteMove.begun = clock.now
        return await leadership.switchover(to: target.number)?.text
    }

    // MARK: By request

    /// Makes another site the primary one, and returns when it takes writes. Where that fails, everything stays as it was.
    package func move(to site: String, isTrial: Bool) async throws(AdministrationError) -> SwitchoverResult {
        let before = cluster.membership
        let successor = try requireSuccessor(site)
        if isTrial { return SwitchoverResult(leaderID: successor.id, term: cluster.term) }
        voteMove = VoteMoveProgress()
        let home = before.primarySite ?? configuration.node.site
        try await setPrimary(site)
        let deadline = clock.now + .seconds(60)
        while clock.now < deadline, voteMove.obstacle == nil, !cluster.isStopping {
            do { try await clock.sleep(for: .milliseconds(10)) } catch {
                throw .unavailable(reason: "nobody waited for the end of the move; it goes on", retryAfterSeconds: 1)
            }
            if cluster.leaderMember?.site == site, let leader = await leadership.writableLeader(within: .seconds(1)),
                leader.site == site
            {
                let pause = voteMove.begun.map { UInt64((clock.now - $0) / .milliseconds(1)) }
                return SwitchoverResult(leaderID: leader.id, term: cluster.term, pauseMS: pause)
            }
        }
        let reason = voteMove.obstacle ?? "its hosts did not get their votes within a minute"
        if cluster.isLeader { try await setPrimary(home) }
        throw .refused(reason: "\(siteName(home)) stays primary: \(reason)")
    }

    /// Who would lead at that site.
    private func requireSuccessor(_ site: String) throws(AdministrationError) -> Member {
        let membership = cluster.membership
        let there = membership.hosts(at: site)
        guard !there.isEmpty else {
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
        let deadline = clock.now + .seconds(10)
        while true {
            do {
                return try await leadership.consensus.members.change(to: cluster.membership.moving(to: site))
            } catch let error as ProposeError {
                // A vote may be on its way.
                guard case .membershipChangePending = error, clock.now < deadline else {
                    throw .unavailable(reason: MembershipAdministration.explain(error), retryAfterSeconds: 1)
                }
                do { try await clock.sleep(for: .milliseconds(20)) } catch {
                    throw .unavailable(reason: "the request was given up", retryAfterSeconds: 1)
                }
            } catch { throw .unavailable(reason: "\(error)", retryAfterSeconds: 1) }
        }
    }
}
