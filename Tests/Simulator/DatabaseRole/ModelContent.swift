import ClusterCore

/// What a client's transaction does. The agent learns no more of it than ``change(sequences:)`` says.
enum ModelStatement: Hashable {
    /// Rows of ordinary tables: a server that is killed has all of them or removes the transaction.
    case insert
    case changeAccount(Int)
    case renameAccount
    case defineRoutine
    /// `CREATE TABLE … SELECT`
    case fillTable(Int)
    case dropTable(Int)
    case prepareBranch(Int)
    case endBranch(Int, commits: Bool)
    case createSequence, alterSequence, takeNumber
    /// It is made anew at once.
    case dropSchema

    static let schema = "shop"
    static let sequence = TableName(schema: schema, name: "numbers")
    static func table(_ number: Int) -> TableName { TableName(schema: schema, name: "copy\(number)") }
    static func branch(_ number: Int) -> String { "X'\(number)',X'',1" }

    /// - Parameter sequences: those that the server has.
    func change(sequences: Set<TableName>) -> CrashUnsafeChange? {
        switch self {
        case .insert: nil
        case .changeAccount: .account
        case .renameAccount: .accountUncertain
        case .defineRoutine: .routine(schema: Self.schema)
        case .fillTable(let number): .tableFilled(Self.table(number))
        case .dropTable(let number): .tablesDefined([Self.table(number)])
        case .prepareBranch(let number): .branchPrepared(Self.branch(number))
        case .endBranch(let number, let commits): .branchEnded(Self.branch(number), commits: commits)
        case .createSequence, .alterSequence: .sequenceDefined(Self.sequence)
        case .takeNumber: sequences.isEmpty ? nil : .sequencesMoved(sequences)
        case .dropSchema: .schemaDropped(Self.schema)
        }
    }

    /// Whether MariaDB may keep its GTID without its change when it is killed. The others are complete, or are removed.
    var mayBeLost: Bool {
        switch self {
        case .insert, .dropTable, .dropSchema: false
        case .changeAccount, .renameAccount, .defineRoutine, .fillTable, .prepareBranch, .endBranch, .createSequence,
            .alterSequence, .takeNumber:
            true
        }
    }

    /// Whether it is on disk, with everything before it, when its client hears that it is done.
    var flushes: Bool {
        switch self {
        case .insert, .changeAccount, .renameAccount, .defineRoutine, .takeNumber: false
        case .fillTable, .dropTable, .prepareBranch, .endBranch, .createSequence, .alterSequence, .dropSchema: true
        }
    }

    /// Whether the server makes it wait for the other one's locks.
    func waits(for other: ModelStatement) -> Bool {
        if self == .dropSchema { return other.isInSchema }
        if other == .dropSchema { return isInSchema }
        guard let object = content, object == other.content else { return false }
        if case .account = object { return false }
        return self != .takeNumber || other != .takeNumber
    }

    private var isInSchema: Bool {
        switch self {
        case .insert, .changeAccount, .renameAccount, .prepareBranch, .endBranch: false
        case .defineRoutine, .fillTable, .dropTable, .createSequence, .alterSequence, .takeNumber, .dropSchema: true
        }
    }

    private var content: ModelContent.Object? {
        switch self {
        case .insert, .dropSchema: nil
        case .changeAccount(let number): .account(number)
        case .renameAccount: .account(0)
        case .defineRoutine: .routine
        case .fillTable(let number), .dropTable(let number): .table(number)
        case .prepareBranch(let number), .endBranch(let number, _): .branch(number)
        case .createSequence, .alterSequence, .takeNumber: .sequence
        }
    }
}

/// What a server holds beside ordinary rows: for each object the transaction that made it what it is.
struct ModelContent: Equatable {
    enum Object: Hashable {
        case account(Int), routine, table(Int), branch(Int), sequence
        /// Of the last branch with this number that was committed.
        case rows(Int)
        /// The sequence's next number.
        case number
    }

    private var makers: [Object: Int] = [:]

    /// Something that a client may do here.
    func statement(_ chance: inout SplitMix64) -> ModelStatement {
        let number = Int(chance.below(2))
        switch chance.below(32) {
        case 0: return .renameAccount
        case 1: return .dropSchema
        case 2..<8: return .changeAccount(number)
        case 8..<12: return .defineRoutine
        case 12..<18: return makers[.table(number)] == nil ? .fillTable(number) : .dropTable(number)
        case 18..<26:
            let isPrepared = makers[.branch(number)] != nil
            return isPrepared ? .endBranch(number, commits: chance.below(2) == 0) : .prepareBranch(number)
        case 26: return makers[.sequence] == nil ? .createSequence : .alterSequence
        default: return makers[.sequence] == nil ? .createSequence : .takeNumber
        }
    }

    mutating func run(_ statement: ModelStatement, of id: Int) {
        switch statement {
        case .insert: break
        case .changeAccount(let number): makers[.account(number)] = id
        case .renameAccount: makers[.account(0)] = id
        case .defineRoutine: makers[.routine] = id
        case .fillTable(let number): makers[.table(number)] = id
        case .dropTable(let number): makers[.table(number)] = nil
        case .prepareBranch(let number): makers[.branch(number)] = id
        case .endBranch(let number, let commits):
            if let rows = makers.removeValue(forKey: .branch(number)), commits { makers[.rows(number)] = rows }
        case .createSequence: (makers[.sequence], makers[.number]) = (id, id)
        // It goes on from where it was.
        case .alterSequence: makers[.sequence] = id
        case .takeNumber: makers[.number] = id
        case .dropSchema:
            for object in [Object.routine, .table(0), .table(1), .sequence, .number] { makers[object] = nil }
        }
    }

    var sequences: Set<TableName> { makers[.sequence] == nil ? [] : [ModelStatement.sequence] }

    func look(for changes: CrashRepairPlanner) -> CrashRepairPlanner.ObservedServerState {
        let numbers = 0..<2
        let tables = numbers.filter { makers[.table($0)] != nil }.map(ModelStatement.table)
        return CrashRepairPlanner.ObservedServerState(
            preparedBranches: Set(numbers.filter { makers[.branch($0)] != nil }.map(ModelStatement.branch)),
            tables: Set(tables).intersection(changes.filledTables))
    }
}
