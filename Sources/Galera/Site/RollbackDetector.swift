import APIModel
import ClusterCore
import Jobs
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Notices that this agent's state is outdated, as after its host was restored from a snapshot. (Decision 74)
///
/// The evidence is a newer ``PrimarySiteRecord`` on a node of the site, or another agent's report. An outdated agent sends
/// no Raft messages, fences its site unless that is the primary, and then joins again as its own replacement.
@NodeLoop
final class RollbackDetector: GaleraSiteComponent, RaftMessageGate {
    private struct Rollback {
        let evidence: String
        /// The record that the evidence has.
        let truth: PrimarySiteRecord
    }

    unowned let site: GaleraSite
    /// Called before the site is left alone, to stop all that the outdated state has started.
    var willAbandonSite: @NodeLoop () -> Void = {}
    /// Whether the agent has started with a drill or a resynchronisation to finish, which would change the site's data.
    var startedWithOperation: Bool = false
    /// Nil until this agent has seen a site lead.
    private(set) var record: PrimarySiteRecord?
    /// Whether the agent has stopped acting on its site.
    private(set) var hasAbandonedSite: Bool = false
    /// Whether the agent must discard its state now, and join again.
    private(set) var mustRejoin: Bool = false

    private var rollback: Rollback?
    /// The latest term that an earlier run of this agent can have recorded.
    private let termAtStart: Term
    /// The newest record on this agent's disk. Only that is written to the nodes.
    private var saved: PrimarySiteRecord?
    private var savedInThisRun: Set<PrimarySiteRecord> = []
    /// The record of each node that was read since it last failed to answer.
    private var nodeRecords: [GaleraNodeID: PrimarySiteRecord?] = [:]
    /// The members at this agent's start that have not reported yet, and when their links came up.
    private var unheard: [NodeNumber: ClusterCore.Instant?]
    private lazy var storing: Job = jobs.makeJob("recording the primary site", backoff: .fixed(.seconds(5)))
    private lazy var fencing: Job = jobs.makeJob("fencing after a rollback")
    private var hasReportedFailure: Bool = false

    private nonisolated static let key: String = "primary_site"
    /// A member that is still joining sends no reports.
    private static let firstReportTimeout: Duration = .seconds(3)

    init(_ site: GaleraSite) {
        self.site = site
        let cluster: ClusterView = site.cluster
        saved = site.loadState(Self.key, "cannot read which site was the primary; the log is trusted instead")
        let known: MembershipRecord? = cluster.membershipRecords.last
        termAtStart = saved?.term ?? max(cluster.term, known?.position.term ?? .zero)
        unheard = Dictionary(uniqueKeysWithValues: cluster.others.map { ($0.number, nil) })
        // An earlier release kept no record. Its membership shows since when the site has been the primary at least.
        let voters: [Member] = cluster.membership.voters
        if saved == nil, let known, let primary = voters.count == 1 ? voters.first : voters.first(where: \.holdsLease) {
            saved = PrimarySiteRecord(primary: primary.id, since: known.position.term, term: termAtStart)
            // A queued write could overtake a later record.
            do { try history.store.save(saved, as: Self.key) } catch { history.logWriteFailure(error) }
        }
        record = saved
    }

    /// Each member has a row of its own, so a copy or a seed from another site never replaces it.
    private var rowKey: String {
        let log: String = cluster.knownMembership[identity.number]?.log?.description ?? ""
        return "\(identity.clusterID)/\(identity.number)/\(log)"
    }

    private var isOnlyVoter: Bool { cluster.membership.voters.map(\.number) == [identity.number] }

    var warning: Problem? {
        rollback.map {
            Problem(
                .agentOutdated, reason: "this agent's state is outdated, as after a restored snapshot: \($0.evidence)",
                action: "waiting for another site's agent, to join again",
                advice: "start the other agents, or restore the link to them")
        }
    }

    // MARK: Evidence

    /// Reads a node's record, if the node may have changed. Call this after each probe, before the node is used.
    func check(_ node: MonitoredGaleraNode, _ seen: GaleraObservation) async throws(SQLError) {
        guard nodeRecords[node.id] == nil || seen.nodeID != node.observation?.nodeID else { return }
        var found: PrimarySiteRecord?
        do { found = try await node.connection.primarySiteRecord(of: rowKey) } catch {
            guard error.kind == .server else { throw error }
            // A node that is not ready is not used either, and is asked again.
            guard seen.isReady else { return forget(node) }
        }
        nodeRecords[node.id] = .some(found)
        guard let found, found.term > termAtStart, !savedInThisRun.contains(found) else { return }
        node.observation = node.observation ?? seen
        noteRollback("\(node.name) has its record of term \(found.term), but it knows only term \(termAtStart)", found)
    }

    /// A host that resumes from a snapshot of its memory notices nothing but its lost connections.
    func forget(_ node: MonitoredGaleraNode) { nodeRecords[node.id] = nil }

