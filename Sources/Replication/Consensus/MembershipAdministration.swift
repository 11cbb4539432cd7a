import APIModel
import ClusterCore
import Config
import Jobs
import Logging
import Platform
import Probes
import ReplicatedLog

/// Admits, promotes and removes members on the leader, with one membership change in flight at a time.
@NodeLoop
package final class MembershipAdministration: NodeComponent {
    package let environment: NodeEnvironment
    private unowned let consensus: Consensus
    package let removed: MemberCertificateRevoker
    private var pending: [(lsn: LSN, done: CheckedContinuation<Void, any Error>)] = []

    init(_ consensus: Consensus) {
        self.consensus = consensus
        environment = consensus.environment
        removed = MemberCertificateRevoker(history: environment.history, logger: environment.logger)
    }

    package func answer(_ request: PeerRequest) async -> PeerAnswer {
        guard cluster.isLeader else {
            guard let leader = cluster.leader, let member = cluster.membership[leader] else {
                return .tryLater(reason: cluster.leaderlessReason(for: request))
            }
            return .askLeader(address: cluster.address(of: member))
        }
        do {
            switch request {
            case .join(let applicant): return try await admit(applicant)
            case .readdress(let member): return try await readdress(member)
            case .enrol: return .refused(reason: "this cluster has no certificates: join without a token")
            case .rebuild, .baseline, .checks, .accounts, .session, .site, .renew, .recover, .orphans, .formation,
                .locate, .setup:
                return .refused(
                    reason: "only members may ask for that; join the cluster first with `wolfscale join HOST:PORT`")
            }
        } catch let error as ProposeError {
            return .tryLater(reason: Self.explain(error))
        } catch { return .tryLater(reason: "\(error)") }
    }

    private func admit(_ applicant: PeerRequest.JoinRequest) async throws -> PeerAnswer {
        let membership = cluster.membership
        if !applicant.clusterName.isEmpty && applicant.clusterName != identity.clusterName {
            return .refused(
                reason:
                    "this cluster is called \(identity.clusterName), not \(applicant.clusterName); correct cluster.name or the address"
            )
        }
        if let reason = membership.kindObstacle(to: applicant) { return .refused(reason: reason) }
        let texts = [applicant.id, applicant.site, applicant.address, applicant.api]
        if let reason = Self.obstacle(to: texts, applicant.galera) { return .refused(reason: reason) }
        let logged = try consensus.log.state(through: cluster.committed).position
        if let reason = membership.galeraObstacle(to: applicant, logged: logged) { return .refused(reason: reason) }
        let galera = applicant.galera.map {
            // A new site's earlier writes, such as its accounts, stay local. A former primary may hold confirmed writes
            // that were never shipped, which must be detected as orphans.
            let accepted = logged[$0.domain] == nil ? $0.baseline : nil
            return GaleraClusterIdentity(stateID: $0.stateID, domain: $0.domain, baseline: "", accepted: accepted)
        }
        var joining = Member(
            id: applicant.id, number: NodeNumber(1), role: applicant.role, site: applicant.site,
            address: applicant.address, api: applicant.api, galera: galera, log: applicant.log)
        if joining.galera?.accepted != nil, applicant.summary?.isInUse == true { joining.galera?.awaitsAdoption = true }
        // ``BridgeVotePolicy`` decides which sites vote.
        if cluster.capabilities.assignsVotes, !joining.isWitness { joining.role = .learner }
        if let predecessor = membership.predecessor(of: applicant) ?? membership.site(rebuiltBy: applicant) {
            // A site's baseline and accepted orphans outlive its agent's host. A rebuilt site keeps the old UUID too,
            // which stops it from replicating until it is reloaded.
            joining.galera = predecessor.galera
            joining.resumesAsPrimary = predecessor.resumesAsPrimary
        }
        switch consensus.replica.admission(of: joining, now: clock.now) {
        case .known(let number): return .welcome(welcome(number))
        case .change(let changed, let number):
            let replaced = membership[id: applicant.id]
            try await change(to: changed)
            logger.notice(
                replaced == nil
                    ? "a member has joined" : "a member that lost its log has joined again, without a vote for now",
                metadata: ["id": "\(applicant.id)", "number": "\(number)"])
            return .welcome(welcome(number))
        case .changePending:
            return .tryLater(reason: Self.explain(.membershipChangePending(cluster.membershipLSN)))
        case .awaitSilence:
            return .tryLater(
                reason:
                    "the log that \(applicant.id) had before answered a moment ago; waiting until it is certain to be gone"
            )
        case .idIsTaken(let member):
            return .refused(
                reason: "a member called \(member.id) is running at \(member.address); give this node another node.id")
        case .addressIsTaken(let member):
            return .refused(
                reason: "\(applicant.address) is the address of the member \(member.id); set node.advertise_address")
        case .clusterIsFull:
            return .refused(
                reason: "the cluster is full (1,023 members); remove unused ones with `wolfscale members remove NODE`")
        }
    }

    /// Limits the length of a member's fields, because the whole membership must fit in one message.
    private static func obstacle(to texts: [String], _ galera: GaleraClusterIdentity?) -> String? {
        let isTooLong =
            texts.contains { $0.utf8.count > 255 }
            || galera.map { [$0.stateID, $0.baseline, $0.accepted ?? ""].contains { $0.utf8.count > 65_536 } } == true
        return isTooLong ? "node.id, node.site and the addresses must be at most 255 bytes long" : nil
    }

    private func welcome(_ number: NodeNumber) -> PeerAnswer.JoinAcceptance {
        PeerAnswer.JoinAcceptance(
            clusterName: identity.clusterName, clusterID: identity.clusterID, clusterSecret: identity.clusterSecret,
            number: number,
            membership: cluster.membership, position: cluster.membershipRecords.last?.position,
            removed: removed.all)
    }

    private func readdress(_ member: Member) async throws -> PeerAnswer {
        let membership = cluster.membership
        guard var known = membership[member.number], known.id == member.id else {
            return .refused(
                reason: "\(member.id) is not a member of this cluster; it joins with: wolfscale join HOST:PORT")
        }
        if let reason = Self.obstacle(to: [member.site, member.address, member.api], member.galera) {
            return .refused(reason: reason)
        }
        (known.address, known.api, known.site) = (member.address, member.api, member.site)
        if let galera = member.galera { known.galera = galera }
        if membership[member.number] != known { try await change(to: membership.setting(known)) }
        return .done
    }

    /// Proposes a membership and returns when it is committed.
    package func change(to membership: Membership) async throws {
        let lsn = try consensus.propose(membership)
        if lsn > cluster.committed { try await withCheckedThrowingContinuation { pending.append((lsn, $0)) } }
    }

    /// Like ``change(to:)``, but reports a failure as one that an administrator can retry.
    package func apply(_ membership: Membership) async throws(AdministrationError) {
        do { try await change(to: membership) } catch {
            throw .unavailable(reason: (error as? ProposeError).map(Self.explain) ?? "\(error)", retryAfterSeconds: 1)
        }
    }

    /// Takes the votes of a bridge's offline members, as far as the others would have no majority without `member`.
    package func demoteOfflineVoters(beforeRemoving member: Member) async throws(AdministrationError) {
        while cluster.membership.obstacle(toRemoving: member, answering: cluster.answeringMembers) != nil {
            let answering: Set<NodeNumber> = cluster.answeringMembers
            let offline: [Member] = cluster.membership.voters.filter { !answering.contains($0.number) }
            guard let next = cluster.membership.demotingOne(of: offline, answering: answering) else { return }
            try await apply(next)
        }
    }

    func committed(through lsn: LSN) {
        while let first = pending.first, first.lsn <= lsn {
            pending.removeFirst()
            first.done.resume()
        }
    }

    func leadershipLost() {
        for change in pending { change.done.resume(throwing: ProposeError.notLeader(hint: cluster.leader)) }
        pending.removeAll()
    }

    /// Promotes one learner that has caught up to its designated role, except on a bridge. Called periodically.
    package func promoteLearners() {
        recordDelays()
        let membership = cluster.membership
        guard cluster.isLeader, cluster.noOpCommitted, !cluster.capabilities.assignsVotes else { return }
        let sites: [Member] = cluster.others.filter { $0.galera != nil && $0 != $0.withoutVote }
        if let next = membership.demotingOne(of: sites, answering: cluster.answeringMembers) {
            return proposeVotes(next)
        }
        for member in membership.members where member.galera == nil {
            // In a cluster with a primary site, ``VoterMigrationPlanner`` decides which databases vote.
            guard let role = member.promoteTo, membership.primarySite == nil || role == .witness, hasCaughtUp(member)
            else { continue }
            var promoted = member
            promoted.role = role
            promoted.promoteTo = nil
            do {
                _ = try consensus.propose(membership.setting(promoted))
                logger.notice("a member has caught up and votes from now on", metadata: ["id": "\(member.id)"])
            } catch {
                logger.debug("a member waits to be promoted", metadata: ["id": "\(member.id)", "reason": "\(error)"])
            }
            return
        }
    }

    /// Records one member whose report shows that it has become delayed, or no longer is. Call this before any vote is given.
    private func recordDelays() {
        guard cluster.isLeader, cluster.noOpCommitted, cluster.transferTarget == nil else { return }
        for member in cluster.membership.members {
            let isOwn: Bool = member.number == identity.number
            let report: PeerStatusReport? = cluster.recentReport(of: member.number)
            guard isOwn || report != nil else { continue }
            let state: ApplyDelayStatus.State? = isOwn ? applyDelay.state : report?.delay?.state
            let isDelayed: Bool = state != nil && state != .suspended
            guard let next = cluster.membership.recording(member.number, asDelayed: isDelayed, leader: identity.number)
            else { continue }
            do {
                _ = try consensus.propose(next)
                logger.notice(
                    "\(member.id) is \(isDelayed ? "delayed, and will not be promoted" : "no longer delayed")")
            } catch { logger.debug("a member's delay is recorded later", metadata: ["reason": "\(error)"]) }
            return
        }
    }

    /// Proposes a change of votes that the caller derives again on its next tick, so a failure is only logged.
    package func proposeVotes(_ membership: Membership) {
        do {
            _ = try consensus.propose(membership)
            let voters: String = membership.voters.map(\.id).joined(separator: ", ")
            logger.notice("adjusted the votes to the topology", metadata: ["voters": "\(voters)"])
        } catch { logger.debug("the votes are adjusted later", metadata: ["reason": "\(error)"]) }
    }

    /// Names the members of the wrong kind, and a witness that waits for a standby site.
    package var warnings: [String] {
        let membership: Membership = cluster.membership
        return membership.members.compactMap { member in
            if member.isWitness, !member.role.votes, cluster.capabilities.assignsVotes, membership.voters.count == 1 {
                if membership.members.count(where: { $0.galera != nil && !$0.isDelayed }) == 1,
                    membership.members.contains(where: \.isDelayed)
                {
                    return "failover is not automatic, because every standby site is delayed. Add a site without a "
                        + "delay, or run `wolfscale members remove \(member.id)`"
                }
                return "failover is not automatic until \(member.id) and a standby site's agent are both online and "
                    + "have caught up"
            }
            guard membership.isOfWrongKind(member), member.log != nil else { return nil }
            let kind: String =
                membership.isBridge ? "an ordinary server in a Galera bridge" : "a Galera site in an ordinary cluster"
            return "\(member.id) is \(kind), which is not supported. Run `wolfscale members remove \(member.id)`"
        }
    }

    /// Whether a member is close enough to the leader to vote. On a slow link, some entries are always in flight.
    package func hasCaughtUp(_ member: Member) -> Bool {
        guard let progress = cluster.progress(of: member.number), cluster.isInContact(with: member.number) else {
            return false
        }
        // After a forced takeover, a log that matches up to the new term may still diverge there.
        return progress.state == .replicate && cluster.term(at: progress.match) == cluster.term
            && cluster.last - progress.match <= 1_000
    }

    private static func explain(_ error: ProposeError) -> String {
        switch error {
        case .notLeader: "this node does not lead; ask the leader"
        case .caretaker:
            "this node leads only until one with a database can take over. If that lasts, repair another member as "
                + "`wolfscale status` advises"
        case .transferInProgress(let target): "leadership is being handed to member \(target); try again in a moment"
        case .termNotEstablished: "the new leader is not yet confirmed by a majority; try again in a moment"
        case .membershipChangePending: "another membership change is in progress; try again in a moment"
        case .notOneStep: "only one voter can be changed at a time; change them one after the other"
        case .noVoter:
            """
            a cluster needs at least one voter with a database; first give another member a vote with \
            `wolfscale members role NODE voter`
            """
        }
    }
}

