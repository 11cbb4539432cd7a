import MariaDBClient

/// A small application with DDL, sequences and large rows. Its sessions keep the server's defaults, except those that
/// forbid writing, and its statements are valid in every `sql_mode` of the trials.
struct SweepLoad {
    static let schema: String = LabNode.schema
    /// Has the large rows, and is the table that is restored alone.
    static let documents: String = "documents"

    private var round: Int = 0

    private static let definitions: [String] = [
        "CREATE TABLE rounds (id INT PRIMARY KEY) ENGINE=InnoDB",
        // Its state differs even between the nodes of one cluster, so dumps leave that out. A node that would repeat a
        // value fails on the key of `orders`.
        "CREATE SEQUENCE numbers INCREMENT BY 0 NOCACHE ENGINE=InnoDB",
        """
        CREATE TABLE customers (id INT AUTO_INCREMENT PRIMARY KEY, name VARCHAR(80) CHARACTER SET utf8mb4 NOT NULL, \
        code CHAR(32), kind ENUM('private', 'trade') DEFAULT 'trade', balance DECIMAL(14, 6), share DOUBLE, \
        seen TIMESTAMP(6) NULL, born DATETIME(3), extra JSON, UNIQUE KEY (code)) ENGINE=InnoDB
        """,
        """
        CREATE TABLE orders (id BIGINT PRIMARY KEY, customer INT NOT NULL, note VARCHAR(200), placed TIMESTAMP, \
        total INT, doubled INT AS (total * 2) STORED, FOREIGN KEY (customer) REFERENCES customers (id) \
        ON DELETE CASCADE) ENGINE=InnoDB
        """,
        "CREATE TABLE documents (id INT PRIMARY KEY, title VARCHAR(40), body LONGBLOB, KEY (title)) ENGINE=InnoDB",
        "CREATE TABLE stopwords (value VARCHAR(30) PRIMARY KEY) ENGINE=InnoDB",
        "CREATE TABLE articles (id INT PRIMARY KEY, body TEXT, FULLTEXT KEY (body)) ENGINE=InnoDB",
        "CREATE TABLE prices (id INT PRIMARY KEY, cents INT) ENGINE=InnoDB PARTITION BY HASH (id) PARTITIONS 2",
        "CREATE TABLE journal (id BIGINT PRIMARY KEY, total INT) ENGINE=InnoDB",
        "CREATE TRIGGER noted AFTER INSERT ON orders FOR EACH ROW INSERT INTO journal VALUES (NEW.id, NEW.total)",
        "CREATE VIEW totals AS SELECT customer, SUM(total) AS total FROM orders GROUP BY customer",
        "CREATE PROCEDURE raise_prices() UPDATE prices SET cents = cents + 1",
        "CREATE FUNCTION net(cents INT) RETURNS INT DETERMINISTIC RETURN cents - 1",
        "CREATE EVENT yearly ON SCHEDULE EVERY 1 YEAR STARTS '2037-01-01' DO DELETE FROM journal WHERE id < 0",
    ]

    private func statements(for session: SQLSession) throws -> [String] {
        let server: [String?] = try session.query("SELECT @@default_storage_engine, @@wsrep_certify_nonPK").rows[0]
        let engine: String = server[0] == "InnoDB" ? "" : " ENGINE=InnoDB"
        // Galera treats a sequence as a table without a key.
        let id: String = server[1] == "1" ? "NEXTVAL(numbers)" : "UUID_SHORT()"
        let first: Int = round * 1_000
        return [
            """
            INSERT INTO customers (name, code, balance, share, seen, born, extra) SELECT CONCAT('Zoë 🐺 ', seq), \
            MD5(seq), seq / 7, RAND(), NOW(6), SYSDATE(3), JSON_OBJECT('n', seq) FROM seq_\(first)_to_\(first + 119)
            """,
            "START TRANSACTION",
            "INSERT INTO orders (id, customer, note, total) SELECT \(id), MIN(id), 'it''s', 1 FROM customers",
            "INSERT INTO orders (id, customer, note, total) SELECT \(id), MAX(id), '', 2 FROM customers",
            "UPDATE customers SET balance = balance + 1 WHERE MOD(id, 3) = 0",
            "COMMIT",
            "DELETE FROM customers ORDER BY id DESC LIMIT 3",
            "INSERT INTO documents VALUES (\(round), 'large', REPEAT(UNHEX(SHA2(\(round), 256)), 40000))",
            "DELETE FROM documents WHERE id > 1 AND id < \(round)",
            "UPDATE documents SET title = 'edited \(round)' WHERE id = 1",
            "INSERT INTO articles VALUES (\(round), 'the first and the second word of round \(round)')",
            "REPLACE INTO prices SELECT seq, \(round) FROM seq_1_to_1100",
            "CALL raise_prices()",
            "CREATE TABLE Round\(round) (id INT PRIMARY KEY, label VARCHAR(20) DEFAULT 'none', changed TIMESTAMP)\(engine)",
            "INSERT INTO Round\(round) (id) VALUES (1), (2)",
            "ALTER TABLE Round\(round) ADD amount INT DEFAULT 5 AFTER id, ADD KEY (label)",
            "UPDATE Round\(round) SET amount = 6 WHERE id = 1",
            "RENAME TABLE Round\(round) TO done\(round)",
            "DROP TABLE IF EXISTS done\(max(0, round - 2))",
        ]
    }

    /// The primary site's own policies may refuse these. What it accepts, the standby site must accept too.
    private var lenientStatements: [String] {
        [
            "CREATE TABLE keyless\(round) (id INT) ENGINE=InnoDB",
            "INSERT INTO keyless\(round) VALUES (1)",
            "CREATE TABLE packed\(round) (id INT PRIMARY KEY) ENGINE=InnoDB ROW_FORMAT=COMPRESSED",
            "INSERT INTO packed\(round) VALUES (1)",
            "CREATE USER weak\(round)@'%' IDENTIFIED BY 'weak'",
            "CREATE USER strong\(round)@'%' IDENTIFIED BY 'Long-enough-42-Words!'",
            "GRANT SELECT ON \(Self.schema).* TO strong\(round)@'%'",
        ]
    }

    /// Runs one round on a node of the primary site. The first round creates the schema.
    mutating func run(on node: GaleraNode) throws {
        round += 1
        let session: SQLSession = try node.administrator()
        defer { session.close() }
        // Without quotes, a view would have another stored text on this node, which `verify` reports.
        try session.query("SET SESSION sql_mode = @@global.sql_mode, sql_quote_show_create = 1")
        if round == 1 { try session.query("CREATE DATABASE \(Self.schema)") }
        try session.query("USE \(Self.schema)")
        for statement in try (round == 1 ? Self.definitions : []) + statements(for: session) {
            do { try session.query(statement) } catch { throw LabError("\(node.name): \(statement): \(error)") }
        }
        for statement in lenientStatements {
            do { try session.query(statement) } catch { if error.kind != .server { throw error } }
        }
        try session.query("INSERT INTO rounds VALUES (\(round))")
    }

    func waitForLastRound(on node: GaleraNode) throws {
        try Lab.eventually("\(node.name) has round \(round)", within: .seconds(60), every: .milliseconds(200)) {
            try node.execute("SELECT MAX(id) FROM \(Self.schema).rounds").scalar == "\(round)"
        }
    }
}
