/// What a transaction changed, as far as a killed server may have it in its binary log only.
///
/// The server writes these changes to its binary log first. If it is killed before they are in its tables, it keeps their GTIDs all the
/// same. Ordinary transactions of InnoDB are safe: the server finishes or removes them when it starts again.
public enum LoggedChange: Hashable, Sendable {
    /// Accounts, roles and grants.
    case account
    /// `RENAME USER`: nobody can tell whether it was done. `CREATE ROLE` and grants of roles: they depend on who runs them.
    case accountUncertain
    /// A procedure, a function or a package.
    case routine(schema: String)
    /// `CREATE TABLE … SELECT`
    case tableFilled(TableName)
    /// `XA PREPARE` of this branch, written as in `XA COMMIT`.
    case branchPrepared(String)
    /// `XA COMMIT` or `XA ROLLBACK`.
    case branchEnded(String, commits: Bool)

    /// `CREATE SEQUENCE` or `ALTER SEQUENCE`.
    case sequenceDefined(TableName)
    /// These sequences have gone on, perhaps together with rows of ordinary tables.
    case sequencesMoved(Set<TableName>)

    /// Never lost. But it shows that what came before for these tables was there.
    case tablesDefined([TableName])
    case schemaDropped(String)
}

public struct TableName: Hashable, Codable, Sendable {
    public var schema: String
    public var name: String

    public init(schema: String, name: String) {
        self.schema = schema
        self.name = name
    }
}

/// Finds out which changes a killed server lacks although their GTIDs are in its binary log, and how it gets them. (I13)
///
/// It is told of every transaction that the server may not have had on disk for long enough, in the order of the log.
public struct LostChanges: Sendable {
    public enum Repair: Hashable, Sendable {
        /// Carry out the transaction of the log once more.
        case apply(GTID)
        /// The same for an XA transaction, up to `XA PREPARE`.
        case prepare(GTID)
        /// Carry out only what it did to sequences.
        case moveSequences(GTID, Set<TableName>)
        /// The branch is still prepared, and holds its locks.
        case end(branch: String, commits: Bool)
    }

    /// What a look at the server shows.
    public struct Found: Sendable {
        public var preparedBranches: Set<String>
        /// Of ``LostChanges/filledTables``, those that exist.
        public var tables: Set<TableName>

        /// The server has completed these transactions. A replica records a position only after the statement has ended, and
        /// the tables of accounts are synced by then.
        public var completed: GTIDPosition

        public init(preparedBranches: Set<String>, tables: Set<TableName>, completed: GTIDPosition = GTIDPosition()) {
            self.preparedBranches = preparedBranches
            self.tables = tables
            self.completed = completed
        }
    }

    public struct Plan: Equatable, Sendable {
        /// What makes the server equal to the log, in this order, provided that it has completed the uncertain transactions.
        public var repairs: [Repair] = []
        /// Transactions that can neither be looked for nor repeated.
        public var uncertain: [GTID] = []
    }

    private var changes: [(gtid: GTID, change: LoggedChange)] = []

    public init() {}

    public mutating func add(_ change: LoggedChange, of gtid: GTID) { changes.append((gtid, change)) }

    /// Whether the server must be looked at.
    public var isEmpty: Bool {
        changes.allSatisfy {
            switch $0.change {
            case .tablesDefined, .schemaDropped: true
            case .account, .accountUncertain, .routine, .tableFilled, .branchPrepared, .branchEnded, .sequenceDefined,
                .sequencesMoved:
                false
            }
        }
    }

    /// Those that the log has prepared or ended here.
    public var branches: Set<String> { Set(changes.compactMap(\.change.branch)) }

    /// Of these branches, those that are prepared in the end.
    public func prepared(of branches: Set<String>) -> Set<String> {
        var prepared: Set<String> = []
        for (_, change) in changes {
            switch change {
            case .branchPrepared(let branch): if branches.contains(branch) { prepared.insert(branch) }
            case .branchEnded(let branch, _): prepared.remove(branch)
            case .account, .accountUncertain, .routine, .tableFilled, .sequenceDefined, .sequencesMoved, .tablesDefined,
                .schemaDropped:
                break
            }
        }
        return prepared
    }

    public var filledTables: [TableName] {
        changes.compactMap { if case .tableFilled(let table) = $0.change { table } else { nil } }
    }

    public func plan(_ found: Found) -> Plan {
        var first: [String: GTID] = [:]
        for (gtid, change) in changes { if let branch = change.branch, first[branch] == nil { first[branch] = gtid } }
        var (repairs, uncertain) = ([Repair](), [GTID]())
        // Earlier changes of accounts are on disk with such a statement, and repeating them could undo it.
        var repeatsAccounts = true
        // What comes later in the log, since this goes backwards.
        var (tables, schemas, branches) = (Set<TableName>(), Set<String>(), Set<String>())
        var moved = Set<TableName>()
        for (gtid, change) in changes.reversed() {
            switch change {
            case .account: if repeatsAccounts { repairs.append(.apply(gtid)) }
            case .accountUncertain:
                repeatsAccounts = false
                if !found.completed.covers(gtid) { uncertain.append(gtid) }
            case .routine(let schema):
                // It went with its schema, and must not come back in a new one of the same name.
                if !schemas.contains(schema) { repairs.append(.apply(gtid)) }
            case .tableFilled(let table):
                // Nobody could define, drop or rename it before it was there.
                let wasThere = tables.contains(table) || schemas.contains(table.schema)
                if !wasThere, !found.tables.contains(table) { repairs.append(.apply(gtid)) }
                tables.insert(table)
            case .branchPrepared(let branch):
                guard branches.insert(branch).inserted else { continue }
                if !found.preparedBranches.contains(branch) {
                    repairs.append(.prepare(gtid))
                } else if first[branch] != gtid, !found.completed.covers(gtid) {
                    // It may be the branch before, which had the same name and other rows.
                    uncertain.append(gtid)
                }
            case .branchEnded(let branch, let commits):
                guard branches.insert(branch).inserted else { continue }
                if found.preparedBranches.contains(branch) { repairs.append(.end(branch: branch, commits: commits)) }
            case .sequenceDefined(let name):
                if !tables.contains(name), !schemas.contains(name.schema) { repairs.append(.apply(gtid)) }
                // It goes on from where the sequence was.
                moved.remove(name)
            case .sequencesMoved(let names):
                let last = names.subtracting(moved).subtracting(tables).filter { !schemas.contains($0.schema) }
                if !last.isEmpty { repairs.append(.moveSequences(gtid, last)) }
                moved.formUnion(names)
            case .tablesDefined(let names): tables.formUnion(names)
            case .schemaDropped(let schema): schemas.insert(schema)
            }
        }
        return Plan(repairs: repairs.reversed(), uncertain: uncertain)
    }
}

extension LoggedChange {
    fileprivate var branch: String? {
        switch self {
        case .branchPrepared(let branch), .branchEnded(let branch, _): branch
        case .account, .accountUncertain, .routine, .tableFilled, .sequenceDefined, .sequencesMoved, .tablesDefined,
            .schemaDropped:
            nil
        }
    }
}