extension Membership {
    /// Why a majority would be missing without `member`; nil when there would be one.
    package func obstacle(toRemoving member: Member, answering: Set<NodeNumber>) -> String? {
        guard member.role.votes else { return nil }
        let rest = removing(member.number)
        let silent = rest.voters.filter { !answering.contains($0.number) }.map(\.id)
        guard rest.voters.count - silent.count < rest.quorum, let first = silent.first else { return nil }
        return "without \(member.id) the cluster could take no writes, because these voters do not answer: "
            + "\(silent.joined(separator: ", ")). Start them first. To remove one that is lost: "
            + "wolfscale members remove \(first)"
    }

    /// The bridge agent that `applicant` replaces: the member with the same name and the same Galera cluster.
    package func predecessor(of applicant: PeerRequest.JoinRequest) -> Member? {
        guard let member = self[id: applicant.id], let known = member.galera else { return nil }
        return known.stateID == applicant.galera?.stateID && known.domain == applicant.galera?.domain ? member : nil
    }

    /// The site whose Galera cluster `applicant` has rebuilt: it has the same name and GTID domain, but another UUID.
    package func site(rebuiltBy applicant: PeerRequest.JoinRequest) -> Member? {
        guard let member = self[id: applicant.id], let known = member.galera else { return nil }
        return known.stateID != applicant.galera?.stateID && known.domain == applicant.galera?.domain ? member : nil
    }

