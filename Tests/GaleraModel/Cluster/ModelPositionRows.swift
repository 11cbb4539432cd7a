import ClusterCore
import MariaDBClient

/// What a transaction does to `mysql.wolfscale_position`.
package struct ModelPositionChange: Sendable, Equatable {
    package struct Generation: Sendable, Hashable {
        var site: UInt32
        var domain: UInt32
        var number: UInt64
    }

    package struct Row: Sendable, Hashable {
        var generation: Generation
        var gtid: GTID
    }

    package var inserted: [Row] = []
    /// The generations whose rows the foreign key's cascade deletes.
    package var pruned: [Generation] = []
    var deletesAll: Bool = false

    package var isEmpty: Bool { inserted.isEmpty && pruned.isEmpty && !deletesAll }
}

/// A node's `mysql.wolfscale_position`.
package struct ModelPositionTable: Sendable {
    /// Nil while the table does not exist.
    package private(set) var rows: [ModelPositionChange.Row]?

    package init() {}

    var newest: [UInt32: GTIDState]? {
        rows.map { rows in
            Dictionary(grouping: rows, by: \.generation.site).mapValues {
                GTIDState(GTIDPosition($0.map(\.gtid)).gtids)
            }
        }
    }

    func check(_ change: ModelPositionChange) throws(SQLError) {
        if change.inserted.isEmpty { return }
        guard let rows else { throw .server(1146, "Table 'mysql.wolfscale_position' doesn't exist") }
        if change.inserted.contains(where: rows.contains) {
            throw .server(1062, "Duplicate entry in wolfscale_position")
        }
    }

    mutating func apply(_ change: ModelPositionChange, statement: String?) {
        if statement?.hasPrefix("DROP TABLE IF EXISTS mysql.wolfscale_position") == true { rows = nil }
        if statement?.hasPrefix("CREATE TABLE mysql.wolfscale_position") == true { rows = [] }
        rows?.append(contentsOf: change.inserted)
        if change.deletesAll || !change.pruned.isEmpty {
            rows?.removeAll { change.deletesAll || change.pruned.contains($0.generation) }
        }
    }
}
