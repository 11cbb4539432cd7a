import APIModel
import ClusterCore
import DataTransfer
import MariaDBClient
import NIOCore
import Orphans
import Reconciler

/// One attempt to make a fenced site equal to its ``DrillSnapshot`` again. It can be repeated after any failure. Blocks.
///
/// It is a resynchronisation whose source is the snapshot, so it works without the primary site. The drill's binlog only
/// saves time: simple row changes are reversed directly, and only the other tables that it names are compared.
final class DrillRestore: @unchecked Sendable {
    private let snapshot: DrillSnapshot
    private let writer: SiteCopyWriter
    /// A session at each node for reading rows.
    private let readers: [SQLSession]
    private let session: SQLSession
    private let logins: [SQLConfiguration]
    private let scratch: ResyncScratchFile
    private let distrusted: VolatileTables
    private var counts: DrillStatus.Discarded = DrillStatus.Discarded()

    /// - Parameter distrusted: The tables that earlier attempts have failed to patch. They are loaded whole.
    init(
        _ snapshot: DrillSnapshot, into logins: [SQLConfiguration], distrusted: VolatileTables, scratchDirectory: String
    ) throws {
        (self.snapshot, self.distrusted, self.logins) = (snapshot, distrusted, logins)
        (readers, session) = try SiteResync.connect(logins)
        writer = try SiteCopyWriter(to: logins[0], of: logins, serviceAccounts: nil)
        scratch = try ResyncScratchFile(in: scratchDirectory)
    }

    /// May be called from any thread.
    func close() {
        writer.close()
        for session in readers + [session] { session.interrupt() }
    }

    /// - Parameter binlog: All that the drill has written; nil if that is unknown.
    /// - Returns: What was done, and messages about what could not be restored.
    func run(binlog: TemporaryBinlog?) throws -> (counts: DrillStatus.Discarded, notes: [String]) {
        try rollBackPreparedTransactions()
        let changes: DrillChanges? = try binlog.map {
            try DrillChanges($0, existing: snapshot.tables.map(\.name))
        }
        (counts.rowChanges, counts.statements) = (changes?.rowChanges, changes?.statements)
        let local: Set<TableName> = try dropTablesAlteredOnSingleNodes()
        var suspects: Set<TableName>? = changes?.tables
        if let (transactions, rest) = changes?.reversible(without: local), try undo(transactions) { suspects = rest }
        var own: SiteDefinitions = try SiteDefinitions(session, toleratesDamage: true)
        try own.readEventStatuses(at: readers)
        var methods: [TableName: ResyncTableHeader.Method] = try changedSequences(own)
        let patches: [(staged: StagedTable, own: FencedSiteSurvey.TableCopy)] = try compare(own, suspects, &methods)
        let schema: SchemaDifference = SchemaDifference(
            from: own, to: snapshot.catalog, methods: methods, keptAccounts: [])
        try writer.begin(snapshot.catalog.header)
        try schema.write(with: writer, session) {
            for patch in patches {
                try patch.staged.write(over: patch.own, with: writer, session, distrusting: distrusted)
            }
            for table in snapshot.tables where methods[table.name] == .replace { try load(table) }
        }
        try dropNewServers(of: own)
        try snapshot.catalog.lowerCounters(of: own, except: schema.droppedTables, session)
        try writer.write(.end(notes: []))
        return (counts, writer.progress.leftOut)
    }

    /// A prepared transaction outlives its client, and keeps its locks. None existed when the drill began.
    private func rollBackPreparedTransactions() throws(SQLError) {
        for row in try session.query("XA RECOVER FORMAT='SQL'").rows {
            // The server has quoted the id. Error 1402 reports that a transaction without changes was rolled back.
            try session.attempt("XA ROLLBACK \(SQL(unchecked: row[3] ?? ""))", tolerating: 1402)
        }
    }

