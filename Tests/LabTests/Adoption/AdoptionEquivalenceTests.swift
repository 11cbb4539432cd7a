import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// An adopted server has the same variables and gives the same answers, or the command has named the difference.
    @Suite struct AdoptionEquivalenceTests {
        struct Server: CustomTestStringConvertible {
            var testDescription: String
            /// `$DIR` is the server's folder.
            var options: [String]
            /// A script that runs in the data directory before the first start.
            var preparation = ""
            var statements: [String] = []
            /// How each difference for applications begins, besides `tmpdir`.
            var differences: [String] = []
        }

        static let servers = [
            Server(
                testDescription: "a web shop",
                options: [
                    "default-time-zone = '+05:00'", "transaction-isolation = READ-COMMITTED",
                    "character-set-server = utf8mb4",
                    "collation-server = utf8mb4_unicode_ci", "skip-character-set-client-handshake",
                    "lc_time_names = de_DE",
                    "query_cache_type = 1", "query_cache_size = 16M", "expire_logs_days = 10",
                ]),
            Server(
                testDescription: "a legacy application",
                options: [
                    "sql-mode = \"\"", "character-set-server = latin1", "lower_case_table_names = 1",
                    "key_buffer = 16M",
                    "default-storage-engine = MyISAM", "explicit_defaults_for_timestamp = 0", "skip-external-locking",
                    "init-connect = \"SET @app = 'it''s #1'; SET NAMES latin2\"", "ft_min_word_len = 2",
                    "lc-messages = fr_FR",
                    "innodb_strict_mode = 0", "max_allowed_packet = 1G", "init_file = $DIR/init.sql",
                ], preparation: "echo 'DO 1;' >../init.sql", differences: ["init_file", "max_allowed_packet"]),
            Server(
                testDescription: "a hardened server",
                options: [
                    "ssl_cert = server.pem", "ssl_key = $DIR/data/server.key", "tls_version = TLSv1.3",
                    "local-infile = 0",
                    "skip-name-resolve", "skip-symbolic-links", "safe-user-create",
                    "plugin-load-add = file_key_management",
                    "file_key_management_filename = $DIR/keys", "innodb_encrypt_tables = FORCE", "innodb_encrypt_log",
                    "plugin-load-add = server_audit", "server_audit = FORCE_PLUS_PERMANENT", "server_audit_logging",
                ],
                preparation: """
                    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=db -keyout server.key -out server.pem
                    echo "1;$(openssl rand -hex 32)" >../keys
                    """,
                statements: [
                    "GRANT ALL ON shop.* TO clerk@'127.0.0.1' IDENTIFIED BY 'pw'",
                    "CREATE USER cron@localhost IDENTIFIED VIA unix_socket", "INSTALL SONAME 'simple_password_check'",
                    "SET GLOBAL simple_password_check_other_characters = 0",
                ], differences: ["these accounts can log in to the server, but not through the proxy: cron@localhost"]),
            Server(
                testDescription: "a tuned primary",
                options: [
                    "log-bin = mysql-bin", "server-id = 12", "binlog_format = MIXED", "binlog-ignore-db = scratch",
                    "innodb_flush_log_at_trx_commit = 2", "innodb_buffer_pool_size = 256M",
                    "auto_increment_increment = 2",
                    "thread_handling = pool-of-threads", "bind-address = 127.0.0.1,127.0.0.2", "max_connections = 300",
                    "slow_query_log", "slow_query_log_file = $DIR/data/slow.log", "long_query_time = 0.5",
                    "performance_schema",
                    "performance-schema-consumer-events-statements-history = ON", "event_scheduler = ON",
                ]),
            Server(
                testDescription: "a reporting server",
                options: [
                    "sql_mode = ANSI,ONLY_FULL_GROUP_BY", "div_precision_increment = 8", "default_week_format = 3",
                    "autocommit = 0",
                    "optimizer_switch = 'index_merge=off,mrr=on'", "max_statement_time = 600", "!include $DIR/more.cnf",
                ], preparation: "printf '[server]\\ngroup_concat_max_len = 9\\n' >../more.cnf",
                statements: [
                    "SET GLOBAL time_zone = '-03:30', lc_time_names = 'es_ES', tx_isolation = 'SERIALIZABLE'",
                    "SET GLOBAL sql_select_limit = 100000",
                ], differences: ["max_statement_time", "sql_select_limit"]),
        ]

        private static let probes = """
            SELECT CURRENT_USER(), due, DAYNAME(due), WEEK(due), 1 / 3, 'a' || 'b', 'a' = 'A', @app FROM bill;
            SELECT @@tx_isolation, @@character_set_results, @@collation_connection, @@autocommit;
            SELECT GROUP_CONCAT(seq) FROM seq_1_to_20;
            SELECT COUNT(*) FROM BILL;
            CREATE TABLE probe (id SERIAL, t TIMESTAMP, v VARCHAR(2));
            INSERT INTO probe (v) VALUES ('a'), ('too long');
            SELECT id, v FROM probe;
            SHOW CREATE TABLE probe;
            DROP TABLE probe;
            SHOW SESSION STATUS LIKE 'Ssl_version';
            SELECT NAME FROM performance_schema.setup_consumers WHERE ENABLED = 'YES';
            """

        @Test(arguments: servers) func theServerIsTheSameOrTheDifferenceIsNamed(example: Server) throws {
            try withServer(example) { cluster, node, server, adopt in
                let hosts = try server.session().query("SELECT @@bind_address").scalar?.split(separator: ",") ?? []
                func answers() throws -> [String] {
                    let login = [
                        "--no-defaults", "-uclerk", "-ppw", "--default-character-set=latin1", "--force", "shop",
                    ]
                    return try ([["-S", server.socket]] + hosts.map { ["-h\($0)", "-P\(server.port)"] }).map {
                        try Lab.run("mariadb", login + $0, input: Self.probes, expecting: nil).output
                    }
                }
                func variables() throws -> Set<[String?]> {
                    Set(try server.session().query("SHOW GLOBAL VARIABLES").rows)
                }
                let before = (answers: try answers(), variables: try variables())
                try #require(before.answers[0].contains("clerk@localhost\t2026-03-02"), "\(before.answers)")

                let output = try Lab.run(Lab.agent, adopt, environment: Self.environment(of: node)).output
                print(output)
                let plan = output.components(separatedBy: "\nwrote ")[0]
                let named = plan.components(separatedBy: "may notice")[1].split(separator: "\n")
                    .filter { $0.hasPrefix("- ") && !$0.hasPrefix("- tmpdir") }
                #expect(
                    named.elementsEqual(example.differences) { $0.hasPrefix("- " + $1) } && !output.contains("warning:")
                )
                #expect(try !cluster.command(node, ["validate"]).contains("ignored"))
                let written = try String(contentsOfFile: node.configuration, encoding: .utf8)
                print(written.split(separator: "\n").filter { $0.hasPrefix("server_options") })
                #expect(!written.contains("\"version="), "a pinned version would hide an upgrade")
                try node.start(.again)
                try Lab.eventually("the server takes writes") {
                    try server.session().query("SELECT @@read_only").scalar == "0"
                }
                let after = try answers()
                #expect(after == before.answers)

                let state = /gtid_\w+_(pos|state)|server_uid|relay_log/
                try Lab.eventually("all other variables are equal", within: .seconds(20)) {
                    let unnamed = try variables().subtracting(before.variables).map { ($0[0] ?? "", $0[1] ?? "") }
                        .filter { name, value in
                            !plan.contains("\n- \(name): ") && !value.hasPrefix(node.dataDirectory)
                                && name.wholeMatch(of: state) == nil
                        }
                    guard unnamed.isEmpty else { throw LabError("\(unnamed)") }
                    return true
                }

                node.endAgent(SIGTERM)
                let back = cluster.folder + "/back"
                let released = try cluster.command(
                    node, ["release", "--to", back + "/data", "--owner", NSUserName(), "--force"])
                let options = released.components(separatedBy: "\n").dropFirst().prefix { $0.hasPrefix("  ") }
                #expect(!options.joined().contains(node.dataDirectory))
                let ordinary = try OrdinaryServer(back, options: Array(options))
                defer { ordinary.end() }
                #expect(try ordinary.session().query("SELECT COUNT(*) FROM shop.bill").scalar == "1")
            }
        }

        @Test func theOldServerReturnsIfTheNewOneDoesNotStart() throws {
            try withServer(Server(testDescription: "", options: ["log_bin = old"])) { cluster, node, server, adopt in
                let script = """
                    #!/bin/sh
                    case "$1" in *=\(node.dataDirectory)/*) echo '[ERROR] out of memory' >&2; exit 1 ;; esac
                    exec /usr/sbin/mariadbd "$@"
                    """
                try Lab.writeScript(script, to: cluster.folder + "/mariadbd")
                var environment = Self.environment(of: node)
                environment["PATH"] = cluster.folder + ":" + Lab.pathWithTemplates
                defer { _ = try? server.session().query("SHUTDOWN") }
                let output = try Lab.run(Lab.agent, adopt, environment: environment, expecting: 1).output
                #expect(output.contains("out of memory") && output.contains("the old server runs again"), "\(output)")
                #expect(try server.session().query("SELECT COUNT(*) FROM shop.bill").scalar == "1")
                #expect(
                    try server.session().query("SHOW BINARY LOGS").rows.map { $0[0] } == ["old.000001", "old.000002"])
                #expect(access(node.configuration, F_OK) != 0)
                #expect(
                    try Lab.run(Lab.agent, adopt, environment: Self.environment(of: node)).output.contains(
                        "now start the agent"))
            }
        }

        private static func environment(of node: LabNode) -> [String: String] {
            [
                "WOLFSCALE_NODE_BIND_ADDRESS": node.address, "WOLFSCALE_API_BIND_ADDRESS": "127.0.0.1:\(node.apiPort)",
                "WOLFSCALE_PROXY_BIND_ADDRESS": "127.0.0.1:\(node.proxyPort)", "PATH": Lab.pathWithTemplates,
            ]
        }

        /// - Parameter body: Also gets the arguments that adopt the server for the node.
        private func withServer(
            _ example: Server, _ body: (LabCluster, LabNode, OrdinaryServer, [String]) throws -> Void
        ) throws {
            try LabTests.withCluster("equal", nodes: 0) { cluster in
                let (folder, node) = (cluster.folder + "/old", try cluster.addNode())
                unlink(node.configuration)
                mkdir(folder, 0o700)
                try Lab.installDatabase(at: folder + "/data", ["--auth-root-authentication-method=socket"])
                try Lab.run("sh", ["-ec", "cd \(folder)/data\n" + example.preparation])
                let server = try OrdinaryServer(
                    folder, options: example.options.map { $0.replacing("$DIR", with: folder) })
                defer { server.end() }
                let data = [
                    "CREATE DATABASE shop", "CREATE TABLE shop.bill (id INT PRIMARY KEY, due TIMESTAMP)",
                    "INSERT INTO shop.bill VALUES (1, '2026-03-02 12:00:00')",
                    "GRANT ALL ON shop.* TO clerk@localhost IDENTIFIED BY 'pw'",
                    "GRANT SELECT ON *.* TO clerk@localhost",
                ]
                for statement in data + example.statements { try server.session().query(statement) }
                let adopt = [
                    "init", "--output", node.configuration, "--data-dir", node.dataDirectory, "--adopt",
                    folder + "/data",
                    "--socket", server.socket, "--owner", NSUserName(), "--yes",
                ]
                try body(cluster, node, server, adopt)
            }
        }
    }
}
