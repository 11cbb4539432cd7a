import APIModel
import DataTransfer
import MariaDBClient
import MariaDBWire
import NIOCore

/// Applies orphans at the primary in their order, each as one transaction or not at all.
struct OrphanApplier {
    private var writer: CheckedRowChangeApplier
    /// The rows of transactions that were not applied, by hash, with the transaction's GTID. A later change to such a
    /// row could match its before-image by chance, and overwrite what the primary wrote.
    private var blockedRows: [Int: String] = [:]

    private static let attemptsMax = 5

    init(isDryRun: Bool) { writer = CheckedRowChangeApplier(isDryRun: isDryRun) }

    mutating func apply(_ transactions: [ByteBuffer], _ session: SQLSession) throws(SQLError) -> [OrphanApplyOutcome] {
        try writer.prepare(session)
        if !writer.isDryRun, !transactions.isEmpty {
            try Self.requireWritable(session)
            try AppliedOrphansTable.applied.create(session)
        }
        var outcomes: [OrphanApplyOutcome] = []
        for events in transactions {
            let transaction = DecodedBinlogTransaction(events)
            let outcome = try applyWithRetries(transaction, session)
            if outcome.result == .conflict || outcome.result == .unsupported { try block(transaction, session) }
            outcomes.append(outcome)
        }
        return outcomes
    }

    private mutating func applyWithRetries(
        _ transaction: DecodedBinlogTransaction, _ session: SQLSession
    ) throws(SQLError) -> OrphanApplyOutcome {
        var attempts = 0
        while true {
            do throws(SQLError) { return try apply(transaction, session) } catch {
                attempts += 1
                guard error.isTransactionConflict, attempts < Self.attemptsMax else { throw error }
                try writer.rollBack(session)
            }
        }
    }

    private mutating func apply(
        _ transaction: DecodedBinlogTransaction, _ session: SQLSession
    ) throws(SQLError) -> OrphanApplyOutcome {
        let (gtid, digest) = (transaction.name, transaction.digest)
        guard try AppliedOrphansTable.applied.find([digest], session).isEmpty else {
            return OrphanApplyOutcome(gtid: gtid, result: .alreadyApplied)
        }
        if let reason = transaction.obstacle {
            return OrphanApplyOutcome(gtid: gtid, result: .unsupported, reason: reason)
        }
        try writer.begin(session)
        // If another session applies the same orphan, this insert fails.
        if !writer.isDryRun { try session.query(AppliedOrphansTable.applied.insertion(digest: digest, gtid: gtid)) }
        for change in transaction.applicationChanges {
            var refusal = try dependency(of: change, session)
            if refusal == nil { refusal = try writer.write(change, session) }
            guard let refusal else { continue }
            try writer.rollBack(session)
            return OrphanApplyOutcome(
                gtid: gtid, result: refusal.result, reason: refusal.reason, change: refusal.change)
        }
        if !writer.isDryRun { try Self.requireWritable(session) }
        try writer.commit(session)
        return OrphanApplyOutcome(gtid: gtid, result: .applied)
    }

    /// Checks `read_only` explicitly, because the agent's privileged account bypasses it.
    private static func requireWritable(_ session: SQLSession) throws(SQLError) {
        guard try session.query("SELECT \(SQLSession.isReadOnly)").scalar == "0" else {
            throw SQLError(
                kind: .client,
                message: "the primary has become read-only; run `wolfscale orphans apply` again when it takes writes")
        }
    }

    // MARK: Transactions that build on one that was not applied

    private mutating func dependency(
        of change: RowChange, _ session: SQLSession
    ) throws(SQLError) -> CheckedRowChangeApplier.Refusal? {
        guard !blockedRows.isEmpty, let table = try definition(for: change, session) else { return nil }
        // Inserting a row without a key depends on nothing.
        let inserted = change.after.flatMap { table.keys(of: $0).isEmpty ? nil : $0 }
        guard let gtid = Self.hashes([change.before, inserted], table).compactMap({ blockedRows[$0] }).first else {
            return nil
        }
        return CheckedRowChangeApplier.Refusal(
            result: .conflict, reason: "it changes the same row as \(gtid), which was not applied",
            change: DisplayedRowChange(change, table: table))
    }

