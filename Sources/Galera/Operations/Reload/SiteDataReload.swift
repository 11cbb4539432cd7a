import APIModel
import ClusterCore
import Config
import Foundation
import Jobs
import Logging
import MariaDBClient
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Replaces this site's data with the primary site's: by a full copy, or by a resynchronisation, which transfers only
/// what differs. A site that `wolfscale bridge seed` has filled takes the same steps, without a transfer.
///
/// A marker table shows that a reload is unfinished, so that no agent applies the log to half a copy. The reload's own
/// writes get GTIDs of this cluster, and are recorded as accepted, like accepted orphans.
@NodeLoop
final class SiteDataReload: SiteOperationSteps, GaleraSiteComponent {
    enum Mode {
        case copy
        /// `isIntact` says whether the site still has all its own rows, unlike one that an earlier transfer has changed.
        case resync(SiteResyncPlan, isIntact: Bool)
    }

    struct Timeouts: Sendable {
        var nodePoll: Duration = .seconds(1)
        var poll: Duration = .milliseconds(100)
        var export: Duration = .seconds(60)
        var leader: Duration = .seconds(15)
    }

    let channel: BridgeReplicaChannel
    let exporter: SiteOrphanExporter
    let journal: SiteResyncJournal
    let copies: any SiteCopyReceiver
    let timeouts: Timeouts = Timeouts()
    let progress: OperationProgress = OperationProgress()
    let attemptsMax: Int = 10
    private let truncatedLog: TruncatedLogKeeper
    private(set) var isResync: Bool = false
    private var mayErase: Bool = false
    /// See ``SiteOperation/TransferPhase/optional``.
    private(set) var isOptional: Bool = false
    /// Whether this run may have written the reload marker.
    private(set) var hasMarked: Bool = false
    /// The site as it was once it had the marker, with the GTID that its next write would get.
    private(set) var marked: (target: SiteDataReloadTarget, next: GTID)?
    private var exportDirectory: String?
    /// The site whose data the attempt in flight is waiting for.
    private var source: NodeNumber?

    init(
        _ channel: BridgeReplicaChannel, _ exporter: SiteOrphanExporter, _ truncatedLog: TruncatedLogKeeper,
        _ journal: SiteResyncJournal, copies: any SiteCopyReceiver
    ) {
        self.channel = channel
        self.exporter = exporter
        self.truncatedLog = truncatedLog
        self.journal = journal
        self.copies = copies
    }

    var site: GaleraSite { channel.site }

    /// The subcommand of `wolfscale bridge` that repeats the latest run.
    var command: String { isResync ? "resync" : "reload" }
    var eventKind: String { "site.\(command)" }

    var operation: SiteOperation {
        guard isResync else { return .reload(isOptional ? .optional : .writing) }
        return .resync(isOptional ? .optional : journal.isIntact ? .required : .writing)
    }

    var status: SiteDataReloadStatus {
        var report: SiteDataReloadStatus = SiteDataReloadStatus()
        report.id = progress.outcome == nil ? nil : site.memory.transferID
        report.state = progress.state
        report.abandoned = progress.isAbandoned ? true : nil
        report.step = progress.step
        report.failure = progress.failure
        report.orphans = exportDirectory
        if isResync { report.resync = SiteResyncProgress() }
        copies.fill(&report)
        return report
    }

    /// The progress of a running reload, for `wolfscale status`.
    var warning: String? {
        guard progress.outcome == .running else { return nil }
        let activity: String = isResync ? "resynchronising with the other site" : "loading the other site's data"
        return "\(activity): \(status.description)" + (progress.failure.map { " (again: \($0))" } ?? "")
    }

    /// Whether a third site has taken over from the one that is being copied. That one may never answer again, and its
    /// snapshot may have transactions that never reach the log.
    var hasLostSource: Bool {
        guard let source, let leader = cluster.leaderMember else { return false }
        return leader.galera != nil && ![source, identity.number].contains(leader.number)
    }

    // MARK: What the runner calls

    /// Call this just before the runner starts the operation.
    ///
    /// - Parameters:
    ///   - mayErase: Whether this site's data may be replaced although the primary site has none.
    ///   - isOptional: Whether the site is a healthy standby.
    ///   - resumes: Whether this run continues the latest one, and so keeps its id.
    func prepare(_ mode: Mode, mayErase: Bool, isOptional: Bool, resumes: Bool) throws {
        self.mayErase = mayErase
        self.isOptional = isOptional && journal.unfinished == nil
        switch mode {
        case .copy: isResync = false
        case .resync(let plan, let isIntact):
            if journal.unfinished == nil { try journal.begin(plan, isIntact: isIntact) }
            isResync = true
            if plan.mayHaveOwnWrites { self.isOptional = false }
        }
        if !resumes || site.memory.transferID == nil { site.memory.transferID = UUID().uuidString.lowercased() }
        hasMarked = false
        marked = nil
        exportDirectory = nil
        copies.reset()
    }

