import ClusterCore
import LabSupport
import MariaDBClient

/// A schema in which every name and value is hostile. Some names differ only in case or in Unicode normalisation.
struct HostileSchema {
    var text: HostileText = HostileText()
    let name: String
    let tables: [TableName]
    let view: TableName
    let trigger: TableName
    let user: String
    /// The two columns of each table's primary key, and a third one.
    private let columns: [SQL]

    init() {
        let (schema, table, column) = (text.name(), text.name(), text.name())
        let names: [String] = [
            table + "\u{E9}", table + "e\u{301}", table + "\u{C9}", text.name(), "\nDO 1;" + text.name(),
        ]
        name = schema
        tables = names.map { TableName(schema: schema, name: $0) }
        view = TableName(schema: schema, name: text.name())
        trigger = TableName(schema: schema, name: text.name())
        user = text.name()
        columns = [column + "\u{E9}", column + "e\u{301}", text.name()].map(SQL.init(identifier:))
    }

    mutating func create(_ session: SQLSession) throws {
        var statements: [SQL] = ["CREATE DATABASE \(identifier: name) CHARACTER SET utf8mb4 COLLATE utf8mb4_bin"]
        for table in tables {
            statements.append(
                """
                CREATE TABLE \(table.quoted) (\(columns[0]) VARBINARY(60), \(columns[1]) VARCHAR(60), \
                \(columns[2]) VARCHAR(60) DEFAULT \(literal: text.name() + "😀"), PRIMARY KEY (\(columns[0]), \(columns[1])))
                """)
        }
        statements += [
            // These rows are compared in several ranges, so their keys become bounds.
            "INSERT INTO \(tables[0].quoted) SELECT '', CONCAT(seq, \(value: text.value())), '' FROM mysql.seq_1_to_1100",
            "CREATE SEQUENCE \(identifier: name).\(identifier: text.name()) INCREMENT BY 0",
            "CREATE VIEW \(view.quoted) AS SELECT \(columns[2]) FROM \(tables[1].quoted)",
            "CREATE TRIGGER \(trigger.quoted) BEFORE DELETE ON \(tables[1].quoted) FOR EACH ROW SET @deleted = 1",
            "CREATE USER \(identifier: user)", "GRANT SELECT ON \(tables[1].quoted) TO \(identifier: user)",
        ]
        for statement in statements { try session.query(statement) }
        try write(session)
    }

    /// Inserts and updates a row in each table.
    mutating func write(_ session: SQLSession) throws {
        for table in tables {
            let key: SQLValue = .string(text.value())
            try session.execute("INSERT INTO \(table.quoted) VALUES (?, ?, DEFAULT)", [key, .string(text.value())])
            try session.execute(
                "UPDATE \(table.quoted) SET \(columns[2]) = ? WHERE \(columns[0]) = ?", [.string(text.value()), key])
        }
    }

    /// The names of all objects, and the rows and defaults of all tables, in this schema or in a copy of it.
    func contents(_ session: SQLSession, in copy: String? = nil) throws -> [String] {
        let schema: String = copy ?? name
        let names: [String] = try session.query("SHOW TABLES FROM \(identifier: schema)" as SQL).rows
            .map { Array(($0[0] ?? "").utf8).hex }
        let row: SQL = "CONCAT_WS(',', HEX(\(columns.joined(separator: "), HEX("))), HEX(DEFAULT(\(columns[2]))))"
        return try names.sorted()
            + tables.map { table in
                let query: SQL = "SELECT SUM(CRC32(\(row))) FROM \(identifier: schema).\(identifier: table.name)"
                return try session.query(query).scalar ?? "empty"
            }
    }
}
