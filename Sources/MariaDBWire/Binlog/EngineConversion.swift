import ClusterCore
import NIOCore

extension BinlogDDLStatement {
    /// The table of an `ALTER TABLE` with `ENGINE=InnoDB`; nil for any other statement.
    public var tableConvertedToInnoDB: TableName? {
        var words = SQLWordReader(ByteBuffer(string: text).readableBytesView, sqlMode: sqlMode)
        guard words.skip("alter") else { return nil }
        for option in ["online", "ignore"] { words.skip(option) }
        guard words.skip("table") else { return nil }
        if words.skip("if") { words.skip("exists") }
        guard let table = words.tableName(in: schema) else { return nil }
        while let word = words.next(skippingOthers: true) {
            guard word == "engine" else { continue }
            var value: SQLWordReader = words
            _ = value.skip(symbol: "=")
            if value.name()?.lowercased() == "innodb" { return table }
        }
        return nil
    }
}
