import Foundation
import LabSupport
import MariaDBClient
import Testing

extension BridgeTests {
    /// One bridge serves all of these checks, because starting it takes most of the time.
    @Test func aBridgeWithTLSCopiesAndVerifiesEverythingThatASiteHolds() throws {
        let files = try TestCertificates(host: "IP:127.0.0.1")
        defer { files.remove() }
        let settings = [
            "proxy": [
                "enabled = true", "tunnel = true", "database_tls = \"verify\"", "database_tls_ca = \"\(files.ca)\"",
            ],
            "relay": [
                "tls = \"verify\"", "tls_certificate = \"\(files.certificate)\"", "tls_private_key = \"\(files.key)\"",
                "tls_ca = \"\(files.ca)\"",
            ],
        ]
        let lab = try BridgeLab(
            name: "secure-copy", nodes: 2, settings: settings,
            serverOptions: ["ssl_cert=\(files.certificate)", "ssl_key=\(files.key)"], timeouts: GaleraCluster.patient)
        try Self.run(lab) {
            try lab.startClusters()
            let sites = try SecureSites(lab)
            try sites.fill()
            try sites.checkThatOtherAuthoritiesAreRefused()
            try lab.startAgents()
            try sites.checkCopy()
            try sites.checkReplication()
            try sites.checkVerify()
        }
    }
}

/// Two clusters that accept TLS only. The second one has lower limits and a stricter `sql_mode` than the data of the first needs.
private struct SecureSites {
    let lab: BridgeLab
    let primary: SQLSession
    let standbys: [SQLSession]

    init(_ lab: BridgeLab) throws {
        self.lab = lab
        let sessions = try (lab.a.nodes + lab.b.nodes).map { try $0.administrator() }
        for session in sessions { try session.query("SET GLOBAL require_secure_transport = ON") }
        primary = sessions[0]
        standbys = Array(sessions[lab.a.nodes.count...])
    }

    func fill() throws {
        for statement in Self.rows + Self.programs + Self.accounts { try primary.query(statement) }
        for statement in [
            // The agent may not grant this role.
            "CREATE ROLE staff WITH ADMIN \(LabNode.user)", "GRANT PROCESS ON *.* TO staff",
            "CREATE USER monitor IDENTIFIED BY 'm'",
        ] { try standbys[0].query(statement) }
        try connect(lab.b.nodes[0].port, as: LabNode.user, LabNode.password).query("GRANT staff TO monitor")
        for node in lab.a.nodes + lab.b.nodes {
            try connect(node.port).query(
                "SET GLOBAL max_allowed_packet = 1048576, GLOBAL sql_mode = 'TRADITIONAL', GLOBAL sql_select_limit = 1000"
            )
        }
        for session in standbys {
            try session.query(
                "SET GLOBAL wsrep_max_ws_size = 300000, GLOBAL wsrep_max_ws_rows = 500, GLOBAL time_zone = '+02:00'")
        }
    }

    private static let rows = [
        "SET sql_mode = 'ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO', check_constraint_checks = 0, foreign_key_checks = 0",
        "CREATE DATABASE odd CHARACTER SET latin1", "USE odd",
        """
        CREATE TABLE invalid (id INT AUTO_INCREMENT PRIMARY KEY, d DATE DEFAULT '0000-00-00', e ENUM('', 'a'), \
        s SET('', 'x'), j JSON, n INT CHECK (n > 0), parent INT REFERENCES invalid (id), b BINARY(2) DEFAULT 0xFF00, \
        t TIMESTAMP NOT NULL DEFAULT '2020-01-01 12:00:00')
        """,
        "INSERT INTO invalid (id, d, e, s, j, n, parent) VALUES (0, '2021-02-30', 'no', 1, '{', -1, 77)",
        "INSERT INTO invalid (id, e, s) VALUES (1, '', 0)", "CREATE TABLE renamed (id INT PRIMARY KEY, a JSON)",
        "ALTER TABLE renamed RENAME COLUMN a TO b", "CREATE TABLE large (id INT PRIMARY KEY, v LONGBLOB)",
        "INSERT INTO large SELECT seq, REPEAT('),(', IF(seq < 1700, 1, 500)) FROM seq_1_to_2000",
        "INSERT INTO large VALUES (3000, REPEAT('above the packet limit, and it''s escaped', 40000))",
        "CREATE TABLE news (id INT PRIMARY KEY)",
        """
        CREATE TABLE faces (id INT PRIMARY KEY, e ENUM('why?', '😀', '😁') NOT NULL DEFAULT '😁', s SET('a', '😀') DEFAULT 'a,😀', \
        v VARCHAR(4) CHARACTER SET utf16 NOT NULL DEFAULT '''😀?') COLLATE utf8mb4_bin
        """, "INSERT INTO faces (id, e) VALUES (1, '😀')",
    ]

    private static let programs = [
        "SET NAMES latin1", "CREATE FUNCTION letter() RETURNS CHAR(2) RETURN 'ä'",
        "CREATE VIEW seen AS SELECT 'ä' AS c",
        "CREATE TRIGGER noted BEFORE UPDATE ON news FOR EACH ROW SET @noted = 'ä'",
        "CREATE EVENT daily ON SCHEDULE EVERY 1 DAY DO SET @ran = 1", "SET NAMES utf8mb4",
        "ALTER DATABASE odd CHARACTER SET utf8mb4", "CREATE SEQUENCE numbers INCREMENT 0 NOCACHE",
    ]

