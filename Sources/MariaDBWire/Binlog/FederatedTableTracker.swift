import ClusterCore
import NIOCore

/// The tables whose engine stores rows on another server: FEDERATED and Spider. The leader has sent each write there
/// already, so a follower must not apply it. The set follows the DDL statements of the log.
public struct FederatedTableTracker: Sendable {
    public private(set) var names: Set<TableName>

    private static let engines: Set<String> = ["federated", "federatedx", "spider"]

    public init(_ names: Set<TableName> = []) { self.names = names }

    /// Updates the set of remote tables from the log's next transaction.
    /// - Returns: Whether the transaction truncates a remote table.
    public mutating func update(with events: ByteBuffer) -> Bool {
        guard let event = BinlogDDLStatement.event(in: events), let query = QueryEvent(event.bytes), query.error == 0,
            let change = CrashUnsafeChange(events)
        else { return false }
        if case .schemaDropped(let schema) = change { names = names.filter { $0.schema.exact != schema.exact } }
        guard case .tablesDefined(let tables) = change, let table = tables.first else { return false }

        var words = query.words
        switch words.next() {
        case "truncate": return names.contains(table)
        case "drop": names.subtract(tables)
        case "rename":
            // In `RENAME TABLE a TO b, c TO d`, each TO was parsed as a name too.
            for start in stride(from: 0, to: tables.count - 2, by: 3) { moveName(tables[start], to: tables[start + 2]) }
        default: define(table, &words, schema: query.schema)
        }
        return false
    }

    /// Reads the rest of CREATE TABLE or ALTER TABLE.
    private mutating func define(_ table: TableName, _ words: inout SQLWordReader, schema: String) {
        var table = table
        var keepsExisting = false
        while let word = words.next(skippingOthers: true) {
            var isRemote: Bool?
            switch word {
            case "not" where words.skip("exists"): keepsExisting = true
            case "engine":
                // Without `=`, "engine" may be a column name.
                let isOption = words.skip(symbol: "=")
                var ahead = words
                let isKnown = ahead.name().map { Self.engines.contains($0.lowercased()) } ?? false
                if isOption || isKnown { isRemote = isKnown }
            case "like": if let model = words.tableName(in: schema), names.contains(model) { isRemote = true }
            case "rename" where !["column", "index", "key"].contains(where: { words.skip($0) }):
                _ = words.skip("to") || words.skip("as")
                guard let name = words.tableName(in: schema) else { continue }
                moveName(table, to: name)
                table = name
            default: continue
            }
            // CREATE TABLE IF NOT EXISTS is logged even if the table exists, and a wrong name here would lose its rows.
            if isRemote == true, !keepsExisting { names.insert(table) }
            if isRemote == false, !keepsExisting { names.remove(table) }
        }
    }

    private mutating func moveName(_ table: TableName, to name: TableName) {
        if names.remove(table) != nil { names.insert(name) } else { names.remove(name) }
    }
}
