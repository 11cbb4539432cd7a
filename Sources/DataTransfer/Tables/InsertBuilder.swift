import ClusterCore
import MariaDBClient

/// Builds multi-row INSERT statements from result rows. Strings keep their own character set, so the statements need
/// `SET NAMES binary`.
package struct InsertBuilder: RowStatementBuilder {
    package enum LiteralKind {
        /// A value that is written without quotes.
        case number
        case text
        /// A value such as a UUID, which needs a character set introducer. A binary string would be taken for its
        /// internal form.
        case ascii

        package init(dataType: String) {
            self =
                switch dataType.lowercased() {
                case "tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "float", "double", "year": .number
                // ``TableRowDumper`` reads ENUM and SET columns as numbers.
                case "enum", "set": .number
                case "uuid", "inet4", "inet6": .ascii
                default: .text
                }
        }
    }

    private let head: [UInt8]
    private let kinds: [LiteralKind]
    private var statement: [UInt8] = []
    private static let introducer = Array("_latin1".utf8)
    private static let null = Array("NULL".utf8)

    static let bytesMax = 1 << 20

    package init(into table: SQL, columns: [SQL], kinds: [LiteralKind]) {
        let insert: SQL = "INSERT INTO \(table) (\(columns.joined(separator: ","))) VALUES "
        head = Array(insert.text.utf8)
        self.kinds = kinds
        begin()
    }

    /// Takes the ``TableColumnDefinition/exactValue`` of each column.
    package init(into table: TableName, columns: [TableColumnDefinition]) {
        self.init(
            into: table.quoted, columns: columns.map(\.quotedName), kinds: columns.map { .init(dataType: $0.dataType) })
    }

    private mutating func begin() {
        statement = []
        statement.reserveCapacity(Self.bytesMax + Self.bytesMax / 8)
        statement += head
    }

    package var isFull: Bool { statement.count >= Self.bytesMax }

    /// Returns the INSERT built so far and starts a new one; nil if it has no rows.
    package mutating func take() -> [UInt8]? {
        guard statement.count > head.count else { return nil }
        defer { begin() }
        return statement
    }

    mutating func add(_ row: borrowing SQLRow) {
        beginRow()
        for index in 0..<kinds.count { append(row.bytes(index), at: index) }
        statement.append(UInt8(ascii: ")"))
    }

    package mutating func add(_ values: [[UInt8]?]) {
        beginRow()
        for (index, value) in values.enumerated() {
            if let value { value.withUnsafeBytes { append($0, at: index) } } else { append(nil, at: index) }
        }
        statement.append(UInt8(ascii: ")"))
    }

    private mutating func beginRow() {
        statement.append(UInt8(ascii: statement.count > head.count ? "," : " "))
        statement.append(UInt8(ascii: "("))
    }

    @inline(__always)
    private mutating func append(_ value: UnsafeRawBufferPointer?, at index: Int) {
        if index > 0 { statement.append(UInt8(ascii: ",")) }
        guard let value else { return statement += Self.null }
        switch kinds[index] {
        case .number: statement.append(contentsOf: value)
        case .text: SQL.appendLiteral(value, to: &statement)
        case .ascii:
            statement += Self.introducer
            SQL.appendLiteral(value, to: &statement)
        }
    }

    /// Splits a statement of ``take()`` at the row boundary that is nearest to its middle.
    /// - Returns: nil if it has only one row.
    static func halves(of statement: [UInt8]) -> ([UInt8], [UInt8])? {
        let middle = statement.count / 2
        var quote: UInt8?
        var lists = 0
        var firstRow = 0
        var cut: Int?
        var index = 0
        while index < statement.count {
            let byte = statement[index]
            if let open = quote {
                if byte == open { quote = nil }
                if open == UInt8(ascii: "'"), byte == UInt8(ascii: "\\") { index += 1 }
            } else if byte == UInt8(ascii: "'") || byte == UInt8(ascii: "`") {
                quote = byte
            } else if byte == UInt8(ascii: "(") {
                // The first parenthesised list holds the column names; the others are rows.
                lists += 1
                if lists == 2 { firstRow = index }
                if lists > 2 {
                    if cut.map({ abs(index - middle) < abs($0 - middle) }) ?? true { cut = index }
                    if index >= middle { break }
                }
            }
            index += 1
        }
        guard let cut else { return nil }
        return (Array(statement[..<(cut - 1)]), Array(statement[..<firstRow]) + statement[cut...])
    }
}