    func interrupt() { copies.reset() }

    func didFail(_ error: any Error) {
        let message: String = "the other site's data could not be loaded: \(error)".addingRemedy(
            "The agent makes up to \(attemptsMax) attempts; if all fail, `wolfscale status` names the next step"
        )
        logger.error("\(message)", metadata: ["attempt": "\(progress.consecutiveFailures)"])
        history.record(eventKind, "failed: \(error)")
        if progress.consecutiveFailures >= attemptsMax { site.endReplacement(hasFailed: true) }
    }

    // MARK: The steps

    func run() async throws {
        guard let other = cluster.sourceSite else { throw AgentError("there is no other site") }
        source = other.number
        defer { source = nil }
        let plan: SiteResyncPlan? = isResync ? journal.latest : nil
        let isSeeded: Bool = await hasSeed()
        if isSeeded {
            history.record("site.reload", "this site was seeded, and keeps that data")
        } else if plan == nil {
            history.record("site.reload", "the data of \(other.id)'s site replaces this site's")
            logger.notice("loading the other site's data", metadata: ["from": "\(other.id)"])
        } else {
            history.record("site.resync", "this site is compared with \(other.id)'s, and what differs is replaced")
            logger.notice("resynchronising with the other site", metadata: ["from": "\(other.id)"])
        }
        let exported = try await awaitExport()
        progress.step = "fencing this site"
        try Task.checkCancellation()
        site.reconciler.handle(.needsCopy(.beingReplaced(from: other.id)))
        guard case .needsCopy(.beingReplaced) = site.state else {
            throw AgentError("this site has just become the primary, so its data stays")
        }
        let target = try await awaitCluster()
        let clearance = try await SiteReloadClearance(for: site, mayErase: mayErase)
        if plan != nil { try clearance.requireResync() }
        peers.sendReport()
        try await target.fence()
        if plan == nil { try journal.begin(nil) }
        progress.step = "looking for writes that only this site has"
        if site.awaitsAdoption, let galera = site.galeraIdentity {
            try await register(galera.accepting(receivedBy: clearance.source))
        }
        // A resynchronisation finds orphans in the rows, so it needs no further export from the binlogs.
        let orphans: OrphanExport? = plan == nil ? try await exportOrphans(of: target, unless: exported) : exported
        if continuity.unproven != nil { try await truncatedLog.publish() }
        if let orphans { exportDirectory = orphans.directory }
        if orphans != nil || cluster.isLeftBehind || cluster.divergedAt != nil { try commitToFinishing() }
        // A node that has just started does not know the leader yet.
        try await clock.wait(upTo: timeouts.leader, pollingEvery: timeouts.poll) { cluster.leaderMember != nil }
        if cluster.divergedAt != nil {
            try await exporter.awaitLeaderReport()
            let held = target.isNew ? GTIDPosition() : try await target.endpoint.observe(inSync: true).binlogPosition
            try exporter.exportDivergedLog(unlessIn: held)
        }
        if cluster.divergedAt != nil {
            try await consensus.restartLog()
        } else if cluster.isLeftBehind {
            try await site.restartLogAfterGap()
        }
        try await copies.prepareAttempt(
            of: plan == nil ? nil : site.memory.transferID, from: clearance.source, into: target.addresses)
        site.memory.provenPosition = nil
        hasMarked = true
        try await advanceSequences(of: target, clearance)
        if isOptional, marked == nil { marked = (target, try await target.lastWrite()) }
        try await register(target.identity(accepting: nil))
        progress.step = "copying"
        let accepted: String? = cluster.membership[other.number]?.galera?.accepted
        let seeded: GTIDPosition? = try await copies.seedPosition(at: target.endpoint.address)
        if seeded != nil || plan == nil { try commitToFinishing() }
        let inherited: GTIDPosition = try await positionOfThirdSites(besides: other)
        var position: GTIDPosition =
            if let seeded {
                seeded
            } else if let plan {
                try await copies.resync(from: other, into: target.addresses, plan: plan) {
                    try target.requireReference()
                    try commitToFinishing()
                    try journal.markExported()
                }
            } else {
                try await copies.receive(
                    from: other, into: target.addresses, mayResume: clearance.source.sendsDifferences == true)
            }
        if seeded == nil { position.advance(to: inherited) }
        progress.step = "waiting for the log"
        try await awaitLog(position)
        if hasLostSource { throw AgentError("the site of \(other.id) is no longer the primary") }
        source = nil
        progress.step = "finishing"
        try await finish(target, at: position)
        continuity.markProven()
        if cluster.membership[other.number]?.galera?.accepted != accepted {
            continuity.markUnproven(
                "the primary site was repaired while its data was being read", mayHaveOwnWrites: false)
        }
        try await continuity.save()
        try journal.finish()
        // The reload has replaced whatever external sources had written to this site.
        site.memory.foreignBaseline = nil
        site.memory.differences?.forgetAcceptedOrphans()
        site.endReplacement()
        let result: String = seeded == nil ? "the other site's data is loaded" : "this site continues from its seed"
        logger.notice("\(result)", metadata: ["position": "\(position)"])
        history.record(eventKind, "finished, at \(position)" + (seeded == nil ? "" : ", with the data of a seed"))
        progress.step = "this site follows the other one"
        if seeded != nil { await requestVerification() }
    }

