import Foundation
import LabSupport
import MariaDBClient
import Testing

@Suite(.serialized) struct BridgeRestoreObstacleTests {
    @Test func aRestoreHasAWayPastWhateverIsUnrelatedOrCannotBeReplayed() throws {
        let store = try Lab.makeFolder("backups")
        defer { try? FileManager.default.removeItem(atPath: store) }
        let backup = ["destination = \"\(store)\"", "log_interval_seconds = 1"]
        let lab = try BridgeLab(
            name: "obstacles", nodes: 1, settings: ["backup": backup], timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            try lab.a.start()
            let (node, agent, elsewhere) = (lab.a.nodes[0], lab.agentA, lab.folder + "/disk2")
            try FileManager.default.createDirectory(atPath: elsewhere, withIntermediateDirectories: true)
            try node.execute(
                "USE shop", "CREATE TABLE customers (id INT PRIMARY KEY)", "INSERT INTO customers VALUES (1), (2)",
                "CREATE TABLE orders (id INT PRIMARY KEY, customer INT REFERENCES customers (id))",
                "CREATE TABLE archive (id INT PRIMARY KEY) DATA DIRECTORY '\(elsewhere)'",
                "INSERT INTO archive VALUES (1)",
                "CREATE TABLE flows (id INT PRIMARY KEY) ENGINE=Aria", "CREATE TABLE swapped (id INT PRIMARY KEY)",
                "CREATE TRIGGER noted AFTER INSERT ON orders FOR EACH ROW INSERT INTO archive VALUES (NEW.id + 100)",
                """
                CREATE TABLE prices (id INT PRIMARY KEY, since BIGINT UNSIGNED AS ROW START, till BIGINT UNSIGNED AS ROW END, \
                PERIOD FOR SYSTEM_TIME (since, till)) WITH SYSTEM VERSIONING
                """, "INSERT INTO prices (id) VALUES (1)")
            try agent.start(.bootstrap)
            try lab.waitUntil(agent, is: "primary")
            let notes = try agent.run("backup", "now")
            #expect(notes.contains("shop.flows") && notes.contains("the history of shop.prices"), "\(notes)")

            // The log lacks this table, so the statement after it cannot be replayed.
            try node.execute(
                "SET SESSION wsrep_on = OFF, sql_log_bin = 0", "CREATE TABLE shop.unlogged (id INT PRIMARY KEY)")
            try node.execute(
                "USE shop", "ALTER TABLE unlogged ADD n INT", "INSERT INTO orders VALUES (1, 1), (2, 2)",
                "DELETE FROM orders WHERE id = 1")
            _ = try agent.archiveLog(of: node)
            let restored = try agent.run("restore", "--table", "shop.orders", "--table", "shop.flows", "--as", "old")
            #expect(
                restored.contains("old.orders has the 1 rows") && restored.contains("shop.flows uses Aria"),
                "\(restored)")

            let failure = try Lab.run(Lab.agent, ["backup", "check", "--config", agent.configuration], expecting: 1)
                .output
            #expect(failure.contains("ALTER TABLE unlogged ADD n INT"), "\(failure)")
            let gtid = String(try #require(failure.firstMatch(of: /--skip-gtid ([0-9-]+)/), "\(failure)").1)
            let query =
                "SELECT (SELECT COUNT(*) FROM shop.archive), (SELECT COUNT(*) FROM shop.prices), (SELECT COUNT(*) FROM shop.swapped)"
            try node.execute("INSERT INTO shop.swapped VALUES (1)")
            _ = try agent.archiveLog(of: node)
            let counts = try agent.inspectBackup(["--skip-gtid", gtid, "--skip-table", "shop.swapped"]) {
                try $0.query(query).rows
            }
            let whole = try agent.inspectBackup(["--skip-gtid", gtid, "--skip-table", "shop.customers"]) {
                try $0.query("SELECT id FROM shop.orders").rows
            }
            #expect(whole.value == [["2"]])
            try LabTests.requireRefusal(
                agent, ["restore", "--table", "shop.orders", "--as", "shop.x", "--skip-table", "shop.typo"],
                saying: ["has no table shop.typo"])
            #expect(counts.value == [["3", "1", "0"]])
            #expect(
                try FileManager.default.subpathsOfDirectory(atPath: elsewhere).sorted() == ["shop", "shop/archive.ibd"])
            try backsUpWhileATableIsSwapped(lab)
            try restoresAChildWithoutRenameTable(lab)
        }
    }

    /// `RENAME TABLE` would let the application's writes to the parent deadlock another node.
    private func restoresAChildWithoutRenameTable(_ lab: BridgeLab) throws {
        let node = lab.a.nodes[0]
        try node.execute("SET SESSION wsrep_on = OFF, sql_log_bin = 0", "DROP TABLE shop.orders")
        func renames() throws -> [[String?]] { try node.execute("SHOW GLOBAL STATUS LIKE 'Com_rename_table'").rows }
        let before = try renames()
        try lab.agentA.run("restore", "--table", "shop.orders")
        #expect(try renames() == before)
        #expect(try node.execute("SELECT id FROM shop.orders").rows == [["2"]])
        #expect(throws: SQLError.self) { try node.execute("DELETE FROM shop.customers") }
    }

    private func backsUpWhileATableIsSwapped(_ lab: BridgeLab) throws {
        let node = lab.a.nodes[0]
        try node.execute("CREATE TABLE shop.spare LIKE shop.swapped")
        let swaps = "yes 'RENAME TABLE swapped TO t, spare TO swapped, t TO spare; DO SLEEP(1);'"
        let client =
            "mariadb --no-defaults --skip-ssl -h\(node.place.host) -P\(node.port) -u\(node.login.user) -p\(node.login.password) shop"
        let load = try Child(["bash", "-c", "exec \(client) < <(\(swaps))"], output: .file(node.folder + "/load.log"))
        defer { load.end() }
        for _ in 0..<4 { try lab.agentA.run("backup", "now") }
        #expect(load.isRunning)
    }
}
