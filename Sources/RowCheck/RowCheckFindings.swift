import ClusterCore
import MariaDBWire

/// What a server's rows show about a part of the log.
package struct RowCheckFindings: Sendable, Equatable {
    /// The changes to one table that the server does not reflect.
    package struct Mismatch: Sendable, Equatable {
        /// The entries that have those changes.
        package var entries: ClosedRange<LSN>
        /// How many rows differ.
        package var rows: Int = 0
        package var keys: RowKeys = RowKeys()
        /// What is wrong with the table as a whole; nil if only rows differ.
        package var defect: String?

        package init(entries: ClosedRange<LSN>, defect: String? = nil) {
            self.entries = entries
            self.defect = defect
        }

        mutating func add(_ row: [BinlogColumnValue], keyColumns: [Int], changedBy entries: ClosedRange<LSN>) {
            self.entries = entries.spanning(self.entries)
            rows += 1
            keys.insert(row, keyColumns: keyColumns)
        }
    }

    package var mismatches: [TableName: Mismatch] = [:]
    /// The tables without a key that have more copies of a row than the log has added. They may have had them before.
    package var surpluses: [TableName: Mismatch] = [:]
    /// The changed tables about which the row images prove nothing, or not everything.
    package var unproven: Set<TableName> = []
    /// How many row changes were read from the log, and how many of those could not be checked.
    package var changes: Int = 0
    package var uncheckedChanges: Int = 0

    package init() {}
}

extension ClosedRange<LSN> {
    /// The smallest range that has both.
    package func spanning(_ other: ClosedRange<LSN>?) -> ClosedRange<LSN> {
        guard let other else { return self }
        return Swift.min(lowerBound, other.lowerBound)...Swift.max(upperBound, other.upperBound)
    }
}
