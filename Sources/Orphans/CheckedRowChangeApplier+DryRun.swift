import APIModel
import ClusterCore
import DataTransfer
import MariaDBClient
import MariaDBWire
import NIOCore

extension CheckedRowChangeApplier {
    /// Whether binlog transactions, or their reversal, fit the server's rows; nil if only some can be compared,
    /// and those fit.
    ///
    /// The binlog lacks what foreign keys cascade. So nothing shows whether a cascade would reach the same rows again, and
    /// a row that one may have reached proves no conflict.
    ///
    /// - Parameter mayBeCutOff: Whether the leading events of a transaction are enough.
    package static func couldApply(
        _ transactions: [ByteBuffer], inReverse: Bool, mayBeCutOff: Bool = false, _ session: SQLSession
    )
        throws(SQLError) -> Bool?
    {
        let decoded: [DecodedBinlogTransaction] = transactions.map(DecodedBinlogTransaction.init)
        guard decoded.allSatisfy({ (mayBeCutOff || $0.problem == nil) && $0.statements.isEmpty }) else { return nil }
        let changes: [RowChange] = decoded.flatMap(\.applicationChanges)
        var writer: CheckedRowChangeApplier = CheckedRowChangeApplier(isDryRun: true)
        writer.isComparison = true
        try writer.prepare(session)
        var isComplete: Bool = true
        var reachedByCascades: Set<TableName> = []
        for change in inReverse ? changes.reversed() : changes {
            if let refusal = try writer.write(inReverse ? change.inverse : change, session) {
                if refusal.result == .conflict, !reachedByCascades.contains(change.table.name) { return false }
                isComplete = false
            } else if isComplete, !inReverse, try writer.cascadeTarget(of: change, session) != nil {
                isComplete = false
            }
            reachedByCascades.formUnion(try writer.catalog.tablesReached(by: change, session))
        }
        return isComplete ? true : nil
    }

    /// Whether the server has any row exactly as one of the transactions left it; nil if none can be compared.
    package static func hasAnyRow(writtenBy transactions: [ByteBuffer], _ session: SQLSession) throws(SQLError) -> Bool?
    {
        var reader: CheckedRowChangeApplier = CheckedRowChangeApplier(isDryRun: true)
        try reader.prepare(session)
        var result: Bool?
        for transaction in transactions {
            for change in DecodedBinlogTransaction(transaction).applicationChanges {
                result = try reader.holdsResult(of: change, session) ?? result
                if result == true { return true }
            }
        }
        return result
    }
}
