import ClusterCore

/// A standby site's request to compare one of its tables with the primary site's. It stays in the site's status report
/// until a ``ComparisonVerdict`` answers it.
package struct TableComparisonRequest: Codable, Sendable, Equatable {
    /// The table as `schema.table`.
    @ExactText package var table: String
    /// Whether the table is compared at full speed, because it probably differs.
    package var isUrgent: Bool
    /// Whether the table is repaired, if the primary site's rows confirm the log.
    package var repairs: Bool
    /// The entries whose changes the primary site's rows must confirm; nil if no change points to the difference.
    package var entries: ClosedRange<LSN>?

    package init(table: String, isUrgent: Bool, repairs: Bool, entries: ClosedRange<LSN>?) {
        self.table = table
        self.isUrgent = isUrgent
        self.repairs = repairs
        self.entries = entries
    }
}

/// What a comparison has found out about one site.
package struct ComparisonVerdict: Codable, Sendable, Equatable {
    package struct Difference: Codable, Sendable, Equatable {
        @ExactText package var table: String
        /// The node that differs; nil for the one in use.
        package var endpoint: String?
        /// Whether the table's definition differs, so that its rows were not compared.
        package var isDefinition: Bool

        package init(table: String, endpoint: String?, isDefinition: Bool = false) {
            self.table = table
            self.endpoint = endpoint
            self.isDefinition = isDefinition
        }
    }

    /// The table that was compared; nil for all tables.
    package var table: String?
    /// The last entry of the log when the comparison began. It says nothing about what was found later.
    package var beganAt: LSN
    /// The nodes whose rows were compared besides the one in use.
    package var otherNodes: [String] = []
    /// The tables that could not be compared; nil if there are too many to list.
    package var skippedTables: [String]? = []
    package var differences: [Difference] = []
    /// The differences that were repaired, and are not among ``differences``.
    package var repaired: [Difference] = []
    /// Why the table could not be compared or repaired.
    package var failure: String?

    /// The limit for each list, so that a verdict fits into one frame.
    private static let listedMax: Int = 200

    package init(table: String?, beganAt: LSN) {
        self.table = table
        self.beganAt = beganAt
    }

    /// Whether the comparison has covered this table.
    package func covers(_ name: String) -> Bool {
        (table == nil || table?.exact == name.exact) && skippedTables?.contains { $0.exact == name.exact } == false
    }

    package mutating func skip(_ name: String) {
        skippedTables?.append(name)
        if skippedTables?.count ?? 0 > Self.listedMax { skippedTables = nil }
    }

    package mutating func add(_ difference: Difference, isRepaired: Bool = false) {
        if isRepaired {
            if repaired.count < Self.listedMax { repaired.append(difference) }
        } else if differences.count >= Self.listedMax {
            skippedTables = nil
        } else if !differences.contains(difference) {
            differences.append(difference)
        }
    }
}
