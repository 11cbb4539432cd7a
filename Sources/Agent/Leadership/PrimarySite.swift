import APIModel
import ClusterCore
import Logging
import NodeRuntime
import ReplicatedLog

/// How the last move to another site went.
private struct VoteMoveProgress {
    /// When writes stopped here.
    var begun: ContinuousClock.Instant?
    /// Why leadership stayed.
    var obstacle: String?
}

/// Of several sites with ordinary servers, one is primary: its members vote, and the others stand by.
@NodeLoop
final class PrimarySite: NodePart {
    let context: NodeContext
    private let leadership: Leadership
    /// Leadership is on its way to another site.
    private var switching: Task<Void, Never>?
    private var voteMove = VoteMoveProgress()

    init(_ leadership: Leadership) {
        context = leadership.context
        self.leadership = leadership
    }

    func stop() { switching?.cancel() }

    /// As the leader: brings votes and leadership to the primary site. Called now and then, and after each step.
    func moveVotes() {
        let raft = consensus.raft
        guard !context.isInBridge, raft.role == .leader, raft.noOpCommitted, raft.transferTarget == nil,
            !context.isStopping,
            switching == nil
        else { return }
        switch VoteMove.next(raft.membership, leader: identity.number, isReady: context.administration.hasCaughtUp) {
        case nil: nameArbiter()
        case .change(let member):
            do {
                _ = try consensus.propose(raft.membership.setting(member))
                let role = member.role.votes ? "gets a vote" : "gives up its vote and follows"
                logger.notice("\(siteName(raft.membership.primarySite)) is the primary site now: \(member.id) \(role)")
            } catch {
                logger.debug("a vote moves later", metadata: ["id": "\(member.id)", "reason": "\(error)"])
            }
        case .handOver:
            switching = Task {
                if let obstacle = await handOver(to: raft.membership.primarySite) {
                    voteMove.obstacle = obstacle
                    logger.warning(
                        "the leader cannot move to the primary site yet, and tries again in 5 s: \(obstacle)")
                    // Cancelled at the end of this node.
                    do { try await Task.sleep(for: .seconds(5)) } catch { return }
                }
                switching = nil
            }
        }
    }

    /// A witness says in its reports whether it lets a site take over. The log makes that the rule for every leader.
    private func nameArbiter() {
        var membership = consensus.raft.membership
        let isAtThirdPlace = { [membership] (member: Member) in membership.hosts(at: member.site).isEmpty }
        if let arbiter = membership.arbiter.flatMap({ membership[$0] }) {
            guard context.recentReport(of: arbiter.number)?.siteTakeover == false || !isAtThirdPlace(arbiter) else {
                return
            }
            membership.arbiter = nil
        } else {
            // A leader of an older release would go on although it is cut off.
            guard context.others.allSatisfy({ context.recentReport(of: $0.number)?.siteTakeover != nil }),
                !membership.standbySites.isEmpty,
                let witness = context.others.first(where: {
                    $0.role == .witness && isAtThirdPlace($0)
                        && context.recentReport(of: $0.number)?.siteTakeover == true
                })
            else { return }
            membership.arbiter = witness.number
        }
        do {
            _ = try consensus.propose(membership)
            let how = membership.arbiter == nil ? "by `wolfscale recover --site` only" : "by itself"
            logger.notice("if the primary site is lost, another one takes over \(how)")
        } catch { logger.debug("the witness is named later", metadata: ["reason": "\(error)"]) }
    }

    /// - Returns: why it stayed.
    private func handOver(to site: String?) async -> String? {
        guard let target = heir(at: site) else { return "no host at \(siteName(site)) can lead at the moment" }
        if let obstacle = await leadership.switchoverObstacle(to: target.number) { return obstacle }
        await leadership.writer?.prepareHandover()
        voteMove.begun = .now
        return await leadership.switchover(to: target.number)?.text
    }

    /// Who would lead there: the voter, or else the member, that has applied most.
    private func heir(at site: String?) -> Member? {
        let ready = consensus.raft.membership.members.filter {
            $0.site == site && $0.role.hasDatabase && context.recentReport(of: $0.number)?.database == .replica
        }
        return ready.max { a, b in
            (a.role.votes ? 1 : 0, context.reports[a.number]?.content.applied ?? .zero)
                < (b.role.votes ? 1 : 0, context.reports[b.number]?.content.applied ?? .zero)
        }
    }

