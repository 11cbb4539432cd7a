import ClusterCore
import Replication
import RowCheck

/// The tables of a site that differ, or are yet to be proven equal. It is stored, so that no restart clears a difference.
struct DifferenceLedger: Codable, Sendable, Equatable {
    /// Why a table is in doubt, from the weakest evidence to the strongest.
    enum Cause: Int, Codable, Sendable {
        /// A verification has found a difference. Nothing says which site is right.
        case verification
        /// The table has surplus rows, or its nodes define it differently.
        case hint
        /// The row images of the table's changes prove nothing.
        case unproven
        /// The rows differ from the log.
        case log
    }

    struct Doubt: Codable, Sendable, Equatable {
        @ExactText var table: String
        var cause: Cause
        /// The `host:port` of the nodes on which the table is known to differ.
        var differing: Set<String> = []
        /// The nodes on which it is yet to be compared.
        var uncompared: Set<String> = []
        /// The entries whose changes have caused the doubt.
        var entries: ClosedRange<LSN>?
        /// The rows that contradict the log on some node.
        var wrongRows: RowKeys = RowKeys()
        /// The last entry of the log when the doubt arose. Only a comparison that began later can settle it.
        var foundAt: LSN
        /// Whether the table's definition is wrong, which no repair of rows can fix.
        var isDefinition: Bool = false
        /// Why the last comparison could not settle the doubt, or could not repair the table.
        var failure: String?

        var isKnown: Bool { !differing.isEmpty }
        /// Whether the rows differ from the log, but the primary site's may too.
        var isSuspect: Bool { cause == .log && !isKnown }
    }

    private(set) var doubts: [Doubt] = []
    /// The site has applied every later entry itself, so a row that differs from one of them is wrong. Earlier rows may have
    /// come from a primary site that had changed them without logging it. Nil while the site does not follow.
    var conclusiveAfter: LSN?
    /// The last entry whose rows accepted orphans may have changed, in their tables.
    private var ignoredThrough: LSN = .zero
    /// The tables that accepted orphans have changed; nil if that may be any.
    private var tablesWithOrphans: Set<ExactText>? = []
    /// The names of the exports of accepted orphans that the ledger knows of.
    private(set) var acceptedExports: Set<String> = []
    /// When all tables were last compared; RFC 3339, UTC.
    var comparedAt: String?

    private static let doubtsMax: Int = 1_000

    subscript(table: String) -> Doubt? { doubts.first { $0.table.exact == table.exact } }
    var known: [Doubt] { doubts.filter(\.isKnown) }

    /// The tables whose rows differ on all these nodes, and that wait for an administrator to say which site is right.
    func undecided(on nodes: [String]) -> [String] {
        known.filter {
            $0.differing.isSuperset(of: nodes) && !$0.isDefinition
                && ($0.cause == .verification || $0.failure != nil || hasAcceptedOrphans(in: $0.table))
        }.map(\.table)
    }

    /// A comparison cannot tell accepted orphans from a difference, and a repair would remove them.
    func hasAcceptedOrphans(in table: String) -> Bool { tablesWithOrphans?.contains(table.exact) ?? true }

    // MARK: Evidence

    /// Records that a node's rows differ from the changes in `entries`.
    ///
    /// - Parameter rows: Those that differ; nil if the table's definition is wrong.
    mutating func noteMismatch(in table: String, at node: String, entries: ClosedRange<LSN>, rows: RowKeys?, now: LSN) {
        let isConclusive: Bool = rows == nil || conclusiveAfter.map { entries.upperBound > $0 } == true
        if !isConclusive || entries.upperBound <= ignoredThrough, hasAcceptedOrphans(in: table) { return }
        update(table, cause: .log, entries: entries, now: now) { doubt in
            if isConclusive { doubt.differing.insert(node) } else { doubt.uncompared.insert(node) }
            guard let rows else { return doubt.isDefinition = true }
            doubt.wrongRows.formUnion(rows)
        }
    }

    /// Records that a table without a key has more copies of some rows than `entries` have added.
    mutating func noteSurplus(in table: String, at node: String, entries: ClosedRange<LSN>, rows: RowKeys, now: LSN) {
        if hasAcceptedOrphans(in: table) { return }
        update(table, cause: .hint, entries: entries, now: now) { doubt in
            doubt.uncompared.insert(node)
            doubt.wrongRows.formUnion(rows)
        }
    }

    /// Records that only a comparison with the primary site can prove a table on these nodes.
    mutating func noteDoubt(_ cause: Cause, in table: String, at nodes: [String], entries: ClosedRange<LSN>?, now: LSN)
    {
        if hasAcceptedOrphans(in: table) { return }
        update(table, cause: cause, entries: entries, now: now) { $0.uncompared.formUnion(nodes) }
    }

