import ClusterCore
import MariaDBClient
import Platform

/// Which tables to restore from a backup, and under which names.
package struct TableRestoreRequest: Sendable, Equatable {
    package enum Selection: Sendable, Equatable {
        case tables([TableName])
        case schema(String)
    }

    let selection: Selection
    /// The schema to restore into; nil keeps each table's original schema.
    private(set) var newSchema: String?
    private var newTable: String?

    private static let nameLengthMax = 64

    /// - Parameter name: `orders_1405` or `shop.orders_1405` for a single table, else a schema.
    package init(_ selection: Selection, as name: String?) throws(CommandFailure) {
        self.selection = selection
        guard let name else { return }
        let parts = TableName.parts(name) ?? []
        switch (selection, parts.count) {
        case (.tables(let tables), 1) where tables.count == 1: newTable = parts[0]
        case (.tables(let tables), 2) where tables.count == 1: (newSchema, newTable) = (parts[0], parts[1])
        case (_, 1): newSchema = parts[0]
        default:
            throw CommandFailure(
                "--as takes a new name: of a table for a single one, as shop.orders_old, and of a schema for several, as shop_old"
            )
        }
        if let long = parts.first(where: { $0.count > Self.nameLengthMax }) {
            throw CommandFailure("MariaDB takes names of at most \(Self.nameLengthMax) characters, not \(long)")
        }
    }

    func newName(of table: TableName) -> TableName {
        TableName(schema: newSchema ?? table.schema, name: newTable ?? table.name)
    }

    /// Whether the tables get new names beside the live ones. They then have no triggers, and no foreign keys to live
    /// tables, which would prevent deleting rows there.
    var areCopies: Bool { newSchema != nil || newTable != nil }

    /// The temporary name of a table while it is being filled.
    static func unfinishedName(of table: TableName) -> TableName {
        let ending = "_incomplete"
        return TableName(schema: table.schema, name: table.name.prefix(nameLengthMax - ending.count) + ending)
    }
}

/// Table names on the command line: `shop.orders`, with backquotes around a part that contains a dot.
extension TableName: CustomStringConvertible {
    /// - Parameter defaultSchema: The schema of an unqualified table name.
    package init?(_ text: String, in defaultSchema: String? = nil) {
        guard let parts = Self.parts(text) else { return nil }
        switch parts.count {
        case 1: if let defaultSchema { self.init(schema: defaultSchema, name: parts[0]) } else { return nil }
        case 2: self.init(schema: parts[0], name: parts[1])
        default: return nil
        }
    }

    /// Splits a qualified name at its unquoted dots; nil if it is malformed.
    static func parts(_ text: String) -> [String]? {
        var parts = [""]
        var isQuoted = false
        var rest = text[...]
        while let sign = rest.popFirst() {
            switch sign {
            case "`" where isQuoted && rest.first == "`":
                rest.removeFirst()
                parts[parts.count - 1].append(sign)
            case "`": isQuoted.toggle()
            case "." where !isQuoted: parts.append("")
            default: parts[parts.count - 1].append(sign)
            }
        }
        return isQuoted || parts.contains(where: \.isEmpty) ? nil : parts
    }

    var quoted: String { SQLSession.quoted(schema) + "." + SQLSession.quoted(name) }
    public var description: String { "\(schema).\(name)" }
}
