import APIModel
import ClusterCore
import Logging
import MariaDBClient
import MariaDBWire
import NIOCore
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// Moves the `AUTO_INCREMENT` counters and sequences of busy tables ahead during a failover, before the first client
/// writes. New rows then do not take the ids of the old site's orphans. (Decision 80)
@NodeLoop
final class FailoverCounters: GaleraSiteComponent {
    unowned let site: GaleraSite
    private(set) var result: RaisedCounters = RaisedCounters()
    private var requestedAt: ClusterCore.Instant?

    /// By then, a failover has either made this agent the leader, or has failed.
    private static let requestLifetime: Duration = .seconds(90)
    /// Applications cannot write meanwhile.
    private static let timeMax: Duration = .seconds(3)

    init(_ site: GaleraSite) { self.site = site }

    /// Whether the nodes must stay read-only, because the counters come first.
    var holdsWrites: Bool { requestedAt != nil && site.state.serving == .promoting }

    /// Call this before the failover begins.
    func request() {
        guard !site.isSource else { return }
        requestedAt = clock.now
        result = RaisedCounters()
    }

    /// Call this periodically.
    func reconcile() {
        guard let start = requestedAt else { return }
        if site.isSource || !cluster.isLeader && clock.now - start > Self.requestLifetime { requestedAt = nil }
    }

    /// The capture must be running, so that the statements reach the other sites. No failure holds up the promotion.
    func raiseIfRequested() async throws {
        guard requestedAt != nil, let node = site.chosen else { return }
        do {
            let tables: [TableName] = try await readLog { try $0.busyTables() }
            result = try await node.connection.raiseCounters(of: tables, within: Self.timeMax)
        } catch {
            try Task.checkCancellation()
            result.skipped.append("all counters: \(error)")
        }
        requestedAt = nil
        let lines: [String] =
            result.raised.map { "raised \($0.name) from \($0.from) to \($0.to)" }
            + result.skipped.map { "skipped \($0)" }
        guard !lines.isEmpty else { return }
        let text: String = "counters after the failover: " + lines.joined(separator: "; ")
        logger.notice("\(text)")
        history.record("switchover", text.shortened(to: 500))
    }
}

extension Log {
    private static let busyEntriesMax: UInt64 = 20_000
    private static let busyBytesMax: Int = 16 << 20
    private static let busyStride: UInt64 = 500
    private static let busyTablesMax: Int = 200

    /// The tables into which the end of the log inserts, the busiest first. This blocks.
    fileprivate func busyTables() throws -> [TableName] {
        var transactions: [TableName: Int] = [:]
        var bytes: Int = 0
        let final: LSN = last
        var end: LSN = final.next
        // The log is read backwards in strides, because the latest writes matter most.
        while end > first, final.next - end < Self.busyEntriesMax, bytes < Self.busyBytesMax {
            let start: LSN = LSN(end.rawValue - min(Self.busyStride, end - first))
            for batch in try read(from: start, bytesMax: 1 << 20) where batch.first < end {
                for entry in try batch.entries() where entry.gtid != nil {
                    bytes += entry.body.readableBytes
                    for table in entry.body.tablesWithInserts where table.schema != "mysql" {
                        transactions[table, default: 0] += 1
                    }
                }
            }
            end = start
        }
        return transactions.sorted { ($1.value, $0.key.description) < ($0.value, $1.key.description) }
            .prefix(Self.busyTablesMax).map(\.key)
    }
}
