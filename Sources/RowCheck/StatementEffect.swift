import ClusterCore
import MariaDBWire

/// Which tables a logged statement may change without row images. It errs towards more tables.
enum StatementEffect: Equatable {
    case none
    /// The tables with these lowercased names. An empty schema stands for any.
    case tables(Set<TableName>)
    /// All tables of the schemas that this lowercased text mentions.
    case schemas(in: String)
    /// The tables that the statement's own transaction has changed. Its rows are rolled back, or commit later.
    case ownTransaction
    case all

    /// - Parameter ddl: The same statement with its default schema, if that is known.
    init(_ text: String, _ ddl: BinlogDDLStatement? = nil) {
        if text.hasPrefix("ROLLBACK") || text.hasPrefix("XA ") {
            self = .ownTransaction
            return
        }
        switch StatementScope(text, in: ddl?.schema ?? "", sqlMode: ddl?.sqlMode ?? 0) {
        case .tables(let tables):
            self = .tables(
                Set(tables.subjects.map { TableName(schema: Self.fold($0.schema), name: Self.fold($0.name)) }))
        case .shared:
            let folded: String = Self.fold(text).replacing("``", with: "`")
            self = folded.contains("drop") || folded.contains("replace") ? .schemas(in: folded) : .none
        case .other: self = .none
        case .unknown: self = .all
        }
    }

    /// - Parameter changed: The tables that the statement's transaction has changed so far.
    func reaches(_ table: TableName, changed: Set<TableName>) -> Bool {
        switch self {
        case .none: false
        case .tables(let names):
            [Self.fold(table.schema), ""].contains {
                names.contains(TableName(schema: $0, name: Self.fold(table.name)))
            }
        case .schemas(let text): Self.fold(table.schema).isEmpty || text.contains(Self.fold(table.schema))
        case .ownTransaction: changed.contains(table)
        case .all: true
        }
    }

    /// Keeps only ASCII, because the statement is in its client's character set, and the server may ignore case.
    private static func fold(_ text: String) -> String {
        String(decoding: text.utf8.filter { $0 < 0x80 }, as: UTF8.self).lowercased()
    }
}