    /// Extends what is known about a table to the one into which DDL moves its rows. A comparison then clears the old name.
    mutating func noteMove(from source: String, to target: String, now: LSN) {
        if tablesWithOrphans?.contains(source.exact) == true { tablesWithOrphans?.insert(target.exact) }
        guard let moved = self[source] else { return }
        update(target, cause: moved.cause, entries: nil, now: now) { doubt in
            doubt.differing.formUnion(moved.differing)
            doubt.uncompared.formUnion(moved.uncompared)
            doubt.wrongRows.formUnion(moved.wrongRows)
            doubt.isDefinition = doubt.isDefinition || moved.isDefinition
            doubt.foundAt = now
        }
    }

    /// - Parameter inUse: The node that the site's agent uses.
    mutating func apply(_ verdict: ComparisonVerdict, inUse: String) {
        let compared: Set<String> = Set(verdict.otherNodes + [inUse])
        let differing: Set<ExactText> = Set(verdict.differences.map(\.table.exact))
        for index in doubts.indices where verdict.table == nil || verdict.table?.exact == doubts[index].table.exact {
            // A comparison without a repair does not say why the last repair has failed.
            if verdict.failure != nil || !doubts[index].isKnown { doubts[index].failure = verdict.failure }
            guard verdict.covers(doubts[index].table), doubts[index].foundAt <= verdict.beganAt else { continue }
            doubts[index].differing.subtract(compared)
            doubts[index].uncompared.subtract(compared)
            if doubts[index].differing.isEmpty { doubts[index].isDefinition = false }
        }
        for difference in verdict.differences
        where !hasAcceptedOrphans(in: difference.table) || self[difference.table] != nil {
            update(difference.table, cause: .verification, entries: nil, now: verdict.beganAt) { doubt in
                doubt.differing.insert(difference.endpoint ?? inUse)
                if difference.isDefinition { doubt.isDefinition = true }
            }
        }
        if verdict.table == nil, verdict.skippedTables == [], tablesWithOrphans == nil { tablesWithOrphans = differing }
        tablesWithOrphans = tablesWithOrphans?.filter { differing.contains($0) || !verdict.covers($0.description) }
        removeSettled()
    }

    private mutating func update(
        _ table: String, cause: Cause, entries: ClosedRange<LSN>?, now: LSN, _ change: (inout Doubt) -> Void
    ) {
        let index: Int? = doubts.firstIndex { $0.table.exact == table.exact }
        let earlier: Doubt = index.map { doubts[$0] } ?? Doubt(table: table, cause: cause, foundAt: now)
        var doubt: Doubt = earlier
        change(&doubt)
        if cause.rawValue > doubt.cause.rawValue { doubt.cause = cause }
        if cause == .log, earlier.cause != .log { doubt.entries = nil }
        if let entries, cause == doubt.cause {
            let known: ClosedRange<LSN> = doubt.entries ?? entries
            doubt.entries = min(known.lowerBound, entries.lowerBound)...max(known.upperBound, entries.upperBound)
        }
        if doubt != earlier { doubt.foundAt = max(doubt.foundAt, now) }
        if let index {
            doubts[index] = doubt
        } else if doubts.count < Self.doubtsMax || doubt.isKnown && known.count < Self.doubtsMax {
            doubts.append(doubt)
        }
    }

    private mutating func removeSettled() { doubts.removeAll { $0.differing.isEmpty && $0.uncompared.isEmpty } }

    // MARK: Changes of the site

    /// Forgets the nodes that have left the site, and the entries that a forced failover has removed from the log.
    mutating func restrict(to nodes: Set<String>, lastEntry: LSN) {
        for index in doubts.indices {
            doubts[index].differing.formIntersection(nodes)
            doubts[index].uncompared.formIntersection(nodes)
            doubts[index].foundAt = min(doubts[index].foundAt, lastEntry)
        }
        ignoredThrough = min(ignoredThrough, lastEntry)
        removeSettled()
    }

    /// The primary site's rows are the reference, so only what is known to be wrong with them still counts.
    mutating func becomePrimary() {
        for index in doubts.indices {
            doubts[index].uncompared = []
            doubts[index].cause = .verification
            doubts[index].entries = nil
            doubts[index].wrongRows = RowKeys()
            doubts[index].failure = nil
        }
        removeSettled()
    }

    /// - Parameter tables: The tables that the orphans have changed; nil if that may be any.
    mutating func acceptOrphans(export: String, tables: Set<ExactText>?, through lsn: LSN) {
        acceptedExports.insert(export)
        tablesWithOrphans = tables.flatMap { tablesWithOrphans?.union($0) }
        ignoredThrough = lsn
        // The orphans do not explain a difference that was found before them.
        doubts = doubts.filter { $0.isKnown || !hasAcceptedOrphans(in: $0.table) }
    }

    /// Call this when the primary site's data has replaced the site's.
    mutating func forgetAcceptedOrphans() {
        tablesWithOrphans = []
        ignoredThrough = .zero
    }
}