    private static let accounts = [
        "CREATE ROLE staff", "GRANT SELECT ON odd.invalid TO staff", "CREATE USER clerk IDENTIFIED BY 'c'",
        "GRANT staff TO clerk", "SET DEFAULT ROLE staff FOR clerk", "GRANT SELECT ON odd.news TO PUBLIC",
        "CREATE TABLE dropped (id INT PRIMARY KEY)", "GRANT SELECT ON odd.dropped TO clerk", "DROP TABLE dropped",
        "CREATE SERVER archive FOREIGN DATA WRAPPER mysql OPTIONS (HOST '127.0.0.1')",
        "CREATE TABLE \(LabNode.schema).orders (id INT PRIMARY KEY)",
    ]

    func checkThatOtherAuthoritiesAreRefused() throws {
        let others = try TestCertificates()
        defer { others.remove() }
        let password = lab.folder + "/password"
        try primary.configuration.password?.write(toFile: password, atomically: true, encoding: .utf8)
        let prepare = [
            "bridge", "prepare", "--admin", primary.configuration.user, "--admin-password-file", password,
            "--config", lab.agentB.configuration,
        ]
        let refused = try Lab.run(
            Lab.agent, prepare, environment: ["WOLFSCALE_PROXY_DATABASE_TLS_CA": others.ca], expecting: 1)
        #expect(refused.output.contains("certificate"), "\(refused.output)")
        try Lab.run(Lab.agent, prepare)
    }

    func checkCopy() throws {
        for (node, session) in zip(lab.b.nodes, standbys) {
            try session.query("SET SESSION wsrep_sync_wait = 1")
            for query in [
                "SELECT id, d, e + 0, s + 0, j, n, parent, HEX(b), UNIX_TIMESTAMP(t) FROM odd.invalid",
                "SELECT COUNT(*), SUM(CRC32(v)) FROM odd.large", "SELECT HEX(odd.letter()), HEX(c) FROM odd.seen",
                "SELECT HEX(DEFAULT(b)), UNIX_TIMESTAMP(DEFAULT(t)) FROM odd.invalid", "SHOW GRANTS FOR clerk",
                "SHOW GRANTS FOR staff",
                "SELECT HEX(e), HEX(s), HEX(DEFAULT(e)), HEX(DEFAULT(s)), HEX(DEFAULT(v)) FROM odd.faces",
            ] {
                #expect(try session.query(query).rows == primary.query(query).rows, "\(node.name): \(query)")
            }
            try connect(node.port, as: "clerk", "c").query("SELECT 1 FROM odd.invalid, odd.news")
            try connect(node.port, as: "monitor", "m").query("SET ROLE staff")
        }
        let positions = try standbys.map { try $0.query("SELECT @@gtid_binlog_pos").scalar }
        #expect(Set(positions).count == 1, "\(positions)")
        for session in [primary] + standbys {
            #expect(try session.query("SELECT @@global.max_allowed_packet").scalar == "1048576")
        }
    }

    /// The write passes the standby site's proxy, the tunnel, the capture and the replica channel.
    func checkReplication() throws {
        let client = try Lab.eventually("the proxy knows the primary site") {
            try connect(lab.agentB.proxyPort, as: LabNode.user, LabNode.password)
        }
        try client.query("INSERT INTO \(LabNode.schema).orders VALUES (1)")
        try Lab.eventually("the row is at the standby site") {
            try standbys[0].query("SELECT COUNT(*) FROM \(LabNode.schema).orders").scalar == "1"
        }
        let channels = try standbys.flatMap { try $0.query("SHOW ALL SLAVES STATUS").dictionaries }
        #expect(channels.map { $0["Master_SSL_Verify_Server_Cert"] } == ["Yes"])
    }

    func checkVerify() throws {
        func verify(_ options: [String] = [], expecting status: Int32) throws -> String {
            try Lab.run(Lab.agent, ["verify", "--config", lab.agentA.configuration] + options, expecting: status).output
        }
        let clean = try verify(expecting: 0)
        #expect(clean.contains("only agent-b has, and kept when it was loaded: account monitor@%\n"), "\(clean)")
        for session in standbys {
            for statement in [
                "SET SESSION wsrep_on = OFF, sql_log_bin = 0", "DROP TABLE odd.large",
                "DROP TABLE mysql.wolfscale_marks", "DROP FUNCTION odd.letter",
                "CREATE TABLE odd.extra (id INT PRIMARY KEY)", "ALTER TABLE odd.invalid ADD more INT",
                "ALTER SEQUENCE odd.numbers MAXVALUE 9", "SET DEFAULT ROLE NONE FOR clerk", "CREATE USER stray",
                "REVOKE SELECT ON odd.news FROM PUBLIC", "CREATE USER \(primary.configuration.user)@'192.0.2.1'",
            ] { try session.query(statement) }
        }
        let found = try verify(expecting: 1)
        for text in [
            "table odd.large: BASE TABLE", "table odd.extra: BASE TABLE", "function odd.letter is missing at agent-b",
            "table odd.invalid: column more", "table odd.numbers: sequence", "account clerk@%: default role",
            "account stray@% is at agent-b only", "role PUBLIC: rights on odd.news",
        ] { #expect(found.contains(text), "\(found)") }
        #expect(!found.contains("192.0.2.1"), "\(found)")
        let one = try verify(["--table", "odd.extra"], expecting: 1)
        #expect(one.contains("at agent-b only"), "\(one)")
    }

    /// As the administrator, unless an account is named.
    private func connect(_ port: Int, as user: String? = nil, _ password: String? = nil) throws -> SQLSession {
        try SQLSession(
            SQLConfiguration(
                address: .tcp(host: "127.0.0.1", port: port), user: user ?? primary.configuration.user,
                password: password ?? primary.configuration.password, tls: .init(verifiesServer: false),
                connectTimeout: .seconds(30), readTimeout: .seconds(60)))
    }
}
