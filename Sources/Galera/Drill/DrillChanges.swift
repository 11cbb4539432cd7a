import ClusterCore
import MariaDBWire
import NIOCore
import Orphans

/// What the test clients of a drill have written, according to a node's binlog. Blocks.
struct DrillChanges {
    private(set) var rowChanges: Int = 0
    private(set) var statements: Int = 0
    /// The tables that the binlog names; nil if any table may have changed.
    private(set) var tables: Set<TableName>? = []
    /// All transactions, if they consist of row events and fit into memory.
    private(set) var transactions: [ByteBuffer]? = []

    /// A statement that begins with one of these words can change tables that it does not name.
    private static let indirectVerbs: Set<String> = ["insert", "update", "delete", "replace", "load", "select", "do"]

    /// - Parameters:
    ///   - directory: Has the binlog files.
    ///   - existing: The site's tables before the drill.
    init(binlogsIn directory: String, existing: [TableName]) throws {
        let reader: OrphanBinlogReader = OrphanBinlogReader(
            try OrphanExportFolder(directory: directory).binlogs(), shared: GTIDState())
        var (scanner, bytes): (BinlogChangeScanner, Int) = (BinlogChangeScanner(), 0)
        while let events = try reader.next() {
            bytes += events.readableBytes
            if bytes > OrphanTransactionUndo.bytesMax { transactions = nil }
            transactions?.append(events)
            try scanner.scan(events) { item, _ in add(item, existing: existing) }
        }
    }

    private mutating func add(_ item: BinlogChangeScanner.Item, existing: [TableName]) {
        switch item {
        case .row(let change):
            rowChanges += 1
            tables?.insert(change.table.name)
        case .statement(let text):
            let verb: String = text.prefix(while: \.isLetter).lowercased()
            if ["begin", "commit", "savepoint"].contains(verb) { return }
            (statements, transactions) = (statements + 1, nil)
            if verb.isEmpty || Self.indirectVerbs.contains(verb) { tables = nil }
            tables?.formUnion(PrimaryHistory.tables(changedBy: text, among: existing))
        case .undecodable(let table):
            transactions = nil
            if let table { tables?.insert(table) } else { tables = nil }
        }
    }
}
