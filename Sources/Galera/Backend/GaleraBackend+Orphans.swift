import APIModel
import ClusterCore
import Logging
import NIOPosix
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Lets a diverged site rejoin once its orphans are dealt with.
extension GaleraBackend {
    package var isDiverged: Bool { if case .diverged = bridge.bridge.state { true } else { false } }

    package var leaderReport: PeerReport? {
        guard let report = cluster.leader.flatMap(cluster.report(of:)) else { return nil }
        return report.term.map { $0 == cluster.term } ?? true ? report : nil
    }

    /// Compares a site whose applier has stopped with the log, and accepts what was written there since.
    func acceptCorrection() async throws(AdministrationError) {
        try await requireLeader()
        bridge.retry()
        try await administer {
            let deadline = ContinuousClock.now + .seconds(30)
            while !isDiverged, !bridge.bridge.state.isRunning, ContinuousClock.now < deadline {
                try await Task.sleep(for: .milliseconds(20))
            }
            try await awaitExport()
        }
        if isDiverged { try await acceptOrphans() }
    }

    /// A site reports that it has diverged a moment before its export is complete.
    package func awaitExport() async throws {
        let deadline = ContinuousClock.now + .seconds(20)
        while isDiverged, orphans.map({ OrphanFolder(directory: $0.directory).hasRejoined }) ?? true,
            ContinuousClock.now < deadline
        {
            try await Task.sleep(for: .milliseconds(50))
        }
    }

    /// A rejoin is recorded by the leader. Call this before the site is changed in any way.
    func requireLeader() async throws(AdministrationError) {
        let deadline = ContinuousClock.now + .seconds(3)
        while !cluster.isLeader, cluster.leader.flatMap(cluster.recentReport(of:)) == nil {
            guard ContinuousClock.now < deadline, (try? await Task.sleep(for: .milliseconds(20))) != nil else {
                throw .refused(
                    reason:
                        "the primary site's agent does not answer, so nothing was changed. Start it, or restore the link. "
                        + "If that site is lost, first run `wolfscale switchover --force` here")
            }
        }
    }

    /// Keeps the site's data as it is. Orphans that the primary has applied are undone first, if they are still here:
    /// replication is about to bring them back.
    func acceptOrphans() async throws(AdministrationError) {
        guard isDiverged, bridge.site.chosen != nil, bridge.orphans != nil else {
            throw .refused(reason: "the site is \(bridge.bridge.state.name): only exported orphans can be accepted")
        }
        try await requireLeader()
        try await administer {
            var export = try await bridge.currentExport()
            // Nothing is about to be replicated from a primary that is lost.
            let applied = cluster.isLeader ? [] : await findApplied(export.folder)
            if !applied.isEmpty {
                // If that is impossible, an administrator has changed those rows, presumably to undo them.
                _ = try await bridge.undoOrphans(of: export.folder, only: applied, isDryRun: false)
                export = try await bridge.currentExport()
            }
            try await accept(through: export.through)
            try await threads.runIfActive { [folder = export.folder] in
                if folder.summary.state.isPending { try folder.setState(.accepted) }
                try folder.markRejoined()
            }
        }
    }

    /// A site must be able to rejoin while the primary's databases are down, so a failure is only logged.
    private func findApplied(_ folder: OrphanFolder) async -> Set<String> {
        do { return try await OrphanSender(folder, environment).findApplied() } catch {
            logger.warning(
                "cannot ask the primary which orphans it has applied; none of them is undone here",
                metadata: ["error": "\(error)"])
            return []
        }
    }

