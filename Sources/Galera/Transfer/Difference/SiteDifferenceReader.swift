import ClusterCore
import DataTransfer
import MariaDBClient
import Synchronization

/// The primary site's half of a resynchronisation: compares one snapshot with the other site's signature, in several
/// sessions, while that signature arrives.
final class SiteDifferenceReader: Sendable {
    private struct State {
        /// The tables that are being read.
        var opened: [TableName: ResyncTable] = [:]
        var differing: Set<TableName> = []
        var concluded: Int = 0
    }

    private let inbox: ResyncSignatureInbox
    private let reader: SiteCopyReader
    /// The snapshot's tables, each with its place in the order of reading.
    private let tables: [TableName: (rank: Int, table: SiteDefinitions.CreatedTable)]
    private let order: [TableName]
    private let output: Mutex<@Sendable (ResyncFrame) throws -> Void>
    /// The table of the last header that was sent. A session holds this lock while it sends rows.
    private let lastHeader: Mutex<TableName?> = Mutex(nil)
    private let state: Mutex<State> = Mutex(State())

    private static let frameBytes: Int = 256 << 10

    /// - Parameter reader: Must have one session unless the inbox ``ResyncSignatureInbox/isConcurrent``. An earlier
    ///   release expects each table's rows in one piece.
    init(
        _ inbox: ResyncSignatureInbox, _ reader: SiteCopyReader, send: @escaping @Sendable (ResyncFrame) throws -> Void
    ) {
        self.inbox = inbox
        self.reader = reader
        let ordered: [SiteDefinitions.CreatedTable] = reader.tablesInReadingOrder
        order = ordered.map(\.entry.tableName)
        tables = Dictionary(ordered.enumerated().map { ($1.entry.tableName, ($0, $1)) }) { first, _ in first }
        output = Mutex(send)
    }

    /// Sends the catalog and the rows that differ, and closes the reader.
    ///
    /// - Parameters:
    ///   - origin: Identifies the snapshot to a later attempt.
    ///   - unchanged: The tables that have not changed since the snapshot of an earlier attempt.
    /// - Returns: Whether any table of the signature differs.
    func run(origin: ResyncOrigin, unchanged: Set<TableName> = []) throws -> Bool {
        defer {
            reader.close()
            inbox.close()
        }
        try send(.catalog(ResyncCatalog(reader)))
        if inbox.isConcurrent {
            try send(.order(ResyncReadingOrder(tables: order, unchanged: unchanged, origin: origin)))
        } else {
            inbox.end(order)
            inbox.work.sort { tables[$0.table]?.rank ?? .max }
        }
        let load: NodeLoadCheck = NodeLoadCheck(ownSessions: reader.snapshots.count)
        try inbox.work.run(workers: reader.snapshots.count) { [reader] in
            try !load.isHigh(reader.snapshots[$0])
        } interrupt: { [reader] in
            reader.interrupt()
        } _: { [self] item, worker in
            try compare(item, in: reader.snapshots[worker])
        }
        let (concluded, differing): (Int, Int) = state.withLock { ($0.concluded, $0.differing.count) }
        // The other site takes each table that the answer does not name for equal.
        guard concluded == tables.count else { throw ResyncFrame.unreadable }
        return concluded - differing < inbox.tableCount
    }

    private func compare(_ item: ResyncSignatureInbox.Item, in snapshot: SQLSession) throws {
        let created: SiteDefinitions.CreatedTable? = tables[item.table]?.table
        if let (range, theirs) = try inbox.checksums(in: item) {
            if let created {
                try reader.read(created, in: snapshot, isLastRead: false) {
                    try compare(range, with: theirs, of: created, snapshot)
                }
            }
            if inbox.isConcurrent { try send(.rangeCompared) }
        }
        guard inbox.finish(item), let created else { return }
        try reader.read(created, in: snapshot) { try sendIfRedefined(created, snapshot) }
        let isEqual: Bool = state.withLock { state in
            state.opened[item.table] = nil
            state.concluded += 1
            return !state.differing.contains(item.table)
        }
        if isEqual, inbox.isConcurrent { try send(.equalTable(item.table)) }
    }

    private func compare(
        _ range: ResyncKeyRange, with theirs: [Int64], of created: SiteDefinitions.CreatedTable, _ snapshot: SQLSession
    ) throws {
        let table: ResyncTable = try open(created, snapshot)
        guard methodIfRedefined(table, created) == nil else { return }
        let own: [Int64] = try table.checksums(of: range, count: theirs.count, snapshot)
        let differing: [Int] = own.indices.filter { own[$0] != theirs[$0] }
        if differing.isEmpty { return }
        try send(table, by: table.isPatchable ? .patch : .rebuild) {
            try sendRows(
                in: ResyncBuckets(range: range, count: own.count, selected: differing), total: ResyncTable.total(own),
                of: table, snapshot)
        }
    }

    private func sendIfRedefined(_ created: SiteDefinitions.CreatedTable, _ snapshot: SQLSession) throws {
        let table: ResyncTable = try open(created, snapshot)
        guard let method = methodIfRedefined(table, created) else { return }
        try send(table, by: method) {
            guard method == .replace else { return try sendRows(in: ResyncBuckets(), total: 0, of: table, snapshot) }
            try TableRowDumper.read(created.entry, snapshot, into: table.name) { try send(.insert($0)) }
        }
    }

    /// How a table is sent that the other site lacks, or has in another form; nil if its checksums can be compared.
    private func methodIfRedefined(_ table: ResyncTable, _ created: SiteDefinitions.CreatedTable)
        -> ResyncTableHeader.Method?
    {
        guard let signature = inbox.signature(of: table.name), signature.layout == table.layout else { return .replace }
        return signature.definition == SiteDefinitions.comparable(created.creation) ? nil : .rebuild
    }

    private func open(_ created: SiteDefinitions.CreatedTable, _ snapshot: SQLSession) throws(SQLError) -> ResyncTable {
        if let table = state.withLock({ $0.opened[created.entry.tableName] }) { return table }
        let table: ResyncTable = try ResyncTable(created.entry.tableName, snapshot)
        state.withLock { $0.opened[table.name] = table }
        return table
    }

    // MARK: Sending

    private func send(_ frame: ResyncFrame) throws { try output.withLock { try $0(frame) } }

    /// Lets `rows` send a part of a table, while no other session sends rows.
    private func send(_ table: ResyncTable, by method: ResyncTableHeader.Method, rows: () throws -> Void) throws {
        state.withLock { _ = $0.differing.insert(table.name) }
        try lastHeader.withLock { last in
            if exchange(&last, with: table.name) != table.name {
                try send(.table(ResyncTableHeader(name: table.name, method: method, isInnoDB: table.isInnoDB)))
            }
            try rows()
        }
    }

    private func sendRows(in buckets: ResyncBuckets, total: Int64, of table: ResyncTable, _ snapshot: SQLSession) throws
    {
        try send(.buckets(buckets, total: total))
        var (rows, bytes): ([ResyncRow], Int) = ([], 0)
        try table.forEachRow(in: buckets, snapshot) { row in
            rows.append(row)
            bytes += row.values.reduce(0) { $0 + 8 + ($1?.count ?? 0) }
            guard bytes >= Self.frameBytes else { return }
            try send(.rows(rows))
            (rows, bytes) = ([], 0)
        }
        if !rows.isEmpty { try send(.rows(rows)) }
    }
}