    /// DDL with `wsrep_OSU_method = RSU` runs on one node. A DROP reaches all, and the table is then loaded again.
    private func dropTablesAlteredOnSingleNodes() throws -> Set<TableName> {
        guard logins.count > 1 else { return [] }
        let nodes: [[TableName: ExactText]] = try logins.map { login in
            let (readers, session): ([SQLSession], SQLSession) = try SiteResync.connect([login])
            defer { for open in readers + [session] { open.close() } }
            let tables: [SiteDefinitions.CreatedTable] = try SiteDefinitions(session, toleratesDamage: true)
                .createdTables
            return Dictionary(tables.map { ($0.entry.tableName, SiteDefinitions.comparable($0.creation)) }) {
                first, _ in first
            }
        }
        let altered: Set<TableName> = Set(nodes.flatMap(\.keys)).filter { name in
            nodes.contains { $0[name] != nodes[0][name] }
        }
        for table in altered { try session.query("DROP TABLE IF EXISTS \(table.quoted)") }
        return altered
    }

    /// A resynchronisation keeps a site's own servers for FEDERATED tables.
    private func dropNewServers(of own: SiteDefinitions) throws(SQLError) {
        guard let saved = snapshot.catalog.header.grantTables?.objects else { return }
        for name in own.grantTables.objects.subtracting(saved).compactMap({ $0.description.after(prefix: "server ") }) {
            try session.query("DROP SERVER IF EXISTS \(identifier: name)")
        }
    }

    /// Returns whether all changes were reversed. Otherwise none was.
    private func undo(_ transactions: [ByteBuffer]) throws(SQLError) -> Bool {
        let undoing: SQLSession = try SQLSession(session.configuration)
        defer { undoing.close() }
        do throws(SQLError) {
            return try OrphanTransactionUndo.undo(transactions, isDryRun: false, isLatestHistory: true, undoing) == nil
        } catch {
            // Galera may refuse so large a transaction.
            guard error.kind == .server else { throw error }
            return false
        }
    }

    /// `SETVAL` cannot move a sequence back, so one that the drill has used is created again.
    private func changedSequences(_ own: SiteDefinitions) throws(SQLError) -> [TableName: ResyncTableHeader.Method] {
        var methods: [TableName: ResyncTableHeader.Method] = [:]
        for (table, value) in zip(own.tables.filter(\.isSequence), try own.sequenceValues(session))
        where !snapshot.catalog.sequenceValues.contains(value) {
            methods[table.tableName] = .replace
        }
        return methods
    }

    // MARK: Rows

    /// Decides how each table is written, and stages the rows of those that can be patched.
    private func compare(
        _ own: SiteDefinitions, _ suspects: Set<TableName>?, _ methods: inout [TableName: ResyncTableHeader.Method]
    ) throws -> [(staged: StagedTable, own: FencedSiteSurvey.TableCopy)] {
        let intact: Set<TableName> = unalteredTables(own)
        let altered: Set<TableName> = Set(snapshot.tables.map(\.name)).subtracting(intact)
        let scanned: Set<TableName> = try suspects.map { try withCascades($0.union(altered)) } ?? intact
        let differences: RowDifferences = try RowDifferences(scratch)
        var patches: [(staged: StagedTable, own: FencedSiteSurvey.TableCopy)] = []
        for table in snapshot.tables where altered.contains(table.name) || scanned.contains(table.name) {
            methods[table.name] = .replace
            if altered.contains(table.name) || distrusted.contains(table.name) { continue }
            counts.tablesScanned += 1
            do {
                let copy: FencedSiteSurvey.TableCopy = .init(
                    table: try ResyncTable(table.name, readers[0]), session: readers[0])
                if !copy.table.isPatchable {
                    if try isEqual(table, copy.table) { methods[table.name] = nil }
                } else if suspects == nil, try !isSameOnAllNodes(table, copy.table) {
                    continue
                } else if let staged = try stage(table, over: copy, differences) {
                    methods[table.name] = .patch
                    patches.append((staged, copy))
                } else {
                    methods[table.name] = nil
                }
            } catch let error as SQLError where error.isUnreadableTable {
                distrusted.insert(table.name)
            }
        }
        return patches
    }