    // MARK: By request

    /// Makes another site the primary one, and returns when it takes writes. Where that fails, everything stays as it was.
    func move(to site: String, isTrial: Bool) async throws(AdministrationError) -> SwitchoverResult {
        let before = consensus.raft.membership
        let heir = try siteHeir(site)
        if isTrial { return SwitchoverResult(leaderID: heir.id, term: consensus.raft.term) }
        voteMove = VoteMoveProgress()
        let home = before.primarySite ?? configuration.node.site
        try await setPrimary(site)
        let deadline = ContinuousClock.now + .seconds(60)
        while ContinuousClock.now < deadline, voteMove.obstacle == nil, !context.isStopping {
            do { try await Task.sleep(for: .milliseconds(10)) } catch {
                throw .unavailable(reason: "nobody waited for the end of the move; it goes on", retryAfterSeconds: 1)
            }
            if context.leader?.site == site, let leader = await leadership.nextLeader(within: .seconds(1)),
                leader.site == site
            {
                let pause = voteMove.begun.map { UInt64((ContinuousClock.now - $0) / .milliseconds(1)) }
                return SwitchoverResult(leaderID: leader.id, term: consensus.raft.term, pauseMS: pause)
            }
        }
        let reason = voteMove.obstacle ?? "its hosts did not get their votes within a minute"
        if consensus.raft.role == .leader { try await setPrimary(home) }
        throw .refused(reason: "\(siteName(home)) stays primary: \(reason)")
    }

    /// Who would lead at that site.
    private func siteHeir(_ site: String) throws(AdministrationError) -> Member {
        let membership = consensus.raft.membership
        let there = membership.hosts(at: site)
        guard !there.isEmpty else {
            let known = Set(membership.members.map(\.site)).subtracting([""]).sorted().joined(separator: ", ")
            throw .notFound(
                reason: "no member with a database has node.site = \"\(site)\""
                    + (known.isEmpty
                        ? ". Set node.site on all hosts, and restart their agents" : "; the sites are \(known)"))
        }
        guard context.leader?.site != site else {
            throw .refused(reason: "\(siteName(site)) has the leader already; to choose another host there, use --to")
        }
        let voters = membership.members.filter { $0.role == .voter }
        if membership.primarySite == nil, let other = voters.first(where: { $0.site != voters[0].site }) {
            throw .refused(
                reason:
                    "--site cannot be used here, because hosts at \(siteName(voters[0].site)) and \(siteName(other.site)) vote together. "
                    + "To move only the leader: wolfscale switchover --to \(there[0].id)")
        }
        if there.count == 1, voters.count > 1, !membership.members.contains(where: { $0.role == .witness }) {
            throw .refused(
                reason:
                    "\(there[0].id) is the only host at \(siteName(site)), so if it failed, confirmed writes could be lost. Add a second host there first"
            )
        }
        let ready = there.filter { context.recentReport(of: $0.number)?.database == .replica }
        guard ready.count >= min(2, there.count), let heir = heir(at: site) else {
            let silent = there.filter { member in !ready.contains(member) }.map(\.id).joined(separator: ", ")
            throw .refused(
                reason:
                    "\(siteName(site)) could not lose a host: \(silent) has no running replica. See `wolfscale members`"
            )
        }
        if let late = context.recentReport(of: heir.number)?.lagSeconds, late > 10 {
            throw .refused(
                reason:
                    "\(siteName(site)) is \(Int(late)) s behind, and nobody could write until it has caught up; try again then"
            )
        }
        return heir
    }

    private func setPrimary(_ site: String) async throws(AdministrationError) {
        let deadline = ContinuousClock.now + .seconds(10)
        while true {
            do {
                return try await context.administration.change(to: consensus.raft.membership.moving(to: site))
            } catch let error as ProposeError {
                // A vote may be on its way.
                guard case .membershipChangePending = error, ContinuousClock.now < deadline else {
                    throw .unavailable(reason: MembershipAdministration.explain(error), retryAfterSeconds: 1)
                }
                do { try await Task.sleep(for: .milliseconds(20)) } catch {
                    throw .unavailable(reason: "the request was given up", retryAfterSeconds: 1)
                }
            } catch { throw .unavailable(reason: "\(error)", retryAfterSeconds: 1) }
        }
    }
}

func siteName(_ site: String?) -> String { site.map { $0.isEmpty ? "the site without a name" : $0 } ?? "no site" }
