import ClusterCore
import MariaDBClient
import MariaDBWire
import NIOCore
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Checks that a primary site's cluster still has its data under a new UUID. The other sites are resynchronised with
/// that cluster, so an empty or outdated one would erase the only good copy. (B6)
@NodeLoop
struct NewClusterCheck {
    let site: GaleraSite
    let node: any NodeObserving

    /// How many commits are compared beyond those that a recovery could replay.
    private nonisolated static let olderCommitsMax: Int = 16

    /// Throws if the cluster lacks more than the log can give back.
    func run() async throws {
        guard let other = site.cluster.sourceSite, site.cluster.recentReport(of: other.number)?.database != .primary,
            let finding = try await finding()
        else { return }
        throw AgentError(
            "this cluster has a new UUID, and \(finding), so it must not be the primary site. If a stopped node still has "
                + "the data, stop the others, and bootstrap that one. Otherwise run `wolfscale failover` on \(other.id), "
                + "and then `wolfscale bridge resync` here. If that site is lost for good, run "
                + "`wolfscale members remove \(other.id)`, and repeat this command")
    }

    private func finding() async throws -> String? {
        let end: LogEnd = try await site.continuity.logEnd()
        if let hasRow = try await node.hasAnyRow(writtenBy: site.readLog { try Self.lastCommits(in: $0, end) }) {
            return hasRow ? nil : "has none of the log's last commits, as after a restore of an old backup"
        }
        // No row could be compared, perhaps because the tables are missing.
        let own: SiteContents = try await node.contents(withSizes: false)
        // The other site may be down. Then only an empty cluster is refused.
        let other: SiteContents? = try? await site.askPrimary(.survey(withSizes: false)).contents
        if own.isEmpty, other?.isEmpty != true { return "is empty" }
        // A few tables can differ because of DDL that was in flight.
        guard let tables = other?.tables, tables > 0, own.tables <= tables / 2 else { return nil }
        return "has far fewer tables than the other site (\(own.tables) against \(tables))"
    }

    /// The log's last commits that leave a row behind, newest first. An empty table would confirm any `DELETE`.
    private nonisolated static func lastCommits(in log: Log, _ end: LogEnd) throws -> [ByteBuffer] {
        var entries: ReverseLogEntries = ReverseLogEntries(log, from: log.last)
        var commits: [ByteBuffer] = []
        var (count, bytes, older): (Int, Int, Int) = (0, 0, 0)
        while count < RecoveredState.keptMax, bytes < RecoveredState.keptBytesMax, older < olderCommitsMax,
            let entry = try entries.next()
        {
            guard let gtid = entry.gtid, entry.part == nil else { continue }
            (count, bytes) = (count + 1, bytes + entry.body.readableBytes)
            guard DecodedBinlogTransaction(entry.body).applicationChanges.contains(where: { $0.after != nil }) else {
                continue
            }
            if older > 0 || gtid.domain != end.domain || gtid.sequence <= end.floor { older += 1 }
            commits.append(entry.body)
        }
        return commits
    }
}