    /// Why `applicant` is the wrong kind of member for this cluster; nil if it fits.
    func kindObstacle(to applicant: PeerRequest.JoinRequest) -> String? {
        guard isBridge else {
            guard applicant.galera != nil else { return nil }
            return "\(applicant.id) serves a Galera cluster, but this is a cluster of ordinary servers. Join an agent "
                + "of a bridge, or create a bridge with `wolfscale start --bootstrap`"
        }
        guard applicant.galera == nil else { return nil }
        // `POST /cluster/members` announces a member without a log. Its kind is checked when its agent joins.
        if applicant.role.hasDatabase, applicant.log != nil {
            return "\(applicant.id) has an ordinary server, but this is a bridge between Galera clusters. For a site, "
                + "set replication.mode = \"async\" and [[galera.endpoint]]. For a witness, set node.role = \"witness\""
        }
        guard self[id: applicant.id]?.galera != nil else { return nil }
        return "\(applicant.id) is the name of a site of this bridge; give this node another node.id"
    }

    /// Why a bridge cannot admit a node: its Galera cluster or GTID domain is already in use. Nil if it can.
    ///
    /// - Parameter logged: The log's position, which also has the domains of former sites.
    func galeraObstacle(to applicant: PeerRequest.JoinRequest, logged: GTIDPosition) -> String? {
        guard let galera = applicant.galera, predecessor(of: applicant) == nil else { return nil }
        if let member = members.first(where: { $0.galera?.stateID == galera.stateID }), let known = member.galera {
            return member.id == applicant.id
                ? "wsrep_gtid_domain_id was \(known.domain) at this site, and is \(galera.domain) now; set it as it was"
                : "\(member.id) stands beside the same Galera cluster (\(galera.stateID)); correct [[galera.endpoint]]. "
                    + "To replace that agent, use its node.id"
        }
        guard let member = members.first(where: { $0.galera?.domain == galera.domain && $0.id != applicant.id }) else {
            return nil
        }
        let used: Set<UInt32> = Set(members.compactMap(\.galera?.domain) + logged.gtids.map(\.domain))
        var free: UInt32 = 2
        while used.contains(free) { free += 1 }
        return "the Galera cluster of \(member.id) has wsrep_gtid_domain_id \(galera.domain) too, and each site needs "
            + "its own. At the joining site, run `wolfscale bridge prepare --number \(free) --renumber`, and join "
            + "again. If this cluster replaces that site, use its node.id instead"
    }
}
