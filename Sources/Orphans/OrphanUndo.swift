import APIModel
import MariaDBClient
import MariaDBWire
import NIOCore

/// Reverses orphans on the database that wrote them: the last one first, and all of them or none.
package enum OrphanUndo {
    /// The orphans are held in memory and undone in one transaction.
    package static let bytesMax = 256 << 20

    /// Orphans that were undone before are skipped.
    ///
    /// - Returns: why they cannot be undone; nil when they are.
    package static func undo(_ transactions: [ByteBuffer], isDryRun: Bool, _ session: SQLSession) throws(SQLError)
        -> String?
    {
        if transactions.isEmpty { return nil }
        var writer = RowChangeWriter(isDryRun: isDryRun)
        try writer.prepare(session)
        if !isDryRun { try OrphanLedger.undone.create(session) }
        try writer.begin(session)
        for events in transactions.reversed() {
            let transaction = LoggedTransaction(events)
            if transaction.isBookkeeping { continue }
            if let reason = try undo(transaction, &writer, session) {
                try writer.rollBack(session)
                return "\(transaction.name) cannot be undone: \(reason)"
            }
        }
        try writer.commit(session)
        return nil
    }

    private static func undo(
        _ transaction: LoggedTransaction, _ writer: inout RowChangeWriter, _ session: SQLSession
    ) throws(SQLError) -> String? {
        if let reason = transaction.obstacle { return reason }
        let digest = transaction.digest
        guard !transaction.changes.isEmpty, try OrphanLedger.undone.find([digest], session).isEmpty else { return nil }
        // As the first row of the transaction, it also marks that as bookkeeping in later exports.
        if !writer.isDryRun { try session.query(OrphanLedger.undone.insertion(digest: digest, gtid: transaction.name)) }
        for change in transaction.changes.reversed() {
            if let refusal = try writer.write(change.inverse, session) {
                return refusal.result == .conflict
                    ? "in \(change.table.name.dotted), \(refusal.reason)" : refusal.reason
            }
            guard change.checksForeignKeys, let before = change.before,
                let table = try writer.catalog.table(change.table.name, session),
                let cascade = try writer.catalog.cascades(in: table, from: before, to: change.after, session).first
            else { continue }
            return "it may have cascaded to rows of \(cascade.key.child.dotted), which the binary log does not record"
        }
        return nil
    }
}
