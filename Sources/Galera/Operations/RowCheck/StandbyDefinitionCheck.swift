import ClusterCore
import Jobs
import Logging
import MariaDBClient
import MariaDBWire
import Platform
import Probes
import ReplicatedLog
import Replication
import RowCheck
import Statements

/// Compares a table's definition between the nodes of a standby site after DDL, and has its rows compared after a
/// rename or a change of engine.
@NodeLoop
final class StandbyDefinitionCheck: GaleraSiteComponent {
    private struct Change: Equatable {
        /// The last statement on the table that the relay has sent; nil if it was applied long ago.
        var gtid: GTID?
        /// Whether the table has got rows that no round can read back: those of another table, or those of another engine,
        /// which only the node with the channel had.
        var hasUnreadRows: Bool = false
        /// How often the nodes have disagreed. One may still be running the statement.
        var disagreements: Int = 0
    }

    private let differences: SiteDifferences
    private var changes: [TableName: Change] = [:]
    private lazy var job: Job = jobs.makeJob("comparing definitions", backoff: .fixed(.seconds(2)))

    private static let tablesMax: Int = 10_000
    private static let tablesPerRound: Int = 20
    private static let disagreementsMax: Int = 2

    init(_ differences: SiteDifferences) { self.differences = differences }

    var site: GaleraSite { differences.site }

    func note(_ statement: BinlogDDLStatement, logged gtid: GTID?) {
        guard
            case .tables(let tables) = StatementScope(statement.text, in: statement.schema, sqlMode: statement.sqlMode)
        else { return }
        let movesRows: Bool =
            tables.movesRows || EngineChange.isIn(statement.text, dialect: SQLDialect(sqlMode: statement.sqlMode))
        for table in tables.subjects where table.schema != "mysql" && changes.count < Self.tablesMax {
            let earlier: Change = changes[table] ?? Change()
            changes[table] = Change(gtid: gtid ?? earlier.gtid, hasUnreadRows: movesRows || earlier.hasUnreadRows)
        }
    }

    func stop() { job.cancel() }

    /// Call this periodically, with the nodes that are Synced.
    func reconcile(on checks: [NodeRowCheck]) {
        guard job.isDue, !changes.isEmpty, !checks.isEmpty else { return }
        let positions: [GTIDPosition] = checks.map { $0.node.observation?.position ?? GTIDPosition() }
        let due: [(key: TableName, value: Change)] = Array(
            changes.lazy.filter { _, change in
                change.gtid.map { gtid in positions.allSatisfy { $0.covers(gtid) } } ?? true
            }
            .prefix(Self.tablesPerRound))
        guard !due.isEmpty else { return }
        job.postpone(by: RowCheckSchedule.interval)
        job.start { [self] in
            var inspections: [[TableInspection?]] = []
            for check in checks { inspections.append(try await check.openChecker().inspect(due.map(\.key))) }
            try Task.checkCancellation()
            for (index, (table, change)) in due.enumerated() where changes[table] == change {
                judge(table, change, zip(checks, inspections).map { ($0.node.name, $1[index]) })
            }
        } onFailure: { [logger] in
            logger.debug("definitions cannot be compared yet", metadata: ["error": "\($0)"])
        }
    }

    private func judge(_ table: TableName, _ change: Change, _ nodes: [(name: String, found: TableInspection?)]) {
        let versions: Set<TableInspection?> = Set(nodes.map(\.found))
        if versions.contains(nil) { return }
        let broken: [String] = nodes.filter { if case .broken? = $0.found { true } else { false } }.map(\.name)
        let disagrees: Bool = versions.count > 1 || !broken.isEmpty
        if disagrees, change.disagreements < Self.disagreementsMax {
            changes[table]?.disagreements += 1
            return
        }
        changes[table] = nil
        let last: LSN = cluster.last
        differences.update { ledger in
            for node in broken {
                ledger.noteMismatch(
                    in: table.description, at: node, entries: last...last, rows: nil, now: last)
            }
            // Only a comparison with the primary site says which nodes are right, and a delayed site has none.
            guard !applyDelay.isInForce, disagrees || change.hasUnreadRows && versions != [.missing] else { return }
            ledger.noteDoubt(
                disagrees ? .hint : .unproven, in: table.description, at: nodes.map(\.name), entries: nil, now: last)
        }
    }
}
