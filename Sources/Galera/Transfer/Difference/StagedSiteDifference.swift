import ClusterCore
import DataTransfer
import MariaDBClient

/// Collects the primary site's answer to a signature, without changing the fenced site.
final class StagedSiteDifference {
    let catalog: ResyncCatalog
    let site: FencedSiteSurvey
    let rows: RowDifferences
    private(set) var tables: [StagedTable] = []
    /// The table of the last header.
    private(set) var current: StagedTable?
    private var methods: [TableName: ResyncTableHeader.Method] = [:]
    private let scratch: ResyncScratchFile
    private let domain: UInt32?
    private let session: SQLSession
    /// Nil until all tables have arrived.
    private var history: PrimaryHistory?
    private var matcher: ResyncRowMatcher?
    private var hasHistory: Bool = false

    init(
        from site: FencedSiteSurvey, to catalog: ResyncCatalog, domain: UInt32?, scratch: ResyncScratchFile,
        _ session: SQLSession
    ) throws {
        (self.site, self.catalog, self.scratch) = (site, catalog, scratch)
        rows = try RowDifferences(scratch)
        self.domain = domain
        self.session = session
    }

    func schema(loaded: Set<TableName> = [], keepingAccounts kept: Set<ExactText> = []) -> SchemaDifference {
        SchemaDifference(
            from: site.definitions, to: catalog, methods: methods, loaded: loaded, keptAccounts: kept)
    }

    func add(_ frame: ResyncFrame) throws {
        switch frame {
        case .table(let header):
            try matcher.take()?.finish()
            let table: StagedTable = StagedTable(header: header, scratch: scratch)
            current = table
            if let earlier = methods.updateValue(header.method, forKey: header.name) {
                guard earlier == .patch, header.method == .patch else { throw ResyncFrame.unreadable }
            } else {
                tables.append(table)
            }
            if header.method == .replace { return }
            matcher = try ResyncRowMatcher(table, own: require(site.copies(of: header.name).first), differences: rows)
        case .buckets(let buckets, let total): try require(matcher).begin(buckets, total: total)
        case .rows(let primary): try require(matcher).match(primary)
        case .insert(let statement): try require(current).insert(statement)
        case .history(let events): try finishTables().append(events)
        case .historyIsComplete: hasHistory = true
        case .end:
            let history: PrimaryHistory = try finishTables()
            if hasHistory { try history.finish() } else { rows.tablesWithoutBase.formUnion(rows.tables.keys) }
        case .signature, .checksums, .tableEnd, .resume, .catalog, .order, .rangeCompared, .equalTable, .failed:
            throw ResyncFrame.unreadable
        }
    }

    /// Adds all rows of the tables that will be dropped without a comparison.
    private func finishTables() throws -> PrimaryHistory {
        if let history { return history }
        try matcher.take()?.finish()
        let uncompared: Set<TableName> = schema().droppedTables.subtracting(
            tables.map(\.header).filter { $0.method == .rebuild }.map(\.name))
        for copy in uncompared.flatMap({ site.copies(of: $0) }) {
            do {
                try copy.table.forEachRow(in: ResyncBuckets(), copy.session) { try rows.add(own: $0, of: copy.table) }
            } catch let error as SQLError where error.isUnreadableTable && site.unreadable[copy.table.name] != nil {
                // The rows before the damage are saved, and the result names the table.
            }
        }
        rows.tablesWithoutBase.formUnion(uncompared.intersection(catalog.tables.map(\.name)))
        // The log lacks the writes that Galera does not replicate.
        rows.tablesWithoutBase.formUnion(rows.tables.values.filter { !$0.isInnoDB }.map(\.name))
        rows.tablesWithoutBase.formUnion(tables.map(\.header).filter { !$0.isInnoDB }.map(\.name))
        history = try PrimaryHistory(explaining: rows, at: site, domain: domain, scratch: scratch, session)
        return try require(history)
    }

    private func require<Value>(_ value: Value?) throws -> Value {
        guard let value else { throw ResyncFrame.unreadable }
        return value
    }
}