    func check(_ report: PeerStatusReport, of peer: NodeNumber) {
        unheard[peer] = nil
        guard let committed = report.committed,
            [cluster.term.era, cluster.lastTerm.era].allSatisfy({ $0 == committed.term.era })
        else { return }
        let id: String = cluster.knownMembership[peer]?.id ?? "another member"
        // Within an era, a leader has every committed entry. Two agents that both lead may have written the same term, and
        // then the later membership shows that. A follower's membership has no such meaning, because a restarted log
        // dates it to its first entry.
        let hasLedSince: Bool =
            report.primarySite?.primary == id
            && report.membership.map { $0 > cluster.membershipLSN && $0 <= committed.lsn } == true
        let lacksItsCommits: Bool =
            committed.lsn > cluster.last || cluster.term(at: committed.lsn).map { $0 != committed.term } == true
            || hasLedSince
        guard lacksItsCommits else { return }
        guard isOnlyVoter || cluster.knownMembership.voters.map(\.number) == [identity.number] else {
            // A voter that was rolled back has elected this agent. The member with the longer log must lead.
            if cluster.isLeader, !site.isSource, committed.lsn > cluster.last {
                consensus.stepDown(because: "another member has a longer log")
            }
            return
        }
        guard let record, let other = report.primarySite, record.yields(to: other) else { return }
        noteRollback("\(id) has committed the log through \(committed), which this agent's log lacks", other)
    }

    private func noteRollback(_ evidence: String, _ truth: PrimarySiteRecord) {
        // The only agent has nobody to join, and misleads nobody.
        guard cluster.knownMembership.members.count > 1, !hasAbandonedSite else { return }
        // With a witness, the majority restores the log. A rejoin would cost a vote, or let the lease expire.
        if cluster.membership.voters.count > 2, !startedWithOperation { return }
        if rollback == nil {
            logger.warning(
                """
                this agent's state is outdated, as after its host was restored from a snapshot: \(evidence). It joins \
                again automatically; follow that with `wolfscale status` at another agent
                """)
        }
        rollback = Rollback(evidence: evidence, truth: truth)
        reconcile()
    }

    // MARK: Raft messages

    /// The only voter elects itself, so nothing else keeps an outdated one from deposing the real leader.
    func admitsMessages(with peer: NodeNumber) -> Bool {
        guard rollback == nil else { return false }
        guard let connectedAt = unheard[peer], isOnlyVoter else { return true }
        return connectedAt.map { clock.now - $0 >= Self.firstReportTimeout } ?? false
    }

    func connected(_ peer: NodeNumber) { if unheard[peer] != nil { unheard[peer] = clock.now } }

    // MARK: Recording

    /// Call this after each probe, and when the leader changes.
    func reconcile() {
        if let rollback { return prepareToRejoin(after: rollback) }
        if let leader = cluster.resumingPrimary ?? cluster.leaderMember, leader.galera != nil {
            record =
                record?.seeing(leader.id, in: cluster.term)
                ?? PrimarySiteRecord(primary: leader.id, since: cluster.term, term: cluster.term)
        }
        // A record that is saved before any node was read would hide the evidence from the next run.
        let nodes: [MonitoredGaleraNode] = site.usableNodes.filter { nodeRecords[$0.id] != nil }
        guard let record, !site.awaitsAdoption, nodes.contains(where: { nodeRecords[$0.id] != record }) else { return }
        storing.startIfDue { [self] in
            try await store(record, on: nodes.filter { nodeRecords[$0.id] != record })
        } onFailure: { [self] in
            logger.log(
                level: exchange(&hasReportedFailure, with: true) ? .debug : .notice,
                "cannot record the primary site in the database yet", metadata: ["reason": "\($0)"])
        }
    }

    private func store(_ record: PrimarySiteRecord, on nodes: [MonitoredGaleraNode]) async throws {
        if record != saved {
            try await threads.runIfActive { [store = history.store] in try store.save(record, as: Self.key) }
            saved = record
        }
        savedInThisRun.insert(record)
        var failure: (any Error)?
        for node in nodes where rollback == nil {
            do {
                try await node.connection.store(record, of: rowKey)
                if nodeRecords[node.id] != nil { nodeRecords[node.id] = record }
            } catch { failure = error }
        }
        if let failure { throw failure }
    }

    // MARK: Rejoining

    private func prepareToRejoin(after rollback: Rollback) {
        let isPrimary: Bool = rollback.truth.primary == identity.nodeID
        // An agent that was the primary all along keeps serving it, until there is somebody to admit its replacement.
        let isRoleUnchanged: Bool = isPrimary && isOnlyVoter && rollback.truth.since == record?.since
        guard !hasAbandonedSite, !isRoleUnchanged || !cluster.areOtherSitesSilent else { return }
        hasAbandonedSite = true
        willAbandonSite()
        fencing.start { [self] in
            if !isPrimary {
                let nodes: [MonitoredGaleraNode] = site.managedNodes.filter { $0.observation != nil }
                // A node that fails here is fenced by the agent that joins.
                _ = await site.failures(at: nodes) { try await $0.fence() }
            }
            mustRejoin = true
        }
    }
}

extension Member {
    fileprivate var holdsLease: Bool { lease != nil }
}
