import ClusterCore
import Foundation
import MariaDBClient
import Platform

/// Which tables to restore from a backup, and under which names.
package struct TableRestoreRequest: Sendable, Equatable {
    package enum Selection: Sendable, Equatable {
        case tables([TableName])
        case schema(String)
    }

    package let selection: Selection
    /// The schema to restore into; nil keeps each table's original schema.
    private(set) var newSchema: String?
    private var newTable: String?

    private static let nameLengthMax = 64

    /// - Parameter name: `orders_1405` or `shop.orders_1405` for a single table, else a schema.
    package init(_ selection: Selection, as name: String?) throws(CLIError) {
        self.selection = selection
        guard let name else { return }
        let parts = TableName.parts(name) ?? []
        switch (selection, parts.count) {
        case (.tables(let tables), 1) where tables.count == 1: newTable = parts[0]
        case (.tables(let tables), 2) where tables.count == 1: (newSchema, newTable) = (parts[0], parts[1])
        case (_, 1): newSchema = parts[0]
        default:
            throw CLIError(
                "--as takes a new name: of a table for a single one, as shop.orders_old, and of a schema for several, as shop_old"
            )
        }
        if let long = parts.first(where: { $0.unicodeScalars.count > Self.nameLengthMax }) {
            throw CLIError(
                """
                MariaDB takes names of at most \(Self.nameLengthMax) characters, not \(long); choose a shorter one \
                with --as
                """)
        }
    }

    func newName(of table: TableName) -> TableName {
        TableName(schema: newSchema ?? table.schema, name: newTable ?? table.name)
    }

    /// Whether the tables get new names beside the live ones. They then have no triggers, and no foreign keys to live
    /// tables, which would prevent deleting rows there.
    var areCopies: Bool { newSchema != nil || newTable != nil }
}