    /// Undoes the orphans in the site's current export, and lets the site follow the primary.
    ///
    /// - Returns: why the site needs a reload instead; nil when it rejoins.
    package func rejoin(undoing folder: OrphanFolder, isDryRun: Bool) async throws -> String? {
        if cluster.divergedAt != nil, sharedPosition == nil { return Self.noSharedHistory }
        if let obstacle = try await bridge.undoOrphans(of: folder, isDryRun: isDryRun) { return obstacle }
        if isDryRun { return nil }
        // The undo has a GTID too.
        let export = try await bridge.currentExport()
        guard export.folder.name == folder.name else { throw Self.newerOrphans(export.folder) }
        do { try await accept(through: export.through) } catch {
            throw AgentError(
                "the orphans are undone at this site and kept in the export, but it has not rejoined: \(error). Repeat this command"
            )
        }
        bridge.retry()
        try await threads.runIfActive { try folder.markRejoined() }
        history.record("bridge.retry", "the orphans in \(folder.name) are undone, and the site rejoins")
        return nil
    }

    package func isWaiting(for folder: OrphanFolder) async throws -> Bool {
        guard isDiverged else { return false }
        try await requireLeader()
        try await awaitExport()
        let current = try await bridge.currentExport().folder
        if current.name == folder.name { return true }
        guard try await threads.runIfActive({ folder.summary.state }) == .superseded else { return false }
        throw Self.newerOrphans(current)
    }

    private static func newerOrphans(_ folder: OrphanFolder) -> AdministrationError {
        .refused(
            reason: "this site has written more transactions since the export. The export \(folder.name) has them all. "
                + "Stop the clients that ignore read_only, and run the command again")
    }

    package func accept(through state: GTIDState) async throws {
        try leaveOwnHistory(holding: state.position)
        // A log that was cut back has no leader until the next heartbeat.
        try await bridge.awaitLeaderReport()
        guard var own = cluster.membership[identity.number], let galera = own.galera, cluster.leaderMember != nil
        else { throw AgentError(Self.noLeader) }
        var accepted = galera.acceptedState
        accepted.advance(to: GTIDState(state.gtids.filter { $0.domain == galera.domain }))
        own.galera?.accepted = accepted.description
        var answer = try await peers.askLeader(.readdress(own)).get()
        // After a forced failover, the leader is busy giving the other members their votes back.
        let limit = ContinuousClock.now + .seconds(10)
        while case .tryLater = answer, ContinuousClock.now < limit {
            try await Task.sleep(for: .milliseconds(200))
            answer = try await peers.askLeader(.readdress(own)).get()
        }
        guard case .done = answer else {
            throw AgentError("the primary site has not recorded the rejoin (\(answer))")
        }
        // The entry arrives behind all that the primary site has written since the failover.
        var progress = (lsn: cluster.last, at: ContinuousClock.now)
        while cluster.membership[identity.number]?.galera != own.galera {
            if cluster.last != progress.lsn { progress = (cluster.last, .now) }
            guard ContinuousClock.now - progress.at < .seconds(30) else {
                throw AgentError("nothing arrives from the primary site; check the link")
            }
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    private static let noLeader =
        "the primary site's agent does not answer; check `wolfscale status`"
    private static let noSharedHistory = "the log here no longer has what both sites share"

    /// The last entry that a diverged log shares with the cluster's, and the membership there.
    private var sharedPosition: (position: LogPosition, membership: MembershipRecord)? {
        guard let lsn = bridge.lastSharedLSN, let term = cluster.term(at: lsn),
            let known = cluster.membershipRecords.last(where: { $0.position.lsn <= lsn })
        else { return nil }
        return (LogPosition(lsn: lsn, term: term), known)
    }

    /// After another site was made the cluster by force, the end of this log is in no other. It is exported, and the log goes on from where
    /// both are the same.
    private func leaveOwnHistory(holding held: GTIDPosition) throws {
        guard cluster.divergedAt != nil else { return }
        guard leaderReport != nil else { throw AgentError(Self.noLeader) }
        guard let (position, membership) = sharedPosition else {
            throw AdministrationError.refused(reason: "\(Self.noSharedHistory): run `wolfscale bridge reload`")
        }
        try bridge.exportDivergedLog(unlessIn: held)
        let state = try cluster.log.state(through: position.lsn)
        consensus.install(Baseline(position: position, membership: membership, state: state), asOf: cluster.term)
        bridge.handle(.logRejoined)
        history.record("member", "the log continues after entry \(position.lsn), the last that both sites share")
    }
}
