import APIModel
import ClusterCore
import Config
import Logging
import Platform
import ReplicatedLog

/// Decides for which other sites a bridge's agent keeps its log beyond `wal.max_size_mb`. (I28, decision 76)
///
/// Each site claims the entries that it has yet to apply. If a claim fills the primary site's log, and nobody else needs
/// new entries, the capture pauses, and the binlogs hold the backlog. Otherwise the oldest entries are purged, and the
/// site that needed them is resynchronised. A witness claims nothing.
@NodeLoop
package final class LogClaims: NodeComponent {
    private struct Record: Codable, Equatable {
        /// The last entry that each site did not need at its last report.
        var positions: [NodeNumber: LSN] = [:]
        /// The offline sites that need a resynchronisation anyway.
        var released: Set<NodeNumber> = []
    }

    private struct Claim {
        let site: Member
        let after: LSN
        /// The size of the segments that hold the claimed entries.
        let bytes: UInt64
        let isOnline: Bool
    }

    package let environment: NodeEnvironment
    private var record: Record = Record()
    private var saved: (record: Record, at: ClusterCore.Instant)?
    private var growth: BacklogGrowth = BacklogGrowth()

    private static let key: String = "log_claims"
    private static let saveInterval: Duration = .seconds(60)
    /// A forecast beyond this is not worth a warning.
    private static let forecastMax: Duration = .seconds(30 * 86_400)

    init(_ environment: NodeEnvironment) {
        self.environment = environment
        // Without the record, each site claims the whole log until it reports.
        record = (try? environment.history.store.load(Record.self, Self.key)) ?? Record()
    }

    private var bytesMax: UInt64 { UInt64(configuration.wal.maxSizeMB) << 20 }

    /// The last entry that no site claims.
    var unclaimedThrough: LSN { claims.map(\.after).min() ?? .limit }

    /// Whether the size limit applies even to claimed entries. Only the primary site's log is a buffer for the others.
    var yieldsToSizeLimit: Bool {
        !cluster.isLeader || cluster.ownRole == .witness || hasBackups
            || claims.contains { $0.isOnline && $0.bytes <= bytesMax }
    }

    /// Whether the capture must pause. Once the others have caught up, waiting would free nothing more.
    package var isLogFull: Bool {
        cluster.log.sizeBytes > bytesMax && claims.contains { $0.bytes > bytesMax && $0.after < cluster.committed }
            && !yieldsToSizeLimit
    }

    package var hasBackups: Bool { configuration.backup.destination != nil }

    /// Drops the claims of the offline sites, because the log has a gap that they cannot apply.
    package func releaseOfflineSites() {
        record.released.formUnion(claims.filter { !$0.isOnline }.map(\.site.number))
        save()
    }

    /// A claim ends when its first entry is purged.
    private var claims: [Claim] {
        let (segments, base) = (cluster.log.segments, cluster.log.first.previous)
        return cluster.otherSites.compactMap { site in
            let after: LSN = record.positions[site.number] ?? base
            guard after >= base, !record.released.contains(site.number) else { return nil }
            return Claim(
                site: site, after: after, bytes: segments.filter { $0.last > after }.reduce(0) { $0 + $1.fileBytes },
                isOnline: cluster.recentReport(of: site.number) != nil)
        }
    }

    /// Takes in the sites' reports. Call this periodically.
    func update() {
        for site in cluster.otherSites {
            guard let report = cluster.recentReport(of: site.number) else { continue }
            record.positions[site.number] = position(in: report)
            record.released.remove(site.number)
        }
        record.positions = record.positions.filter { cluster.membership[$0.key] != nil }
        let oldest: Claim? = claims.min { $0.after < $1.after }
        growth.observe(bytes: oldest.map { cluster.log.bytes(after: $0.after) } ?? 0, at: clock.now)
        if record != saved?.record, saved.map({ clock.now - $0.at >= Self.saveInterval }) ?? true { save() }
    }

    /// A delayed site applies from its own log, and so does one that is getting a copy. For them, stored entries count.
    private func position(in report: PeerStatusReport) -> LSN {
        let isApplying: Bool = report.database != .provisioning && report.applied >= cluster.log.first.previous
        let position: LSN = report.delay?.storedLSN ?? (isApplying ? report.applied : report.last)
        // A log that has missed a forced failover continues from before it.
        guard let start = cluster.eraStart, report.lastTerm?.era != cluster.term.era else { return position }
        return min(position, start.previous)
    }

    private func save() {
        saved = (record, clock.now)
        history.later { [record, key = Self.key] in try $0.save(record, as: key) }
    }

    /// Says how long the log can still keep the backlog of a site that is offline or far behind.
    package var warning: Problem? {
        let claims: [Claim] = claims
        guard cluster.isLeader, let claim = claims.min(by: { $0.after < $1.after }), claim.bytes <= bytesMax,
            !claim.isOnline || claim.bytes > bytesMax / 2,
            let time = growth.time(toAdd: bytesMax - claim.bytes, at: clock.now), time < Self.forecastMax
        else { return nil }
        let id: String = claim.site.id
        let isAwaited: Bool = hasBackups || claims.contains { $0.isOnline && $0.site != claim.site }
        return Problem(
            .logFilling,
            reason: "the backlog of \(id) will fill the log in about \(time.inWords), at the present rate. "
                + (isAwaited
                    ? "That site will then need a resynchronisation" : "New writes will then wait in the binary logs"),
            advice: "let \(id) catch up before then, or raise wal.max_size_mb")
    }
}

/// Measures how fast a backlog has grown since it was last at its smallest.
struct BacklogGrowth {
    private var start: (bytes: UInt64, at: ClusterCore.Instant)?
    private var bytes: UInt64 = 0

    private static let observationMin: Duration = .seconds(5)

    mutating func observe(bytes: UInt64, at now: ClusterCore.Instant) {
        self.bytes = bytes
        if start.map({ bytes <= $0.bytes }) ?? true { start = (bytes, now) }
    }

    /// How long the backlog takes to grow by `more` bytes; nil unless it has been growing for a while.
    func time(toAdd more: UInt64, at now: ClusterCore.Instant) -> Duration? {
        guard let start, bytes > start.bytes, now - start.at >= Self.observationMin else { return nil }
        let seconds: Double = (now - start.at) / .seconds(1) * Double(more) / Double(bytes - start.bytes)
        return .seconds(min(seconds, 1e9))
    }
}
