import ClusterCore
import MariaDBWire

extension BinlogDDLStatement {
    /// The tables between which the statement moves rows, in its order, as the swap of an online schema change does.
    var rowMoves: [(source: TableName, target: TableName)] {
        guard case .tables(let tables) = StatementScope(text, in: schema, sqlMode: sqlMode), tables.movesRows else {
            return []
        }
        let names: [TableName] = tables.subjects
        // An exchange of partitions moves rows in both directions.
        if names.count == 2, !text.lowercased().contains("rename") {
            return [(names[0], names[1]), (names[1], names[0])]
        }
        return stride(from: 1, to: names.count, by: 2).map { (names[$0 - 1], names[$0]) }
    }
}
