import MariaDBClient

/// Copies the rows of tables with FLOAT columns. `mariadb-dump` would leave six digits of each number.
struct ImportFloats {
    private struct Column {
        var name: String
        var type: String
    }

    private static let bytesMax = 1 << 20

    /// Sees the state that the other parts of the copy see.
    let snapshot: SQLSession
    let progress: ImportProgress

    func copy(_ tables: [ImportCopy.Table], to cluster: SQLConfiguration) throws(SQLError) {
        var login = cluster
        login.initStatements += [
            "SET SESSION time_zone = '+00:00', sql_mode = 'NO_AUTO_VALUE_ON_ZERO', foreign_key_checks = 0",
            "SET SESSION autocommit = 0",
        ]
        let session = try SQLSession(login)
        defer { session.close() }
        for table in tables {
            try copy(table, session)
            guard table.isVersioned else { continue }
            progress.note("the history of \(table.description) was left out, because it has FLOAT columns")
        }
    }

    private func copy(_ table: ImportCopy.Table, _ cluster: SQLSession) throws(SQLError) {
        let columns = try columns(of: table)
        let name = SQLSession.quoted(table.schema) + "." + SQLSession.quoted(table.name)
        let names = columns.map { SQLSession.quoted($0.name) }.joined(separator: ", ")
        let insert = Array("INSERT INTO \(name) (\(names)) VALUES ".utf8)
        var statement = insert
        func send() throws(SQLError) {
            guard statement.count > insert.count else { return }
            try cluster.query(bytes: statement)
            try cluster.query("COMMIT")
            let count = UInt64(statement.count)
            progress.update { $0.copiedBytes += count }
            statement = insert
        }
        let row = columns.map(Self.literal).joined(separator: ", ")
        try snapshot.stream("SELECT CONCAT('(', CONCAT_WS(',', \(row)), ')') FROM \(name)") { row throws(SQLError) in
            guard let bytes = row.bytes(0) else {
                throw SQLError(
                    kind: .client,
                    message: "a row of \(table.description) is larger than max_allowed_packet at the source")
            }
            if statement.count > insert.count { statement.append(UInt8(ascii: ",")) }
            statement += bytes
            if statement.count > Self.bytesMax { try send() }
        }
        try send()
    }

    private func columns(of table: ImportCopy.Table) throws(SQLError) -> [Column] {
        try snapshot.execute(
            """
            SELECT COLUMN_NAME, DATA_TYPE FROM information_schema.COLUMNS \
            WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? AND IS_GENERATED = 'NEVER' ORDER BY ORDINAL_POSITION
            """, [.string(table.schema), .string(table.name)]
        ).rows.compactMap { row in
            guard let name = row[0], let type = row[1] else { return nil }
            return Column(name: name, type: type)
        }
    }

    /// An expression that gives the value as SQL has it.
    private static func literal(_ column: Column) -> String {
        let name = SQLSession.quoted(column.name)
        return switch column.type {
        case "float": "COALESCE(CAST(\(name) AS DOUBLE), 'NULL')"
        case "tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "double", "year":
            "COALESCE(\(name), 'NULL')"
        case "bit": "COALESCE(\(name) + 0, 'NULL')"
        case "date", "time", "datetime", "timestamp", "enum", "set", "uuid", "inet4", "inet6": "QUOTE(\(name))"
        // Texts, in whatever character set, and all that has bytes.
        default: "COALESCE(CONCAT('x''', HEX(\(name)), ''''), 'NULL')"
        }
    }
}
