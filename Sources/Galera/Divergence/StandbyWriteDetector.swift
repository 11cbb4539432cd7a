import ClusterCore
import Foundation
import Jobs
import Logging
import MariaDBWire
import NIOPosix
import Orphans
import Platform
import Probes
import Replication

/// Finds transactions that an account which is exempt from `read_only` wrote at the standby site.
@NodeLoop
final class StandbyWriteDetector: GaleraSiteComponent {
    private let exporter: SiteOrphanExporter
    /// The last transaction that was written at this site while it was the standby; nil if there is none.
    private(set) var strayWrite: GTID?
    private lazy var job = jobs.makeJob("stray write check")

    private static let retryPause = Duration.seconds(10)

    init(_ exporter: SiteOrphanExporter) { self.exporter = exporter }

    var site: GaleraSite { exporter.site }

    /// Accepts maintenance such as `ANALYZE TABLE`, which changes no data. Anything else becomes the ``strayWrite``.
    ///
    /// - Parameters:
    ///   - own: the last transaction of this cluster's own domain that the best node holds.
    ///   - logged: the end of the committed log.
    func check(_ own: GTID?, logged: GTIDPosition) {
        guard case .following(.running) = site.state, let own, !logged.covers(own),
            !cluster.membership.galeraKnown.position.covers(own)
        else { return strayWrite = nil }
        if strayWrite != nil { return strayWrite = own }
        job.startIfDue { [self] in
            do {
                if try await acceptMaintenance(in: own.domain) { return }
            } catch { logger.warning("cannot check what was written at this site", metadata: ["error": "\(error)"]) }
            guard case .following(.running) = site.state else { return }
            strayWrite = own
            history.record(
                "stray", "transaction \(own) was written at this site, but only the other site takes writes")
        }
    }

    /// - Returns: false if one of the site's own transactions may have changed data.
    private func acceptMaintenance(in domain: UInt32) async throws -> Bool {
        guard let endpoint = site.chosen else { throw ServerControlError.wrongState("no node of this site is usable") }
        let seen = try await site.observe(endpoint, inSync: true)
        var start = seen.binlogState.position.excluding(domain)
        if let known = try await site.position(through: cluster.committed)[domain] { start.advance(to: known) }
        guard site.need(after: start).missing(whenLogsBeginAfter: seen.binlogStart) == nil else { return false }
        let draft = exporter.makeDraft()
        defer { try? FileManager.default.removeItem(atPath: draft.directory) }
        try await exporter.read(endpoint, seen, after: start, to: draft)
        let changesData = try await threads.runIfActive {
            let reader = OrphanBinlogReader(try draft.binlogs(), shared: GTIDState())
            while let events = try reader.next() {
                let transaction = DecodedBinlogTransaction(events)
                if let gtid = transaction.gtid, gtid.domain != domain { continue }
                if transaction.obstacle != nil || !transaction.changes.isEmpty { return true }
            }
            return false
        }
        guard !changesData, case .following(.running) = site.state else { return false }
        do {
            try await exporter.accept(through: seen.binlogState)
            logger.notice("this site has logged maintenance such as ANALYZE TABLE or FLUSH; no row has changed")
        } catch {
            // The link may be down. A later poll repeats the check.
            logger.debug("cannot record maintenance at the primary site", metadata: ["error": "\(error)"])
            try await clock.sleep(for: Self.retryPause)
        }
        return true
    }
}
