import APIModel
import MariaDBClient
import MariaDBWire
import NIOCore

extension CheckedRowChangeApplier {
    /// Whether binlog transactions, or their reversal, fit the server's rows; nil if only some can be compared,
    /// and those fit.
    package static func couldApply(_ transactions: [ByteBuffer], inReverse: Bool, _ session: SQLSession)
        throws(SQLError) -> Bool?
    {
        let decoded: [DecodedBinlogTransaction] = transactions.map(DecodedBinlogTransaction.init)
        guard decoded.allSatisfy({ $0.problem == nil && $0.statements.isEmpty }) else { return nil }
        let changes: [RowChange] = decoded.flatMap(\.applicationChanges)
        var writer: CheckedRowChangeApplier = CheckedRowChangeApplier(isDryRun: true)
        try writer.prepare(session)
        var isComplete: Bool = true
        for change in inReverse ? changes.reversed().map(\.inverse) : changes {
            guard let refusal = try writer.write(change, session) else { continue }
            if refusal.result == .conflict { return false }
            isComplete = false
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
