/// One export of orphans in `GET /orphans`.
public struct OrphanExportSummary: Sendable, Hashable, Codable {
    public enum State: String, Sendable, Codable {
        /// Nobody has dealt with it yet.
        case open
        /// Applied, except for transactions that conflict or need a person.
        case partial
        case applied
        case discarded
        /// `bridge retry --accept-orphans` has accepted its transactions.
        case accepted
        /// A later export has all its transactions.
        case superseded
        /// An earlier release wrote it, and did not record what became of it.
        case unknown

        public var isPending: Bool { self == .open || self == .partial }
    }

    /// The folder's name.
    public var name: String
    public var directory: String
    /// RFC 3339, UTC.
    public var exportedAt: String
    public var state: State
    /// Nil when the files do not tell.
    @OrNull public var transactions: Int?
    /// Why the export cannot be applied.
    @OrNull public var obstacle: String?

    enum CodingKeys: String, CodingKey {
        case name, directory, state, transactions, obstacle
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

/// A changed row for people to read. Values are written like SQL literals, and long ones are shortened.
public struct DisplayedChange: Sendable, Hashable, Codable {
    /// `schema.table`
    public var table: String
    /// `@1`, `@2` and so on when the table's definition is unknown.
    public var columns: [String]
    /// Nil for an insert.
    @OrNull public var before: [String]?
    /// Nil for a delete.
    @OrNull public var after: [String]?
    /// In a conflict: the row that the database has under the same key.
    @OrNull public var current: [String]?

    public init(table: String, columns: [String], before: [String]?, after: [String]?, current: [String]? = nil) {
        self.table = table
        self.columns = columns
        self.before = before
        self.after = after
        self.current = current
    }
}

/// A transaction for people to read.
public struct DisplayedTransaction: Sendable, Hashable, Codable {
    public var gtid: String
    /// When it was written, in UTC.
    public var time: String
    public var statements: [String]
    public var changes: [DisplayedChange] = []
    /// How many more rows it changes.
    public var omitted = 0
    /// What could not be decoded.
    @OrNull public var problem: String?

    public init(gtid: String, time: String, statements: [String], problem: String?) {
        self.gtid = gtid
        self.time = time
        self.statements = statements
        self.problem = problem
    }
}

/// The answer of `GET /orphans/{name}`.
public struct OrphanPage: Sendable, Hashable, Codable {
    public var transactions: [DisplayedTransaction]
    /// The parameter `from` for the next page; nil on the last one.
    @OrNull public var next: Int?

    public init(transactions: [DisplayedTransaction], next: Int?) {
        self.transactions = transactions
        self.next = next
    }
}

/// The body of `POST /orphans/{name}/apply` and `/discard`.
public struct OrphanRequest: Sendable, Hashable, Codable {
    public var dryRun: Bool?

    enum CodingKeys: String, CodingKey { case dryRun = "dry_run" }

    public init(dryRun: Bool? = nil) { self.dryRun = dryRun }
}

/// What became of one orphan at the primary.
public struct OrphanOutcome: Sendable, Hashable, Codable {
    public enum Result: String, Sendable, Codable {
        case applied
        case alreadyApplied = "already_applied"
        /// The primary's rows have changed since.
        case conflict
        /// It cannot be applied automatically, as DDL cannot.
        case unsupported
    }

    public var gtid: String
    public var result: Result
    public var reason: String?
    /// The row that conflicts.
    public var change: DisplayedChange?

    public init(gtid: String, result: Result, reason: String? = nil, change: DisplayedChange? = nil) {
        self.gtid = gtid
        self.result = result
        self.reason = reason
        self.change = change
    }
}

/// The answer of `POST /orphans/{name}/apply` and `/discard`. In a dry run it tells what would happen.
public struct OrphanReport: Sendable, Hashable, Codable {
    public var name: String
    public var dryRun: Bool
    public var applied = 0
    public var alreadyApplied = 0
    public var conflicts = 0
    public var unsupported = 0
    /// The first of the conflicts and the unsupported transactions.
    public var unapplied: [OrphanOutcome] = []
    /// Whether the diverged site of a bridge rejoins; nil when no site waits for this export.
    @OrNull public var rejoins: Bool?
    /// Why the site cannot rejoin without `wolfscale bridge reload`.
    @OrNull public var reloadReason: String?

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

/// The answer of `GET /bridge/conflict`: where the applier of a bridge's standby site stopped.
public struct BridgeConflict: Sendable, Hashable, Codable {
    /// The Galera node with the replica channel.
    public var node: String
    /// MariaDB's message, with its values.
    public var error: String
    /// The first transaction that the site lacks.
    @OrNull public var transaction: DisplayedTransaction?
    /// The first of its changes that does not fit the site's data.
    @OrNull public var conflict: OrphanOutcome?

    public init(node: String, error: String, transaction: DisplayedTransaction?, conflict: OrphanOutcome?) {
        self.node = node
        self.error = error
        self.transaction = transaction
        self.conflict = conflict
    }
}
