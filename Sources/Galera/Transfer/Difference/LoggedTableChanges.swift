import ClusterCore
import DataTransfer
import MariaDBWire
import NIOCore
import Orphans
import Reconciler
import ReplicatedLog

/// Finds the tables that a part of the log has certainly not changed. In doubt, a table has changed.
struct LoggedTableChanges {
    private var scanner: BinlogChangeScanner = BinlogChangeScanner(eventBytesMax: 64 << 20)
    /// The tables with row events, which include the writes of triggers.
    private var written: Set<TableName> = []
    /// The words of all DDL statements. Each table that one changes is among them.
    private var words: Set<Substring> = []
    private(set) var mayHaveChangedAll: Bool = false

    private static let transactionVerbs: Set<Substring> = ["begin", "commit", "savepoint"]
    /// Any other statement, and one with a `SELECT`, can run triggers or functions, whose tables it does not name.
    private static let ddlVerbs: Set<Substring> = [
        "create", "alter", "drop", "rename", "truncate", "grant", "revoke", "analyze", "optimize", "flush",
    ]

    /// Takes the next binlog events, in pieces of any size.
    mutating func add(_ events: ByteBuffer) throws {
        var items: [BinlogChangeScanner.Item] = []
        try scanner.scan(events) { item, _ in
            if case .row(let change) = item { written.insert(change.table.name) } else { items.append(item) }
        }
        for item in items {
            switch item {
            case .statement(let text): add(statement: text)
            case .undecodable(let table?): written.insert(table)
            case .undecodable(nil): mayHaveChangedAll = true
            case .row: break
            }
        }
    }

    mutating func add(statement: String) {
        let all: [Substring] = Self.words(in: statement)
        let verb: Substring = statement.first?.isLetter == true ? all[0] : ""
        if Self.transactionVerbs.contains(verb) { return }
        let runsQuery: Bool =
            verb == "create" && all.contains("table") && all.contains { ["select", "values"].contains($0) }
        if !Self.ddlVerbs.contains(verb) || runsQuery { mayHaveChangedAll = true }
        words.formUnion(all)
    }

    /// - Parameter cascades: The site's foreign keys with an action, whose changes have no row events.
    func unchanged(among tables: [TableName], cascades: [CascadingForeignKey]) -> Set<TableName> {
        if mayHaveChangedAll { return [] }
        let named: [TableName] = (tables + cascades.map(\.parent)).filter { table in
            // A statement may be in another character set, and spell such a name differently.
            !words.isEmpty && (!table.name.allSatisfy(\.isASCII) || words.isSuperset(of: Self.words(in: table.name)))
        }
        return Set(tables).subtracting(cascades.reach(from: written.union(named)))
    }

    private static func words(in text: String) -> [Substring] {
        text.lowercased().split { !$0.isASCII || !$0.isLetter && !$0.isNumber && $0 != "_" }
    }
}

extension [CascadingForeignKey] {
    /// The tables, and all to which a change of them can cascade.
    func reach(from tables: Set<TableName>) -> Set<TableName> {
        let children: [TableName: [CascadingForeignKey]] = Dictionary(grouping: self, by: \.parent)
        var reached: Set<TableName> = tables
        var unvisited: [TableName] = [TableName](tables)
        while let parent = unvisited.popLast() {
            for key in children[parent] ?? [] where reached.insert(key.child).inserted { unvisited.append(key.child) }
        }
        return reached
    }
}

extension Log {
    /// Passes the binlog events after `position`, through the entry `last`, to `body`.
    ///
    /// - Returns: False, without a call of `body`, if some of them are purged.
    func forEachEvents(after position: GTIDPosition, through last: LSN, _ body: (ByteBuffer) throws -> Void) throws
        -> Bool
    {
        guard case .success(var next) = try retainedStart(for: position) else { return false }
        while next <= last {
            let batches: [LogBatch] = try read(from: next, bytesMax: 256 << 10)
            guard let end = batches.last?.last else { throw DataTransferError("the primary site's log was truncated") }
            next = end.next
            var events: ByteBuffer = ByteBuffer()
            for batch in batches where batch.kind != .noOp && batch.kind != .membership {
                for entry in try batch.entries() where entry.gtid.map(position.covers) == false {
                    events.writeImmutableBuffer(entry.body)
                }
            }
            try body(events)
        }
        return true
    }
}
