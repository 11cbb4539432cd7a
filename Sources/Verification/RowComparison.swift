import APIModel
import DataTransfer
import Platform

/// Compares the data of the primary with that of the other members: `wolfscale verify`.
@NodeLoop
package protocol RowComparison: AnyObject, Sendable {
    var status: VerificationStatus { get }
    func begin(_ request: VerificationRequest) throws(AdministrationError) -> VerificationStatus
    func cancel() -> VerificationStatus
}

/// Tables whose definitions differ. A member may lack the columns that a checksum over the rows needs, and would stop at it.
package struct DifferingTables {
    /// As ``ServerDefinitions`` calls them.
    package var names: Set<String> = []
    /// Whether these are all.
    package var isWhole = true

    package init(names: Set<String> = [], isWhole: Bool = true) {
        self.names = names
        self.isWhole = isWhole
    }

    package func allows(_ table: ComparedTable) -> Bool { allows(table.name, in: table.schema) }

    package func allows(_ table: String, in schema: String) -> Bool {
        isWhole && !names.contains("table \(schema).\(table)") && !names.contains("database \(schema)")
    }
}

extension ComparedTable.Range {
    /// What is reported of a range that differs.
    /// - Parameter found: The keys of its differing rows; nil if the member did not answer when it was asked for them. Then the range is
    ///   all that is known, as `4711…4800`.
    package func keys(found: [String]?) -> [String] {
        if let found { return found }
        let ends = [after, through].map { ($0 ?? []).joined(separator: ",").filter { $0 != "'" } }
        return [ends.joined(separator: "…")]
    }
}
