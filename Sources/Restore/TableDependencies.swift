import ClusterCore
import MariaDBWire

/// Decides which tables a restore must load, and replay the log for, so that some wanted ones end up exact.
///
/// Names are compared without regard to case, which at worst includes a table too many.
struct TableDependencies {
    /// The tables whose DDL is replayed.
    private var defined: Set<TableName>
    /// The tables that also get their rows.
    private var filled: Set<TableName>
    /// Whether foreign keys stay in force, because a cascade may change a filled table. All its parents are filled then.
    private(set) var checksForeignKeys: Bool = false

    /// - Parameters:
    ///   - statements: Those that created the backup's tables, and those in the log after it.
    ///   - indivisible: The transactions that are replayed whole or not at all.
    init(wanted: [TableName], statements: [StatementScope.Tables], indivisible: [TransactionScope]) {
        (defined, filled) = (Self.folded(wanted), Self.folded(wanted))
        var before: [Int] = []
        while case let now = [defined.count, filled.count, checksForeignKeys ? 1 : 0], now != before {
            before = now
            for statement in statements { add(dependenciesOf: statement) }
            for transaction in indivisible where needs(transaction) {
                checksForeignKeys = true
                filled.formUnion(Self.folded(transaction.rowTables))
            }
            defined.formUnion(filled)
        }
    }

    private mutating func add(dependenciesOf statement: StatementScope.Tables) {
        let subjects: Set<TableName> = Self.folded(statement.subjects)
        if subjects.isDisjoint(with: defined) { return }
        let exchanged: [TableName] = statement.movesRows ? statement.subjects : []
        defined.formUnion(Self.folded(exchanged + statement.templates + statement.sequences + statement.parents))
        if subjects.isDisjoint(with: filled) { return }
        checksForeignKeys = checksForeignKeys || statement.cascades
        filled.formUnion(Self.folded(exchanged + statement.sequences + (checksForeignKeys ? statement.parents : [])))
    }

    func defines(_ table: TableName) -> Bool { defined.contains(Self.folded(table)) }
    func fills(_ table: TableName) -> Bool { filled.contains(Self.folded(table)) }

    func needs(_ statement: StatementScope) -> Bool {
        switch statement {
        case .tables(let tables): tables.subjects.contains(where: defines)
        case .shared, .unknown: true
        case .other: false
        }
    }

    func needs(_ transaction: TransactionScope) -> Bool {
        transaction.rowTables.contains(where: fills) || transaction.statements.contains { $0 != .shared && needs($0) }
    }

    /// A logged statement may spell any other name in its client's character set.
    var hasOnlyASCIINames: Bool { defined.allSatisfy { $0.description.utf8.allSatisfy { $0 < 128 } } }

    private static func folded(_ name: TableName) -> TableName {
        TableName(schema: name.schema.lowercased(), name: name.name.lowercased())
    }

    private static func folded(_ names: some Sequence<TableName>) -> Set<TableName> { Set(names.map(folded)) }
}
