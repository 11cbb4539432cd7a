import APIModel
import ClusterCore
import Config
import Foundation
import Jobs
import Logging
import MariaDBWire
import NIOPosix
import Orphans
import Platform
import Probes
import ReplicatedLog
import Replication
import Statements
import Verification

/// Finds transactions that an account which is exempt from `read_only` wrote at the standby site, and accepts those
/// that leave the sites equal.
@NodeLoop
final class StandbyWriteDetector: GaleraSiteComponent {
    /// What a site's own transactions may have changed.
    private enum Effect: Sendable {
        case data
        /// Only what these statements name. Maintenance such as `ANALYZE TABLE` changes nothing, and is not listed.
        case access([AccessStatement])
    }

    private let exporter: SiteOrphanExporter
    /// The last transaction that was written at this site while it was the standby; nil if there is none.
    private(set) var strayWrite: GTID?
    /// The result of the last reading of the binlog, which ended at `through`.
    private var examined: (effect: Effect, through: GTIDState)?
    /// The export that is known to change data.
    private var harmfulExport: String?
    private lazy var job = jobs.makeJob("stray write check", backoff: .fixed(Self.retryPause))

    private static let retryPause = Duration.seconds(10)
    private nonisolated static let statementsMax: Int = 10_000

    init(_ exporter: SiteOrphanExporter) { self.exporter = exporter }

    var site: GaleraSite { exporter.site }

    /// Accepts the site's own transactions if they are harmless. Otherwise the last one becomes the ``strayWrite``.
    ///
    /// - Parameters:
    ///   - own: the last transaction of this cluster's own domain that the best node holds.
    ///   - logged: the end of the committed log.
    func check(_ own: GTID?, logged: GTIDPosition) {
        guard case .following(.running) = site.state, let own, !logged.covers(own),
            !cluster.membership.galeraKnown.position.covers(own)
        else { return (strayWrite, examined) = (nil, nil) }
        if strayWrite != nil { strayWrite = own }
        if case .data? = examined?.effect { return }
        job.startIfDue { [self] in
            do {
                if try await acceptIfHarmless(through: own) { return }
            } catch {
                logger.log(
                    level: strayWrite == nil ? .warning : .debug,
                    """
                    cannot check what was written at this site, which is a standby and has logged a transaction of \
                    its own. The agent tries again; `wolfscale status` shows what to do if this persists
                    """,
                    metadata: ["error": "\(error)"])
            }
            // The accounts may become equal later, or the link may come back.
            if case .data? = examined?.effect {} else { job.postpone(by: Self.retryPause) }
            guard case .following(.running) = site.state, exchange(&strayWrite, with: own) == nil else { return }
            history.record("stray", "transaction \(own) was written at this site, but only the other site takes writes")
        }
    }

    /// Lets a site rejoin whose only orphans are harmless statements, as from the time when its agent was stopped.
    func rejoinIfHarmless(_ retry: @escaping @NodeLoop () -> Void) {
        guard case .diverged = site.state, !cluster.isLeader, continuity.unproven == nil, let latest = exporter.latest,
            latest.count > 0, latest.directory != harmfulExport, exporter.leaderReport?.database == .primary
        else { return }
        job.startIfDue { [self] in
            job.postpone(by: Self.retryPause)
            // Only a harmless export is brought up to date, so that this job never exports beside `wolfscale orphans`.
            let folder: OrphanExportFolder = OrphanExportFolder(directory: latest.directory)
            let effect: Effect = try await threads.runIfActive { [domain = site.ownDomain] in
                let manifest: OrphanExportManifest = try folder.manifest()
                let isComplete: Bool = manifest.obstacle == nil && manifest.site?.isIncomplete == false
                guard isComplete, manifest.state.isPending else { return .data }
                return try Self.effect(of: folder.reader(), in: domain, ignoresOthers: false)
            }
            guard case .access(let statements) = effect else { return harmfulExport = folder.directory }
            let (current, through) = try await exporter.currentExport()
            guard current.name == folder.name, try await areSitesEqual(in: statements), case .diverged = site.state
            else { return }
            try await exporter.accept(through: through)
            try await threads.runIfActive {
                try folder.setState(.accepted)
                try folder.markRejoined()
            }
            report(statements)
            retry()
        } onFailure: { [logger] in
            logger.debug("cannot check whether this site's orphans are harmless", metadata: ["error": "\($0)"])
        }
    }

