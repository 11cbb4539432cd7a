/// An entry of `GET /orphans`: one export of transactions that a database had but the committed log lacks.
public struct OrphanExportSummary: Sendable, Hashable, Codable {
    public enum State: String, Sendable, Codable {
        /// The export has been neither applied nor discarded.
        case open
        /// The export was applied, except for transactions that conflict or need manual work.
        case partial
        case applied
        case discarded
        /// The export's transactions were accepted with `bridge retry --accept-orphans`.
        case accepted
        /// A later export contains all of this export's transactions.
        case superseded
        /// An earlier release wrote the export and did not record its state.
        case unknown

        public var isPending: Bool { self == .open || self == .partial }
    }

    /// The name of the export's directory.
    public var name: String
    public var directory: String
    /// When the transactions were exported (RFC 3339, UTC).
    public var exportedAt: String
    public var state: State
    /// The number of exported transactions; nil if the export's files do not record it.
    @ExplicitJSONNull public var transactions: Int?
    /// Why the export cannot be applied.
    @ExplicitJSONNull public var obstacle: String?
    /// Why applying the export could undo newer writes; nil if it cannot.
    public var caution: String?

    enum CodingKeys: String, CodingKey {
        case name, directory, state, transactions, obstacle, caution
        case exportedAt = "exported_at"
    }

    public init(
        name: String, directory: String, exportedAt: String, state: State, transactions: Int?, obstacle: String?
    ) {
        self.name = name
        self.directory = directory
        self.exportedAt = exportedAt
        self.state = state
        self.transactions = transactions
        self.obstacle = obstacle
    }
}

/// A row change formatted for display. Values are written like SQL literals, and long ones are shortened.
public struct DisplayedRowChange: Sendable, Hashable, Codable {
    /// The changed table, as `schema.table`.
    public var table: String
    /// The column names, or `@1`, `@2` and so on if the table's definition is unknown.
    public var columns: [String]
    /// The row's before image; nil for an insert.
    @ExplicitJSONNull public var before: [String]?
    /// The row's after image; nil for a delete.
    @ExplicitJSONNull public var after: [String]?
    /// In a conflict: the row that the database has under the same key.
    @ExplicitJSONNull public var current: [String]?

    public init(table: String, columns: [String], before: [String]?, after: [String]?, current: [String]? = nil) {
        self.table = table
        self.columns = columns
        self.before = before
        self.after = after
        self.current = current
    }
}

public struct DisplayedTransaction: Sendable, Hashable, Codable {
    public var gtid: String
    /// When the transaction was written, in UTC.
    public var time: String
    public var statements: [String]
    public var changes: [DisplayedRowChange] = []
    /// The number of changed rows that are not listed in `changes`.
    public var omitted = 0
    /// Describes any part of the transaction that could not be decoded.
    @ExplicitJSONNull public var problem: String?

    public init(gtid: String, time: String, statements: [String], problem: String?) {
        self.gtid = gtid
        self.time = time
        self.statements = statements
        self.problem = problem
    }
}

/// The response of `GET /orphans/{name}`: one page of an export's transactions.
public struct OrphanTransactionPage: Sendable, Hashable, Codable {
    public var transactions: [DisplayedTransaction]
    /// The parameter `from` for the next page; nil on the last one.
    @ExplicitJSONNull public var next: Int?

    public init(transactions: [DisplayedTransaction], next: Int?) {
        self.transactions = transactions
        self.next = next
    }
}

/// The outcome of applying one orphaned transaction to the primary.
public struct OrphanApplyOutcome: Sendable, Hashable, Codable {
    public enum Result: String, Sendable, Codable {
        case applied
        case alreadyApplied = "already_applied"
        /// The affected rows have changed on the primary since the transaction was written.
        case conflict
        /// The transaction cannot be applied automatically, for example because it is DDL.
        case unsupported
    }

    public var gtid: String
    public var result: Result
    public var reason: String?
    /// The row that conflicts.
    public var change: DisplayedRowChange?

    public init(gtid: String, result: Result, reason: String? = nil, change: DisplayedRowChange? = nil) {
        self.gtid = gtid
        self.result = result
        self.reason = reason
        self.change = change
    }
}

/// The response of `POST /orphans/{name}/apply` and `/discard`. In a dry run it reports what would happen.
public struct OrphanResolutionReport: Sendable, Hashable, Codable {
    public var name: String
    public var dryRun: Bool
    public var applied = 0
    public var alreadyApplied = 0
    public var conflicts = 0
    public var unsupported = 0
    /// The first few transactions that conflict or are unsupported.
    public var unapplied: [OrphanApplyOutcome] = []
    /// Whether the diverged site of a bridge rejoins; nil when no site waits for this export.
    @ExplicitJSONNull public var rejoins: Bool?
    /// Why the site cannot rejoin without `wolfscale bridge resync`.
    @ExplicitJSONNull public var reloadReason: String?

    enum CodingKeys: String, CodingKey {
        case name, applied, conflicts, unsupported, unapplied, rejoins
        case dryRun = "dry_run"
        case alreadyApplied = "already_applied"
        case reloadReason = "reload_reason"
    }

    public init(name: String, dryRun: Bool) {
        self.name = name
        self.dryRun = dryRun
    }
}

/// The response of `GET /bridge/conflict`: where the applier of a bridge's standby site stopped.
public struct BridgeApplyConflict: Sendable, Hashable, Codable {
    /// The Galera node with the replica channel.
    public var node: String
    /// MariaDB's error message, with row values unredacted.
    public var error: String
    /// The first transaction that the site lacks.
    @ExplicitJSONNull public var transaction: DisplayedTransaction?
    /// The transaction's first row change that conflicts with the site's data.
    @ExplicitJSONNull public var conflict: OrphanApplyOutcome?

    public init(node: String, error: String, transaction: DisplayedTransaction?, conflict: OrphanApplyOutcome?) {
        self.node = node
        self.error = error
        self.transaction = transaction
        self.conflict = conflict
    }
}
