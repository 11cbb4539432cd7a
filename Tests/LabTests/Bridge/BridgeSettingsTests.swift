import Foundation
import LabSupport
import MariaDBClient
import Probes
import ServerSettings
import Testing

/// Each setting of the servers works on a bridge, or is named beforehand. `scripts/chaos.sh settings` tries them all.
@Suite(.serialized)
struct BridgeSettingsTests {
    private func run(_ agent: LabNode, _ words: String..., expecting status: Int32? = 0) throws -> String {
        try Lab.run(Lab.agent, words + ["--config", agent.configuration], expecting: status, within: .seconds(120))
            .output
    }

    @Test func settingsAreClassifiedCheckedAndSupported() throws {
        let destination = try Lab.makeFolder("settings-backups")
        defer { try? FileManager.default.removeItem(atPath: destination) }
        let backup = [
            "destination = \"\(destination)\"", "method = \"logical\"", "log_interval_seconds = 1", "check_days = 0",
        ]
        let lab = try BridgeLab(
            name: "bridge-settings", nodes: 1, settings: ["wal": ["max_fragment_kb = 64"], "backup": backup],
            serverOptions: ["default_week_format=3"], timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            try lab.startClusters()
            let a = lab.a.nodes[0]
            try theCatalogHasEverythingThatIsInstalled(a)
            try loadTimeZone("Europe/Berlin", into: a, in: lab.folder)
            try a.execute("SET GLOBAL binlog_row_image = MINIMAL, log_bin_compress = ON, log_bin_compress_min_len = 10")

            try a.execute("SET GLOBAL slave_run_triggers_for_rbr = ENFORCE")
            #expect(
                try run(lab.agentA, "start", "--bootstrap", expecting: 1).contains(
                    "slave_run_triggers_for_rbr is ENFORCE"))
            try a.execute("SET GLOBAL slave_run_triggers_for_rbr = NO")
            try lab.agentA.start(.bootstrap)
            try lab.waitUntil(lab.agentA, is: "primary")
            try aSiteWithOtherTableNamesIsRefused(lab)

            try lab.b.restart(lab.b.addNode())
            try lab.agentB.start(.join(lab.joinAddress))
            try lab.waitUntil(lab.agentB, is: "replica")
            try theStandbyGetsWhatItNeedsAndNoMore(lab)
            try aRunningBridgeOnlyWarns(lab)
            // This comes last, because Galera's other nodes run its DDL in their own time zone, and then differ.
            try aRestoreHasTheNodesSettingsAndZones(lab)
        }
    }

    private func theCatalogHasEverythingThatIsInstalled(_ node: GaleraNode) throws {
        let settings = try NodeSettings(node.administrator())
        let variables = try node.execute("SELECT LOWER(VARIABLE_NAME) FROM information_schema.SYSTEM_VARIABLES").rows
        let scripts = try Lab.run("cat", ["/usr/bin/wsrep_sst_common", "/usr/bin/wsrep_sst_mariabackup"]).output
        let help = try Lab.run("mariadb-backup", ["--no-defaults", "--help"]).output
        let options =
            scripts.matches(of: /\((?:parse_cnf|in_config) \S+ '?([a-z-]+)/).map(\.1)
            + help.matches(of: /\n  (?:-., )?--([a-z0-9_-]+)/).map(\.1)
        let installed: [SettingFamily.Kind: [String]] = [
            .variable: variables.compactMap { $0[0] }, .providerOption: Array(settings.providerOptions.keys),
            .transferOption: options.map { $0.replacingOccurrences(of: "-", with: "_") },
            .systemTable: settings.systemTables,
        ]
        for (kind, names) in installed {
            #expect(names.count > 30, "the \(kind.rawValue)s were not found")
            #expect(
                names.filter { SettingCatalog.family(of: $0, kind) == nil } == [],
                "classify these in Sources/ServerSettings")
        }
    }

    private func loadTimeZone(_ zone: String, into node: GaleraNode, in folder: String) throws {
        let script = folder + "/zone.sql"
        try Lab.run("sh", ["-c", "mariadb-tzinfo-to-sql /usr/share/zoneinfo/\(zone) \(zone) >\(script)"])
        try node.runClient("mariadb", ["--abort-source-on-error", "mysql", "-e", "source \(script)"])
    }

    private func aSiteWithOtherTableNamesIsRefused(_ lab: BridgeLab) throws {
        let b = lab.b.nodes[0]
        let file = b.data + "/../my.cnf"
        let options = try String(contentsOfFile: file, encoding: .utf8)
        try (options + "\n[mariadbd]\nlower_case_table_names=1\n").write(
            toFile: file, atomically: true, encoding: .utf8)
        try lab.b.stopAndRestart(b)
        #expect(
            try run(lab.agentB, "join", lab.joinAddress, expecting: 1).contains(
                "lower_case_table_names is '1' instead of '0'"))
        try options.write(toFile: file, atomically: true, encoding: .utf8)
        try lab.b.stopAndRestart(b)
    }

    private func theStandbyGetsWhatItNeedsAndNoMore(_ lab: BridgeLab) throws {
        let a = lab.a.nodes[0]
        try a.execute(
            "INSERT INTO mysql.wsrep_allowlist VALUES ('127.0.0.1'), ('127.0.0.9')", "CREATE DATABASE store",
            "USE store",
            "CREATE TABLE t (id INT PRIMARY KEY, note TEXT)", "CREATE SEQUENCE `größe` NOCACHE", "DO NEXTVAL(`größe`)",
            "INSERT INTO t VALUES (NEXTVAL(`größe`), '')", "BEGIN",
            "INSERT INTO t SELECT NEXTVAL(`größe`), TO_BASE64(RANDOM_BYTES(1000)) FROM seq_1_to_200",
            "DELETE FROM t WHERE id = 2",
            "COMMIT", "SET time_zone = 'Europe/Berlin'", "ALTER TABLE t ADD paid TIMESTAMP NULL")
        try lab.waitUntilEqualPositions(from: lab.a)
        for node in lab.b.nodes {
            let row = try node.execute(
                """
                SELECT (SELECT COUNT(*) FROM store.t), (SELECT next_not_cached_value FROM store.`größe`), \
                (SELECT COUNT(*) FROM mysql.wsrep_allowlist), CONVERT_TZ('2026-07-01 10:00', '+00:00', 'Europe/Berlin')
                """
            ).rows.first
            #expect(row == ["200", "203", "0", "2026-07-01 12:00:00"])
        }
        // The DELETE is in a later fragment of its transaction, and the ALTER is compressed.
        for (words, line) in [("DELETE FROM t", "DELETE store.t"), ("ALTER TABLE t", "ADD paid")] {
            #expect(try run(lab.agentB, "wal", "inspect", "--find", words).contains(line))
        }

        try lab.b.nodes[0].execute("INSERT INTO mysql.wsrep_allowlist VALUES ('127.0.0.1')")
        try Lab.eventually("the standby's own list is accepted") {
            lab.tail(lab.agentB, lines: 500).contains("has logged maintenance")
        }
    }

    private func aRestoreHasTheNodesSettingsAndZones(_ lab: BridgeLab) throws {
        let a = lab.a.nodes[0]
        try a.execute("CREATE TABLE store.days (day DATE PRIMARY KEY)", "INSERT INTO store.days VALUES ('2027-01-01')")
        _ = try run(lab.agentA, "backup", "now")
        try loadTimeZone("Asia/Tokyo", into: a, in: lab.folder)
        try a.execute(
            "SET time_zone = 'Asia/Tokyo'",
            "ALTER TABLE store.days ADD week INT DEFAULT (WEEK(day)), ADD paid TIMESTAMP NULL DEFAULT '2020-06-01 12:00:00'"
        )
        let gtid = try lab.agentA.archiveLog(of: a)
        _ = try run(lab.agentA, "restore", "--table", "store.days", "--as", "store.restored", "--to-gtid", gtid)
        #expect(try a.execute("SELECT week FROM store.restored").scalar == "53")
    }

    private func aRunningBridgeOnlyWarns(_ lab: BridgeLab) throws {
        for node in lab.b.nodes { try node.execute("SET GLOBAL wsrep_osu_method = RSU, innodb_strict_mode = OFF") }
        try Lab.eventually("both agents warn", every: .milliseconds(500)) {
            try lab.agentB.warnings().contains("wsrep_osu_method is RSU")
                && lab.agentA.warnings().contains("innodb_strict_mode is 'OFF' instead of 'ON'")
        }
        #expect(try run(lab.agentB, "validate").contains("wsrep_osu_method is RSU"))
        try Lab.eventually("the bridge is healthy nevertheless") { try run(lab.agentA, "status").hasPrefix("Healthy") }
        for node in lab.b.nodes { try node.execute("SET GLOBAL wsrep_osu_method = TOI, innodb_strict_mode = ON") }
    }
}
