import MariaDBClient

/// Reads all rows of a table as INSERT statements. Skips generated columns.
package enum TableRowDumper {
    /// The settings for the session that reads rows. Strings keep their own character sets.
    package static let settings: [SQL] = [
        DataCopySessionSettings.statement, "SET SESSION net_write_timeout = 86400, character_set_results = binary",
    ]

    /// - Parameter target: The quoted name of the table to insert into.
    /// - Parameter send: Called with each INSERT statement; may block.
    package static func read(
        _ table: TableCatalogEntry, _ session: SQLSession, into target: SQL, withHistory: Bool = true,
        _ send: ([UInt8]) throws -> Void
    ) throws {
        let isVersioned = table.isVersioned && withHistory
        var columns = try session.execute(
            """
            SELECT COLUMN_NAME, DATA_TYPE, COALESCE(GENERATION_EXPRESSION, '') FROM information_schema.COLUMNS \
            WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? \
            AND (IS_GENERATED = 'NEVER' OR GENERATION_EXPRESSION IN ('ROW START', 'ROW END')) ORDER BY ORDINAL_POSITION
            """, [.string(table.schema), .string(table.name)]
        ).rows.map { (name: SQL(identifier: $0[0] ?? ""), type: $0[1] ?? "", isPeriod: $0[2] != "") }
        if !isVersioned { columns.removeAll(where: \.isPeriod) }
        // The period columns of a versioned table are hidden unless its definition names them.
        if isVersioned, !columns.contains(where: \.isPeriod) {
            columns += ["row_start", "row_end"].map { (name: SQL(word: $0), type: "timestamp", isPeriod: true) }
        }
        guard !columns.isEmpty else { return }
        let selected: [SQL] = columns.map { column in
            switch column.type {
            // The server prints a FLOAT with only six digits.
            case "float": "CAST(\(column.name) AS DOUBLE)"
            // As text, an invalid ENUM value looks the same as the member ''.
            case "enum", "set": "CAST(\(column.name) AS UNSIGNED)"
            default: column.name
            }
        }
        var text = InsertBuilder(
            into: target, columns: columns.map(\.name),
            kinds: columns.map { InsertBuilder.LiteralKind(dataType: $0.type) })
        var failure: (any Error)?
        func flush() throws(SQLError) {
            guard let statement = text.take() else { return }
            do { try send(statement) } catch {
                failure = error
                // Without the interrupt, the client library would first read the rest of the table.
                session.interrupt()
                throw SQLError(kind: .client, message: "\(error)")
            }
        }
        let history: SQL = isVersioned ? " FOR SYSTEM_TIME ALL" : ""
        do throws(SQLError) {
            try session.stream("SELECT \(selected.joined(separator: ",")) FROM \(table.quoted)\(history)") {
                row throws(SQLError) in
                text.add(row)
                if text.isFull { try flush() }
            }
            try flush()
        } catch { throw failure ?? error }
    }
}

/// Builds multi-row INSERT statements from result rows. Strings keep their own character set, so the statements need
/// `SET NAMES binary`.
package struct InsertBuilder {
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
