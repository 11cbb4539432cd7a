import Foundation
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Client programs and frameworks through the proxy. `DriverMatrixTests` has the drivers.
    @Suite struct ProxyClientTests {
        @Test(.needs(.python("sqlalchemy, pymysql, django, MySQLdb"))) func frameworksWork() throws {
            try LabTests.withCluster("frameworks", nodes: 2, settings: LabCluster.patientProxied) { cluster in
                let follower = try #require(cluster.followers().first)
                for script in ["sqlalchemy_orm.py", "django_orm.py"] { try framework(follower, script) }
                try cluster.requireEqual()
            }
        }

        @Test func anEd25519PasswordVouchesForTheCertificate() throws {
            try withVerifiedLogin(plugin: "ed25519") { node, login in
                try Lab.run("mariadb", login + ["-pwrong", "-e", "DO 1"], expecting: 1)
                try Lab.eventually("the wrong password is in the history") {
                    String(decoding: try node.http("GET", "/events").body, as: UTF8.self)
                        .contains("the proxy refused a login")
                }
            }
        }

        @Test(.needs(.parsec)) func aParsecPasswordVouchesForTheCertificate() throws {
            try withVerifiedLogin(plugin: "parsec") { _, _ in }
        }

        /// Logs in with TLS, then passes the client's options to `body`. From 11.4 on, the client verifies the certificate by the
        /// password, unless it connects to 127.0.0.1.
        private func withVerifiedLogin(plugin: String, _ body: (LabNode, [String]) throws -> Void) throws {
            try LabTests.withCluster("passwords", nodes: 0, settings: LabCluster.patientProxied) { cluster in
                let node = try cluster.addNode(host: "127.0.0.2")
                try cluster.start(1)
                let server = try node.administrator()
                try server.query("INSTALL SONAME 'auth_\(plugin)'")
                try server.query("CREATE USER \(plugin) IDENTIFIED VIA \(plugin) USING PASSWORD('secret')")
                let login = [
                    "--no-defaults", "-h\(node.host)", "-P\(node.proxyPort)", "-u\(plugin)", "-psecret", "--ssl",
                ]
                #expect(try Lab.run("mariadb", login + ["-e", "status"]).output.contains("Cipher in use"))
                try body(node, login)
            }
        }

        /// Runs a program in `Clients`, which prints "fine".
        private func framework(_ follower: LabNode, _ script: String) throws {
            let environment = [
                "PORT": "\(follower.proxyPort)", "DB_USER": LabNode.user, "DB_PASSWORD": LabNode.password,
                "DB_NAME": LabNode.schema,
            ]
            let path = Lab.repository + "/Tests/LabTests/Clients/" + script
            let result = try Lab.run(Lab.python, [path], environment: environment, expecting: nil)
            #expect(result.status == 0 && result.output.hasSuffix("fine"), "\(script): \(result.output.suffix(2_000))")
        }
    }
}

extension LabTests.SharedClusterTests {
    @Test func clientProgramsWorkThroughAFollowersProxy() throws {
        let follower = try #require(cluster.followers().first)
        try programs(follower)
        try requireNoTraceOfTheProxy(follower.proxyClient())
        // In gbk, the second byte of this character is no backslash.
        let session = try follower.proxyClient()
        for statement in ["SET NAMES utf8mb4", "SET character_set_client = gbk"] {
            try session.query(statement)
        }
        try session.query(unchecked: Array("SELECT '".utf8) + [0xBF, 0x5C] + Array("', @x := 7 -- '".utf8))
        #expect(try session.query("SELECT @x").scalar == "7")
        #expect(try session.query("SELECT COLLATION('a')").scalar?.hasPrefix("utf8mb4") == true)
        try cluster.requireEqual()
    }

    private func requireNoTraceOfTheProxy(_ session: SQLSession) throws {
        #expect(try session.query("SHOW WARNINGS").rows.isEmpty)
        // The same value a second time takes back what came in between.
        let charset = "character_set_connection = utf8mb4"
        for setting in [charset, "collation_connection = latin1_bin", charset] {
            try session.query("SET \(setting)")
            try session.query("SELECT 1")
        }
        #expect(try session.query("SELECT 'a' = 'A'").scalar == "1")
        for setting in ["max_join_size = 2", "sql_big_selects = 1", "max_join_size = 2"] {
            try session.query("SET \(setting)")
            try session.query("SELECT 1")
        }
        #expect(throws: SQLError.self) { try session.query("SELECT SUM(seq) FROM seq_1_to_100") }
    }

    private func programs(_ follower: LabNode) throws {
        let login = ["-h127.0.0.1", "-P\(follower.proxyPort)", "-u\(LabNode.user)", "-p\(LabNode.password)"]
        let output = try Lab.run(
            "mariadb", ["--no-defaults", "-N"] + login + [LabNode.schema],
            input: """
                CREATE TABLE c (id INT AUTO_INCREMENT PRIMARY KEY, s VARCHAR(40), b LONGBLOB);
                INSERT INTO c (s, b) VALUES ('é', REPEAT('x', 2000000));
                SELECT s, LENGTH(b) FROM c;
                START TRANSACTION; INSERT INTO c (s) VALUES ('gone'); ROLLBACK;
                SELECT COUNT(*) FROM c;
                """
        ).output
        #expect(output == "é\t2000000\n1\n")
        let dump = try Lab.run(
            "mariadb-dump", ["--no-defaults", "--single-transaction", "--routines"] + login + [LabNode.schema]
        ).output
        #expect(dump.contains("INSERT INTO `c`") && dump.contains("-- Dump completed"))
    }
}
