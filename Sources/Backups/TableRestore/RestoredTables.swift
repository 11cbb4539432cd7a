import ClusterCore

/// What to bring back from a backup, and under which names.
package struct RestoredTables: Sendable, Equatable {
    package enum Selection: Sendable, Equatable {
        case tables([TableName])
        case schema(String)
    }

    package struct Failure: Error, Equatable, CustomStringConvertible {
        package var description: String
        init(_ description: String) { self.description = description }
    }

    let selection: Selection
    /// Nil: under their own names, because they were dropped.
    private let newSchema: String?
    private let newTable: String?

    private static let nameLengthMax = 64

    /// - Parameter name: `orders_1405` or `shop.orders_1405` for a single table, else a schema.
    package init(_ selection: Selection, as name: String?) throws(Failure) {
        self.selection = selection
        let parts = name.map { TableName.parts($0) ?? [] }
        guard let parts else {
            (newSchema, newTable) = (nil, nil)
            return
        }
        switch (selection, parts.count) {
        case (.tables(let tables), 1) where tables.count == 1: (newSchema, newTable) = (nil, parts[0])
        case (.tables(let tables), 2) where tables.count == 1: (newSchema, newTable) = (parts[0], parts[1])
        case (_, 1): (newSchema, newTable) = (parts[0], nil)
        default:
            throw Failure(
                "--as takes a new name: of a table for a single one, as shop.orders_old, and of a schema for several, as shop_old"
            )
        }
        if let long = parts.first(where: { $0.count > Self.nameLengthMax }) {
            throw Failure("MariaDB takes names of at most \(Self.nameLengthMax) characters, not \(long)")
        }
    }

    func newName(of table: TableName) -> TableName {
        TableName(schema: newSchema ?? table.schema, name: newTable ?? table.name)
    }

    /// Whether the tables go beside those that are there. Such a copy has no triggers, and no foreign keys to other tables: it would
    /// keep people from deleting rows there.
    var areCopies: Bool { newSchema != nil || newTable != nil }

    /// Under this name a table is filled. It gets its own name when it is whole.
    static func unfinishedName(of table: TableName) -> TableName {
        let ending = "_incomplete"
        return TableName(schema: table.schema, name: table.name.prefix(nameLengthMax - ending.count) + ending)
    }
}
