/// A change that is not crash-safe in MariaDB, or that shows whether an earlier such change was completed.
///
/// The server writes these changes to its binlog first. If it is killed before they reach its tables, it still keeps
/// their GTIDs. Ordinary InnoDB transactions are safe, because crash recovery commits or removes them.
public enum CrashUnsafeChange: Hashable, Sendable {
    /// A repeatable change of accounts, roles or grants.
    case account
    /// An account change that cannot be repeated safely. `RENAME USER` leaves no evidence of having run; `CREATE ROLE`
    /// and grants of roles depend on the user who runs them.
    case accountUncertain
    /// DDL for a stored procedure, function or package.
    case routine(schema: String)
    /// `CREATE TABLE … SELECT`
    case tableFilled(TableName)
    /// `XA PREPARE`, with the XID in the syntax of `XA COMMIT`.
    case branchPrepared(String)
    /// `XA COMMIT` or `XA ROLLBACK`.
    case branchEnded(String, commits: Bool)

    /// `CREATE SEQUENCE` or `ALTER SEQUENCE`.
    case sequenceDefined(TableName)
    /// The transaction advanced these sequences. It may also have changed rows of ordinary tables.
    case sequencesMoved(Set<TableName>)

    /// Crash-safe DDL for these tables. It proves that earlier changes to them were completed.
    case tablesDefined([TableName])
    case schemaDropped(String)
}

/// Finds the changes that a killed server lacks although their GTIDs are in its binlog, and plans their repair. (I13)
///
/// The caller adds, in log order, every transaction that may not have been durable when the server was killed.
public struct CrashRepairPlanner: Sendable {
    public enum Repair: Hashable, Sendable {
        /// Executes the logged transaction again.
        case apply(GTID)
        /// Executes the logged XA transaction again, up to `XA PREPARE`.
        case prepare(GTID)
        /// Repeats only the transaction's changes to these sequences.
        case moveSequences(GTID, Set<TableName>)
        /// Commits or rolls back an XA branch that is still prepared and holds its locks.
        case end(branch: String, commits: Bool)
    }

    /// The state in which the restarted server was found.
    public struct ObservedServerState: Sendable {
        public var preparedBranches: Set<String>
        /// The tables among ``CrashRepairPlanner/filledTables`` that exist on the server.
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
        /// The ordered repairs that make the server match the log, if it completed the uncertain transactions.
        public var repairs: [Repair] = []
        /// Transactions whose effect can be neither verified nor repeated.
        public var uncertain: [GTID] = []
    }

    private var changes: [(gtid: GTID, change: CrashUnsafeChange)] = []

    public init() {}

    public mutating func add(_ change: CrashUnsafeChange, of gtid: GTID) { changes.append((gtid, change)) }

    /// Whether none of the changes can have been lost, so that the server need not be queried.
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

    /// The XIDs of the XA branches that the added transactions prepare, commit or roll back.
    public var branches: Set<String> { Set(changes.compactMap(\.change.branch)) }

    /// Returns those of the XA `branches` that are still prepared after the last added transaction.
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

    public func plan(_ found: ObservedServerState) -> Plan {
        var first: [String: GTID] = [:]
        for (gtid, change) in changes { if let branch = change.branch, first[branch] == nil { first[branch] = gtid } }
        var (repairs, uncertain) = ([Repair](), [GTID]())
        // An unrepeatable account statement also syncs all earlier account changes, and repeating those could undo it.
        var repeatsAccounts = true
        // The loop runs backwards, so these sets hold the objects that later transactions changed.
        var (tables, schemas, branches) = (Set<TableName>(), Set<ExactText>(), Set<String>())
        var moved = Set<TableName>()
        for (gtid, change) in changes.reversed() {
            switch change {
            case .account: if repeatsAccounts { repairs.append(.apply(gtid)) }
            case .accountUncertain:
                repeatsAccounts = false
                if !found.completed.covers(gtid) { uncertain.append(gtid) }
            case .routine(let schema):
                // A routine that was dropped with its schema must not reappear in a new schema of the same name.
                if !schemas.contains(schema.exact) { repairs.append(.apply(gtid)) }
            case .tableFilled(let table):
                // Later DDL on the table or its schema proves that the table had been created.
                let wasThere = tables.contains(table) || schemas.contains(table.schema.exact)
                if !wasThere, !found.tables.contains(table) { repairs.append(.apply(gtid)) }
                tables.insert(table)
            case .branchPrepared(let branch):
                guard branches.insert(branch).inserted else { continue }
                if !found.preparedBranches.contains(branch) {
                    repairs.append(.prepare(gtid))
                } else if first[branch] != gtid, !found.completed.covers(gtid) {
                    // The prepared branch may be an earlier one with the same XID and different rows.
                    uncertain.append(gtid)
                }
            case .branchEnded(let branch, let commits):
                guard branches.insert(branch).inserted else { continue }
                if found.preparedBranches.contains(branch) { repairs.append(.end(branch: branch, commits: commits)) }
            case .sequenceDefined(let name):
                if !tables.contains(name), !schemas.contains(name.schema.exact) { repairs.append(.apply(gtid)) }
                // An altered sequence continues from its previous value, so the advance before it must be repeated too.
                moved.remove(name)
            case .sequencesMoved(let names):
                let last = names.subtracting(moved).subtracting(tables).filter { !schemas.contains($0.schema.exact) }
                if !last.isEmpty { repairs.append(.moveSequences(gtid, last)) }
                moved.formUnion(names)
            case .tablesDefined(let names): tables.formUnion(names)
            case .schemaDropped(let schema): schemas.insert(schema.exact)
            }
        }
        return Plan(repairs: repairs.reversed(), uncertain: uncertain)
    }
}

extension CrashUnsafeChange {
    fileprivate var branch: String? {
        switch self {
        case .branchPrepared(let branch), .branchEnded(let branch, _): branch
        case .account, .accountUncertain, .routine, .tableFilled, .sequenceDefined, .sequencesMoved, .tablesDefined,
            .schemaDropped:
            nil
        }
    }
}