    /// What the other sites wrote before `primary` took over. Its data has all of that, but the binlog from which a copy
    /// gets its position may not, after a crash or a state transfer.
    private func positionOfThirdSites(besides primary: Member) async throws -> GTIDPosition {
        let domains: Set<UInt32> = site.otherDomains.filter { $0 != primary.galera?.domain }
        return domains.isEmpty
            ? GTIDPosition() : try await site.position(through: cluster.committed).restricted(to: domains)
    }

    /// The last point at which a cancellation takes effect.
    private func commitToFinishing() throws {
        try Task.checkCancellation()
        isOptional = false
    }

    /// Nothing has fenced a seeded cluster between its bootstrap and this agent's start, so it may have been written to.
    private func requestVerification() async {
        do { try await site.askPrimary(.verify) } catch {
            let text: String =
                "the seeded site was not compared with the primary site (\(error)). Run `wolfscale verify`"
            logger.warning("\(text)")
            history.record(eventKind, text)
        }
    }

    /// Only messages depend on this answer, which is given before all nodes are ready.
    private func hasSeed() async -> Bool {
        guard let node = site.chosen ?? site.endpoints.first(where: \.isReachable) else { return false }
        return (try? await copies.seedPosition(at: node.address)) != nil
    }

    /// Makes the site a standby that holds `position`, also after a power cut.
    func finish(_ target: SiteDataReloadTarget, at position: GTIDPosition) async throws {
        // Accept the reload's own writes before replication starts, so that they do not count as orphans.
        let last = try await target.lastWrite()
        try await register(target.identity(accepting: last))
        try await target.finish(at: position, domains: site.domains, with: last)
        try await clock.wait(upTo: timeouts.leader, pollingEvery: timeouts.poll) { site.chosen != nil }
        continuity.forgetSeqnos()
        try await continuity.becomeStandby(holding: position)
    }

    /// Waits until all nodes are ready, for example after a restart or a state transfer.
    private func awaitCluster() async throws -> SiteDataReloadTarget {
        while true {
            do { return try await SiteDataReloadTarget.find(channel) } catch let error as ServerControlError {
                progress.step = "waiting: \(error)"
                try await clock.sleep(for: timeouts.nodePoll)
            }
        }
    }

    /// Marks the reload as begun, and moves each site's GTIDs past those that the other site has in its domain. They may
    /// be from an unrelated history, and new transactions with lower numbers would be skipped as known.
    private func advanceSequences(of target: SiteDataReloadTarget, _ clearance: SiteReloadClearance) async throws {
        var known = clearance.source.position
        if let held = clearance.target.position[clearance.source.topology.domain], !known.covers(held) {
            try await site.askPrimary(.mark(above: held.sequence))
        }
        known.advance(to: try await site.position(through: cluster.last))
        try await target.begin(above: known[target.domain]?.sequence ?? 0)
    }

    /// Waits until the log has every transaction of the copy. One that it lacks would look like an orphan of this site.
    private func awaitLog(_ position: GTIDPosition) async throws {
        while true {
            let logged = try await site.position(through: cluster.committed)
            if position.gtids.allSatisfy({ !site.domains.contains($0.domain) || logged.covers($0) }) {
                return
            }
            try await clock.sleep(for: timeouts.poll)
        }
    }

    private func register(_ galera: GaleraClusterIdentity) async throws {
        let step: String = progress.step
        try await site.register(galera) { [progress] in progress.step = "waiting for the leader: \($0)" }
        progress.step = step
    }
}