    private mutating func block(_ transaction: DecodedBinlogTransaction, _ session: SQLSession) throws(SQLError) {
        for change in transaction.applicationChanges {
            guard let table = try definition(for: change, session) else { continue }
            for hash in Self.hashes([change.before, change.after], table) where blockedRows[hash] == nil {
                blockedRows[hash] = transaction.name
            }
        }
    }

    private mutating func definition(for change: RowChange, _ session: SQLSession) throws(SQLError) -> TableDefinition?
    {
        try writer.catalog.table(change.table.name, session).flatMap { $0.matches(change.table) ? $0 : nil }
    }

    private static func hashes(_ rows: [[BinlogColumnValue]?], _ table: TableDefinition) -> [Int] {
        rows.compactMap { $0 }.map { table.hash(table.keys(of: $0).first ?? table.baseColumns, $0) }
    }
}

/// Reverses orphans on the database that wrote them: the last one first, and all of them or none.
package enum OrphanTransactionUndo {
    /// The size limit of an undo, which holds all orphans in memory and runs as one transaction.
    package static let bytesMax = 256 << 20

    /// Undoes the orphans, skipping any that were undone before.
    ///
    /// - Parameter isLatestHistory: Whether the caller knows that nothing has changed these rows since, not even an earlier
    ///   undo. That saves the ledger, and a read of each row.
    /// - Returns: Why they cannot be undone; nil on success.
    package static func undo(
        _ transactions: [ByteBuffer], isDryRun: Bool, isLatestHistory: Bool = false, _ session: SQLSession
    ) throws(SQLError)
        -> String?
    {
        if transactions.isEmpty { return nil }
        var writer = CheckedRowChangeApplier(isDryRun: isDryRun)
        writer.comparesRows = !isLatestHistory
        try writer.prepare(session)
        if !isDryRun, !isLatestHistory { try AppliedOrphansTable.undone.create(session) }
        try writer.begin(session)
        for events in transactions.reversed() {
            let transaction = DecodedBinlogTransaction(events)
            if transaction.isBookkeeping { continue }
            if !isLatestHistory, transaction.obstacle == nil, try !enter(transaction, isDryRun: isDryRun, session) {
                continue
            }
            if let reason = try undo(transaction, &writer, session) {
                try writer.rollBack(session)
                return "\(transaction.name) cannot be undone: \(reason)"
            }
        }
        try writer.commit(session)
        return nil
    }

    /// Adds the transaction to the ledger. That row comes first, which also lets later exports recognize the undo as the
    /// agent's own transaction.
    ///
    /// - Returns: False if there is nothing left to undo.
    private static func enter(_ transaction: DecodedBinlogTransaction, isDryRun: Bool, _ session: SQLSession)
        throws(SQLError) -> Bool
    {
        let digest = transaction.digest
        guard !transaction.changes.isEmpty, try AppliedOrphansTable.undone.find([digest], session).isEmpty else {
            return false
        }
        if !isDryRun { try session.query(AppliedOrphansTable.undone.insertion(digest: digest, gtid: transaction.name)) }
        return true
    }

    private static func undo(
        _ transaction: DecodedBinlogTransaction, _ writer: inout CheckedRowChangeApplier, _ session: SQLSession
    ) throws(SQLError) -> String? {
        if let reason = transaction.obstacle { return reason }
        for change in transaction.changes.reversed() {
            if let refusal = try writer.write(change.inverse, session) {
                return refusal.result == .conflict
                    ? "in \(change.table.name), \(refusal.reason)" : refusal.reason
            }
            guard change.checksForeignKeys, let before = change.before,
                let table = try writer.catalog.table(change.table.name, session),
                let cascade = try writer.catalog.cascades(in: table, from: before, to: change.after, session).first
            else { continue }
            return "it may have cascaded to rows of \(cascade.key.child), which the binary log does not record"
        }
        return nil
    }
}