    private func unalteredTables(_ own: SiteDefinitions) -> Set<TableName> {
        let saved: [TableName: [ResyncCatalog.Table]] = Dictionary(grouping: snapshot.catalog.tables, by: \.name)
        let same: [SiteDefinitions.CreatedTable] = own.tablesWithRows.filter { entry, creation in
            saved[entry.tableName].map { SiteDefinitions.isSameTable($0[0].creation, creation) } == true
        }
        return Set(same.map(\.entry.tableName))
    }

    /// Adds the tables that foreign keys can have changed, since the binlog has no rows for those.
    private func withCascades(_ tables: Set<TableName>) throws(SQLError) -> Set<TableName> {
        tables.isEmpty ? tables : try TableDefinitionCache.readCascadingKeys(session).reach(from: tables)
    }

    /// Each node is compared, because Galera does not replicate the rows of other engines.
    private func isEqual(_ saved: DrillSnapshot.Table, _ table: ResyncTable) throws -> Bool {
        var isEqual: Bool = true
        try snapshot.read(saved) { range, checksums in
            for reader in readers where isEqual {
                isEqual = try table.checksums(of: range, count: checksums.count, reader) == checksums
            }
            return []
        } take: { _ in
        }
        return isEqual
    }

    /// A write with `wsrep_on = OFF` changes one node, so that no patch fits all of them.
    private func isSameOnAllNodes(_ saved: DrillSnapshot.Table, _ table: ResyncTable) throws -> Bool {
        guard readers.count > 1 else { return true }
        var isSame: Bool = true
        try snapshot.read(saved) { range, checksums in
            isSame =
                try isSame && Set(readers.map { try table.checksums(of: range, count: checksums.count, $0) }).count == 1
            return []
        } take: { _ in
        }
        return isSame
    }

    /// Nil if the table is as it was.
    private func stage(
        _ saved: DrillSnapshot.Table, over own: FencedSiteSurvey.TableCopy, _ differences: RowDifferences
    ) throws -> StagedTable? {
        let staged: StagedTable = StagedTable(
            header: ResyncTableHeader(name: saved.name, method: .patch, isInnoDB: true), scratch: scratch)
        let matcher: ResyncRowMatcher = try ResyncRowMatcher(staged, own: own, differences: differences)
        var differs: Bool = false
        try snapshot.read(saved) { range, checksums in
            let present: [Int64] = try own.table.checksums(of: range, count: checksums.count, own.session)
            let buckets: [Int] = checksums.indices.filter { checksums[$0] != present[$0] }
            if buckets.isEmpty { return [] }
            differs = true
            try matcher.begin(
                ResyncBuckets(range: range, count: checksums.count, selected: buckets),
                total: ResyncTable.total(checksums))
            return buckets
        } take: {
            try matcher.match($0)
        }
        try matcher.finish()
        return differs ? staged : nil
    }

    /// Fills a table that has just been created again.
    private func load(_ saved: DrillSnapshot.Table) throws {
        let table: ResyncTable = try ResyncTable(saved.name, readers[0])
        var (builder, positions): (any RowStatementBuilder, [Int]) = table.makeBuilder()
        func flush() throws {
            guard let statement = try builder.take() else { return }
            try writer.write(table.isInnoDB ? .rows(statement) : .localRows(statement))
        }
        try snapshot.read(saved) { _, checksums in
            Array(checksums.indices)
        } take: { rows in
            for row in rows {
                guard positions.allSatisfy(row.values.indices.contains) else { throw ResyncFrame.unreadable }
                builder.add(positions.map { row.values[$0] })
                if builder.isFull { try flush() }
            }
        }
        try flush()
        counts.tablesReloaded += 1
    }
}
