import ClusterCore
import DataTransfer
import Foundation
import Logging
import MariaDBClient
import Platform
import Probes
import Reconciler
import Replication

/// Copies a table that was just converted to InnoDB from the node with the replica channel to the site's other nodes.
///
/// Galera does not replicate what a channel writes to a table outside InnoDB, and each node converts only its own rows.
/// The next change of such a row would fail on the other nodes, which would then evict the only node that has it. So
/// ``SiteDDLBarrier`` holds back all later transactions during the copy. (Decision 67)
@NodeLoop
struct ConvertedTableCopy {
    private let site: GaleraSite
    private let name: TableName

    private static let rangeRows: Int = 2_000
    private static let batchBytesMax: Int = 1 << 20
    private static let memberWait: Duration = .seconds(30)
    /// A checksum of a whole table takes less time than its conversion has.
    private static let readDeadline: Duration = .seconds(3_600)

    /// A failure is only logged, because replication must continue.
    static func run(_ name: TableName, from source: MonitoredGaleraNode, in site: GaleraSite) async {
        do { try await Self(site: site, name: name).run(from: source) } catch {
            if Task.isCancelled { return }
            site.logger.warning(
                """
                cannot copy \(name) from \(source.name) to the other nodes after its conversion to InnoDB: \
                \((error as? SQLError)?.redactedMessage ?? "\(error)"). Run `wolfscale verify` at the primary site
                """)
        }
    }

    private func run(from source: MonitoredGaleraNode) async throws {
        // A member that has missed a few probes still applies the next change.
        try await site.clock.wait(upTo: Self.memberWait) {
            guard let members = source.observation?.members else { return true }
            return site.managedNodes.allSatisfy { $0.isReachable || site.discovery.isOutside($0, members) }
        }
        let others: [MonitoredGaleraNode] = site.managedNodes.filter { $0 !== source && $0.verdict.isUsable }
        if others.isEmpty { return }
        let reader: SQLRunner = Self.reader(at: source)
        defer { reader.close() }
        let found: TableChecksumQueries? = try await reader.run { [name] session throws(SQLError) in
            try TableChecksumQueries.find(in: TableNameRange(only: .init(name)), session).tables.first
        }
        guard let table = found else { throw AgentError("there is no such InnoDB table") }
        let expected: [[String?]] = try await reader.query(table.wholeChecksum).rows
        var differing: [MonitoredGaleraNode] = []
        for node in others {
            let runner: SQLRunner = Self.reader(at: node)
            defer { runner.close() }
            if try await runner.query(table.wholeChecksum).rows != expected { differing.append(node) }
        }
        if differing.isEmpty { return }
        let rowCount: Int = expected.first?[0].flatMap { Int($0) } ?? 0
        guard table.hasKey || rowCount <= CrossSiteTableRepair.keylessRowsMax else {
            throw AgentError("it has \(rowCount) rows, and no primary key by which they can be read in ranges")
        }
        for node in differing { try await node.require(.repair) }
        let replaced: String? = try await copy(table, from: reader, to: differing)
        let text: String =
            "copied \(name) from \(source.name) to \(differing.map(\.name).joined(separator: ", ")) after its "
            + "conversion to InnoDB" + (replaced.map { "; the rows that it has replaced are in \($0)" } ?? "")
        site.logger.notice("\(text)")
        site.history.record("galera", text)
    }

    private static func reader(at node: MonitoredGaleraNode) -> SQLRunner {
        var login: SQLConfiguration = node.login
        login.initStatements += [DataCopySessionSettings.statement, "SET SESSION wsrep_sync_wait = 1"]
        return SQLRunner(login, deadline: readDeadline, name: "converted-table")
    }

    /// - Returns: The folder with the rows that were replaced; nil if there were none.
    private func copy(_ table: TableChecksumQueries, from reader: SQLRunner, to nodes: [MonitoredGaleraNode])
        async throws -> String?
    {
        let source: RepairableTable = try await reader.run { session throws(SQLError) in
            try RepairableTable(table, session)
        }
        let export: RepairExport = RepairExport(in: site.orphanDirectory, at: site.clock.date)
        let repair: StandbyTableRepair = try await StandbyTableRepair(table, on: nodes, export: export)
        defer { repair.close() }
        // All deletes precede all inserts, because a wrong row may hold the unique key of a row in another range.
        for inserts in [false, true] {
            var rest: TableChecksumQueries.Range = .init()
            repeat {
                try Task.checkCancellation()
                let (range, rows, checksum) = try await reader.run {
                    [rest, limit = Self.rangeRows] session throws(SQLError) in
                    let range: TableChecksumQueries.Range = try table.prefix(limit, of: rest, session)
                    let checksum: [ChecksumResult] = try session.query(table.sum(of: range)).rows.map { .init($0) }
                    return (range, try table.summaries(of: range, session), checksum)
                }
                let missing: Set<String> = Set(
                    try await repair.prune(range, to: rows.map(\.digest), checksum: checksum))
                for digests in Self.batches(of: rows.filter { inserts && missing.contains($0.digest) }) {
                    let events: Data = try await reader.run { session throws(SQLError) in
                        try source.insertEvents(for: digests, in: range, session)
                    }
                    try await repair.insert(events, isLast: true)
                }
                rest.after = range.through
            } while rest.after != nil
        }
        return try await repair.commit()?.directory
    }

    /// Groups the digests of rows by the rows' size, to bound the agent's memory.
    private static func batches(of rows: [TableChecksumQueries.RowSummary]) -> [[String]] {
        var batches: [[String]] = []
        var bytes: Int = 0
        // A digest selects all copies of a row in a table without a key.
        for row in rows where row.digest != batches.last?.last {
            if batches.isEmpty || bytes + row.bytes > batchBytesMax {
                batches.append([])
                bytes = 0
            }
            batches[batches.count - 1].append(row.digest)
            bytes += row.bytes
        }
        return batches
    }
}
