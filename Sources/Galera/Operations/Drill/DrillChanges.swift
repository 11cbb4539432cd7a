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
    /// The tables that have changed other than by row events, or did not exist before the drill.
    private var irreversible: Set<TableName> = []
    /// The transactions that consist of row events, each with its tables; nil if they do not fit into memory.
    private var transactions: [(events: ByteBuffer, tables: Set<TableName>)]? = []

    /// A statement that begins with one of these words can change tables that it does not name.
    private static let indirectVerbs: Set<String> = ["insert", "update", "delete", "replace", "load", "select", "do"]

    /// - Parameter existing: The site's tables before the drill.
    init(_ binlog: TemporaryBinlog, existing: [TableName]) throws {
        let reader: OrphanBinlogReader = binlog.reader()
        var (scanner, bytes): (BinlogChangeScanner, Int) = (BinlogChangeScanner(), 0)
        while let events = try reader.next() {
            var (changed, hasOnlyRows): (Set<TableName>, Bool) = ([], true)
            try scanner.scan(events) { item, _ in
                if !add(item, to: &changed, existing: existing) { hasOnlyRows = false }
            }
            tables?.formUnion(changed)
            bytes += events.readableBytes
            if bytes > OrphanTransactionUndo.bytesMax { transactions = nil }
            if hasOnlyRows { transactions?.append((events, changed)) } else { irreversible.formUnion(changed) }
        }
        irreversible.formUnion(tables?.subtracting(existing) ?? [])
    }

    /// The transactions that can be reversed, and the tables that must still be compared afterwards. No table is in both.
    func reversible(without excluded: Set<TableName>) -> (transactions: [ByteBuffer], rest: Set<TableName>)? {
        guard let transactions, tables != nil else { return nil }
        var rest: Set<TableName> = irreversible.union(excluded)
        let groups: Set<Set<TableName>> = Set(transactions.map(\.tables))
        while let group = groups.first(where: { !$0.isDisjoint(with: rest) && !$0.isSubset(of: rest) }) {
            rest.formUnion(group)
        }
        return (transactions.filter { $0.tables.isDisjoint(with: rest) }.map(\.events), rest)
    }

    /// Returns false if reversing row events cannot take the item back.
    private mutating func add(_ item: BinlogChangeScanner.Item, to changed: inout Set<TableName>, existing: [TableName])
        -> Bool
    {
        switch item {
        case .row(let change):
            rowChanges += 1
            changed.insert(change.table.name)
            return true
        case .statement(let text):
            let verb: String = text.prefix(while: \.isLetter).lowercased()
            if ["begin", "commit", "savepoint"].contains(verb) { return true }
            statements += 1
            if verb.isEmpty || Self.indirectVerbs.contains(verb) { tables = nil }
            changed.formUnion(PrimaryHistory.tables(changedBy: text, among: existing))
        case .undecodable(let table):
            if let table { changed.insert(table) } else { tables = nil }
        }
        return false
    }
}