    /// - Returns: false if one of the site's own transactions may have made the sites differ.
    private func acceptIfHarmless(through own: GTID) async throws -> Bool {
        if examined?.through.position.covers(own) != true { examined = try await examine(through: own) }
        guard case (.access(let statements), let through)? = examined, try await areSitesEqual(in: statements),
            case .following(.running) = site.state
        else { return false }
        do {
            try await exporter.accept(through: through)
            report(statements)
        } catch {
            // The link may be down. A later poll repeats the check.
            logger.debug("cannot record maintenance at the primary site", metadata: ["error": "\(error)"])
            job.postpone(by: Self.retryPause)
        }
        return true
    }

    private func examine(through own: GTID) async throws -> (effect: Effect, through: GTIDState) {
        guard var endpoint = site.chosen else { throw ServerControlError.wrongState("no node of this site is usable") }
        var seen: GaleraObservation = try await site.observe(endpoint, inSync: true)
        var through: GTIDState = seen.binlogState
        let domain: UInt32 = own.domain
        let known: GTIDPosition = try await site.position(through: cluster.committed).restricted(to: [domain])
        func start(at seen: GaleraObservation) -> GTIDPosition {
            GTIDPosition(seen.binlogState.position.excluding(domain).gtids + known.gtids)
        }
        func reachesBack(_ seen: GaleraObservation) -> Bool {
            site.need(after: start(at: seen)).missing(whenLogsBeginAfter: seen.binlogStart) == nil
        }
        if !reachesBack(seen) {
            // After an SST, the binlog begins at the GTID counter, which also counts DDL that has failed.
            let other: SiteContinuity.Reading? = try await continuity.survey(to: continuity.logEnd()).first {
                $1.showsAllWrites && $1.seen.counter.sequence >= own.sequence && reachesBack($1.seen)
            }
            guard let other else { return (.data, through) }
            (endpoint, seen) = (other.node, other.resumePoint.seen)
            through = GTIDState(seen.binlogState.gtids + [own])
        }
        let draft: TemporaryBinlog = TemporaryBinlog(in: configuration.node.dataDirectory)
        try await exporter.read(endpoint, seen, after: start(at: seen), to: draft)
        let effect: Effect = try await threads.runIfActive {
            try Self.effect(of: draft.reader(), in: domain, ignoresOthers: true)
        }
        // If a power cut undid accepted transactions, a later write would get one of their GTIDs and go unnoticed.
        if case .access = effect { try await site.syncToDisk([endpoint]) }
        return (effect, through)
    }

    /// - Parameter ignoresOthers: Skips the transactions of other domains, which the replica channel has applied.
    private nonisolated static func effect(of reader: OrphanBinlogReader, in domain: UInt32?, ignoresOthers: Bool)
        throws
        -> Effect
    {
        var statements: [AccessStatement] = []
        while let events = try reader.next() {
            let transaction = DecodedBinlogTransaction(events)
            if let gtid = transaction.gtid, gtid.domain != domain {
                if ignoresOthers { continue }
                return .data
            }
            let found: [AccessStatement] = transaction.statements.compactMap(AccessStatement.init)
            guard transaction.problem == nil, transaction.changes.allSatisfy(\.isOfLocalSystemTable),
                found.count == transaction.statements.count,
                statements.count < statementsMax
            else { return .data }
            statements += found
        }
        return .access(statements)
    }

    /// Whether everything that the statements may name is defined here as it is at the primary site.
    private func areSitesEqual(in statements: [AccessStatement]) async throws -> Bool {
        if statements.isEmpty { return true }
        guard let node = site.chosen, let primary = cluster.leaderMember else {
            throw AgentError("the primary site's agent does not answer")
        }
        _ = try await site.observe(node, inSync: true)
        let own: SiteSchemaReader = SiteSchemaReader(node.login, serviceAccounts: configuration.galera.serviceAccounts)
        defer { own.close() }
        let comparison: CrossSiteSchemaComparison = CrossSiteSchemaComparison(primary: own) { [self] request in
            try await peers.ask(request, of: primary, from: identity.nodeID)
        }
        return try await comparison.accessDifferences().allSatisfy { difference in
            let name: String = difference.object.cut(at: " ")?.after ?? ""
            return !statements.contains { $0.mayName(name) }
        }
    }

    private func report(_ statements: [AccessStatement]) {
        guard !statements.isEmpty else {
            return logger.notice("this site has logged maintenance such as ANALYZE TABLE or FLUSH; no row has changed")
        }
        let text: String = "this site has logged statements such as GRANT, but the sites still have the same accounts"
        logger.notice("\(text)")
        history.record("stray", text)
    }
}
