import Foundation
import LabSupport
import MariaDBClient
import Testing

@Suite(.serialized) struct PhysicalCopyTests {
    @Test(.needs(.program("garbd")))
    func aSeedUnderWritesAndDDLIsExactOverTLSAndALinkThatIsCut() throws {
        let files = try TestCertificates(host: "DNS:api")
        defer { files.remove() }
        let galera = [
            "tls_certificate = \"\(files.certificate)\"", "tls_private_key = \"\(files.key)\"",
            "tls_ca = \"\(files.ca)\"",
        ]
        let group =
            ";socket.ssl=yes;socket.ssl_cert=\(files.certificate);socket.ssl_key=\(files.key);socket.ssl_ca=\(files.ca)"
        let transfers = [
            "[sst]", "ssl-mode=VERIFY_IDENTITY", "tcert=\(files.certificate)", "tkey=\(files.key)", "tca=\(files.ca)",
            "compressor=gzip -1", "decompressor=gzip -d",
        ]
        let lab = try BridgeLab(
            name: "seed", nodes: 2, settings: ["galera": galera], serverOptions: transfers,
            timeouts: GaleraCluster.patient + group, wan: Line(delay: .milliseconds(5), bytesPerSecond: 2_000_000))
        try BridgeTests.run(lab) {
            try lab.a.start()
            try BigTable.fill(lab.a.nodes[0].client(), gigabytes: 0.01)
            try lab.a.nodes[0].execute("INSERT INTO mysql.wsrep_allowlist VALUES ('127.0.0.1')")
            try lab.agentA.start(.bootstrap)
            try lab.waitUntil(lab.agentA, is: "primary")
            lab.b.forget(lab.b.nodes[1])
            let load = try Self.startLoad(at: lab.a.nodes[0])
            defer { load.end() }

            try lab.b.nodes[0].wipe()
            let log = lab.folder + "/seed.log"
            let seed = try Child(
                [Lab.agent, "bridge", "seed", lab.joinAddress, "--datadir", lab.b.nodes[0].data], output: .file(log))
            defer { seed.end() }
            func output() throws -> String { try String(contentsOfFile: log, encoding: .utf8) }
            try Lab.eventually("files arrive", every: .milliseconds(10)) {
                !seed.isRunning
                    || FileManager.default.fileExists(atPath: lab.b.nodes[0].data + "/.wolfscale-seed/draft/ibdata1")
            }
            for line in lab.lines { line.cut() }
            let (status, said) = (seed.wait(), try output())
            try #require(status == 0, "\(said)")
            #expect(said.contains("the link is down"))
            load.end()

            try lab.startSeeded(lab.b)
            #expect(try lab.b.nodes[0].execute("SELECT ip FROM mysql.wsrep_allowlist").rows.isEmpty)
            try LabTests.requireRefusal(lab.agentB, ["start", "--bootstrap"], saying: ["must join"])
            try lab.agentB.start(.join(lab.joinAddress))
            try Self.requireFollowing(lab)
            #expect(!lab.tail(lab.agentA, lines: 100_000).contains("sending this site's data"))
            for node in lab.a.nodes { #expect(try node.execute("SELECT @@wsrep_sst_method").scalar == "mariabackup") }
        }
    }

    /// Such a seed also looks like a replica that has received everything.
    @Test(.needs(.program("garbd")))
    func aSeedOfASiteWithAnEmptyBinlogIsNotAdopted() throws {
        let lab = try BridgeLab(name: "empty-seed", nodes: 1, timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            try lab.a.start()
            try lab.a.nodes[0].execute(
                "SET wsrep_on = OFF, sql_log_bin = 0", "CREATE TABLE shop.t (id INT PRIMARY KEY)")
            try lab.agentA.start(.bootstrap)
            try lab.waitUntil(lab.agentA, is: "primary")
            try lab.seed(lab.b, [lab.joinAddress])
            try lab.startSeeded(lab.b)
            try lab.agentB.start(.join(lab.joinAddress))
            try lab.waitUntil(lab.agentB, is: "replica")
            let log = lab.tail(lab.agentB, lines: 100_000)
            #expect(log.contains("this site continues from its seed") && !log.contains("adopted"), "\(log)")
        }
    }

    @Test(.needs(.program("garbd")))
    func aSiteIsSeededFromAnOwnBackupAndAgainFromAStoredOne() throws {
        let store = try Lab.makeFolder("backups")
        defer { try? FileManager.default.removeItem(atPath: store) }
        let backup = ["destination = \"\(store)\"", "log_interval_seconds = 1", "method = \"auto\""]
        let lab = try BridgeLab(
            name: "own-seed", nodes: 1, settings: ["backup": backup], timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            try lab.a.start()
            let source = lab.a.nodes[0]
            try source.execute("SET GLOBAL wsrep_sst_method = 'rsync'")
            try lab.agentA.start(.bootstrap)
            try lab.waitUntil(lab.agentA, is: "primary")
            #expect(try lab.agentA.run("backup", "now").contains("it is logical, because"))
            try source.execute("SET GLOBAL wsrep_sst_method = 'mariabackup'")

            let load = try Self.startLoad(at: source, withDDL: false)
            defer { load.end() }
            let own = lab.folder + "/own"
            try source.runClient(
                "mariadb-backup", ["--backup", "--socket=\(source.folder)/s.sock", "--target-dir=\(own)"])
            // A node that does not pause reports a position beyond its rows.
            let copied = try String(contentsOfFile: Self.binlogInfo(in: own), encoding: .utf8).split(
                whereSeparator: \.isWhitespace)
            let later = try Lab.eventually("more is written") {
                try source.execute("SELECT @@gtid_binlog_pos").scalar.flatMap { $0 == copied[2] ? nil : $0 }
            }
            try "\(copied[0])\t\(copied[1])\t\(later)\n".write(
                toFile: Self.binlogInfo(in: own), atomically: true, encoding: .utf8)
            try Self.refusesDamagedCopies(of: own, lab)
            #expect(try lab.seed(lab.b, [lab.joinAddress, "--backup-dir", own]).contains("through GTID \(copied[2]),"))
            try LabTests.requireRefusal(
                lab.agentB, ["bridge", "seed", lab.joinAddress, "--datadir", lab.b.nodes[0].data],
                saying: ["is not empty"])
            try lab.startSeeded(lab.b)
            try lab.agentB.start(.join(lab.joinAddress))
            try lab.waitUntil(lab.agentB, is: "replica")

            try Lab.eventually("the standby site makes a physical backup") {
                try lab.agentA.run("backup", "now")
                let newest = try lab.agentA.listBackups().last
                return newest?.node == lab.agentB.id && newest?.method == "physical"
            }
            #expect(try !lab.agentB.run("backup", "list").contains("have not proved their position"))
            load.end()
            try Self.requireFollowing(lab)

            // The site's cluster is lost, and its agent keeps running.
            lab.b.nodes[0].kill()
            try lab.seed(lab.b, ["--from-backup", "--config", lab.agentB.configuration])
            try source.execute("INSERT INTO shop.events (n) VALUES (0)")
            try lab.startSeeded(lab.b)
            try Self.requireFollowing(lab)
            #expect(!lab.tail(lab.agentA, lines: 100_000).contains("sending this site's data"))
        }
    }

    @Test(.needs(.program("garbd")))
    func anEncryptedNodeWithAWildcardCertificateIsSeededAndRestored() throws {
        let files: TestCertificates = try TestCertificates()
        defer { files.remove() }
        try files.issue("DNS:*.db.example.com", name: "*.db.example.com")
        let keys: String = files.folder + "/keys"
        try "1;\(String(repeating: "ab", count: 32))\n".write(toFile: keys, atomically: true, encoding: .utf8)
        let store: String = files.folder + "/backups"
        try FileManager.default.createDirectory(atPath: store, withIntermediateDirectories: true)
        let lab: BridgeLab = try BridgeLab(
            name: "encrypted-seed", nodes: 1,
            settings: [
                "galera": ["tls_certificate = \"\(files.certificate)\"", "tls_private_key = \"\(files.key)\""],
                "backup": ["destination = \"\(store)\"", "log_interval_seconds = 1", "method = \"physical\""],
            ],
            serverOptions: [
                "plugin_load_add=file_key_management", "file_key_management_filename=\(keys)",
                "innodb_encrypt_tables=ON", "innodb_encrypt_log=ON", "[sst]", "ssl-mode=VERIFY_IDENTITY",
                "tcert=\(files.certificate)", "tkey=\(files.key)", "tca=\(files.ca)",
            ], timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            try lab.a.start()
            try lab.a.nodes[0].execute("CREATE TABLE shop.t (id INT PRIMARY KEY)", "INSERT INTO shop.t VALUES (7)")
            try lab.agentA.start(.bootstrap)
            try Lab.eventually("the first backup is complete") { try lab.agentA.status().backup?.lastCopy != nil }
            try lab.agentA.run("restore", "--table", "shop.t", "--as", "shop.old")
            #expect(try lab.a.nodes[0].execute("SELECT id FROM shop.old").scalar == "7")

            // The new node has its keys at another path than the donor, and its logs on another disk.
            let node: GaleraNode = lab.b.nodes[0]
            let logs: String = node.folder + "/logs"
            try FileManager.default.createDirectory(atPath: logs, withIntermediateDirectories: true)
            try FileManager.default.moveItem(atPath: keys, toPath: keys + ".moved")
            let moved: String = "file_key_management_filename=\(keys).moved"
            let places: [String] = ["innodb_log_group_home_dir", "innodb_data_home_dir", "aria_log_dir_path"]
            let path: String = node.folder + "/my.cnf"
            let lines: [String] = [try String(contentsOfFile: path, encoding: .utf8), "[mariadbd]", moved]
            try (lines + places.map { "\($0)=\(logs)" } + [""]).joined(separator: "\n")
                .write(toFile: path, atomically: true, encoding: .utf8)
            try LabTests.requireRefusal(lab.agentA, ["backup", "check"], saying: ["file_key_management_filename"])
            try Lab.run(
                Lab.agent, ["backup", "check", "--config", lab.agentA.configuration],
                environment: ["WOLFSCALE_DATABASE_SERVER_OPTIONS": moved], within: .seconds(120))
            try lab.seed(lab.b, ["--from-backup", "--config", lab.agentA.configuration, "--defaults-file", path])
            try lab.startSeeded(lab.b)
            #expect(try node.execute("SELECT id FROM shop.t").scalar == "7")

            lab.agentA.endAgent()
            try lab.agentA.start(.again)
            try Lab.eventually("status names the missing key") {
                try String(decoding: lab.agentA.http("GET", "/status").body, as: UTF8.self).contains(
                    "cannot restore its backups: data is encrypted")
            }
        }
    }

    private static func refusesDamagedCopies(of backup: String, _ lab: BridgeLab) throws {
        let damages = [
            "sed -i 's/partial = N/partial = Y/' *_info": "of all tables",
            "truncate -s 32K mysql/innodb_table_stats.ibd": "innodb_table_stats.ibd is truncated",
            "cp shop/swapped.frm shop/lost.frm": "lacks the data file of shop/lost",
        ]
        for (damage, message) in damages {
            let (copy, data) = (lab.folder + "/damaged", lab.folder + "/empty")
            try Lab.run(
                "bash", ["-ec", "rm -rf \(copy); mkdir -p \(data); cp -a \(backup) \(copy); cd \(copy); \(damage)"])
            try LabTests.requireRefusal(
                lab.agentB, ["bridge", "seed", lab.joinAddress, "--datadir", data, "--backup-dir", copy],
                saying: [message])
        }
    }

    /// The copy's `gtid_slave_pos` has a position that the bridge's empty log knows nothing of.
    @Test(.needs(.program("garbd")))
    func theFirstBackupOfAFormerReplicaRestores() throws {
        let store = try Lab.makeFolder("backups")
        defer { try? FileManager.default.removeItem(atPath: store) }
        let backup = ["destination = \"\(store)\"", "method = \"physical\""]
        let lab = try BridgeLab(
            name: "former-replica", nodes: 1, settings: ["backup": backup], timeouts: GaleraCluster.patient)
        try BridgeTests.run(lab) {
            try lab.a.start()
            try lab.a.nodes[0].execute(
                "CREATE TABLE shop.kept (id INT PRIMARY KEY)", "SET GLOBAL gtid_slave_pos = '77-7-7'")
            try lab.agentA.start(.bootstrap)
            try Lab.eventually("the first backup is complete") { try lab.agentA.status().backup?.lastCopy != nil }
            let tables = try lab.agentA.inspectBackup([]) { try $0.query("SHOW TABLES FROM shop LIKE 'kept'").rows }
            #expect(tables.value == [["kept"]])
            try Self.failsIfTheTemporaryServerCannotRun(lab)
        }
    }

    private static func failsIfTheTemporaryServerCannotRun(_ lab: BridgeLab) throws {
        let deep = lab.folder + "/" + String(repeating: "d", count: 60)
        try FileManager.default.createDirectory(atPath: deep, withIntermediateDirectories: true)
        let seed = ["bridge", "seed", "--from-backup", "--datadir"]
        try LabTests.requireRefusal(lab.agentA, seed + [deep], saying: ["or a symbolic link to this one"])
        try FileManager.default.createSymbolicLink(atPath: lab.folder + "/s", withDestinationPath: deep)
        try Lab.run(Lab.agent, seed + [lab.folder + "/s", "--config", lab.agentA.configuration], within: .seconds(120))
        #expect(FileManager.default.fileExists(atPath: deep + "/shop/kept.ibd"))

        let check = try Lab.run(
            Lab.agent, ["backup", "check", "--config", lab.agentA.configuration],
            environment: ["WOLFSCALE_DATABASE_SERVER_OPTIONS": "default_storage_engine=none"], expecting: 1,
            within: .seconds(120))
        #expect(check.output.contains("the restored server does not start"), "\(check.output)")
    }

    /// Inserts rows as long as it runs, and replaces a table after every twenty.
    private static func startLoad(at node: GaleraNode, withDDL: Bool = true) throws -> Child {
        try node.execute(
            "CREATE TABLE shop.events (id INT AUTO_INCREMENT PRIMARY KEY, n INT)",
            "CREATE TABLE shop.swapped (id INT PRIMARY KEY)")
        let swap =
            withDDL ? "CREATE OR REPLACE TABLE swapped (id INT PRIMARY KEY); INSERT INTO swapped VALUES (&);" : ""
        let script =
            "seq 1000000 | sed -e '0~20{s/.*/\(swap)/;b}' -e 's/.*/INSERT INTO events (n) VALUES (&); DO SLEEP(0.01);/'"
        let client =
            "mariadb --no-defaults --skip-ssl -h\(node.place.host) -P\(node.port) -u\(node.login.user) -p\(node.login.password) shop"
        let load = try Child(["bash", "-c", "exec \(client) < <(\(script))"], output: .file(node.folder + "/load.log"))
        try Lab.eventually("the load runs") { try node.execute("SELECT 1 FROM shop.events LIMIT 1").scalar != nil }
        return load
    }

    private static func requireFollowing(_ lab: BridgeLab) throws {
        try Lab.eventually("site B has the rows of site A") {
            let sums = try [lab.a, lab.b].map {
                try $0.nodes[0].execute("CHECKSUM TABLE shop.events, shop.swapped").rows
            }
            return try sums[0] == sums[1] && lab.agentB.status().database.state == "replica"
        }
    }

    private static func binlogInfo(in folder: String) throws -> String {
        let name = try FileManager.default.contentsOfDirectory(atPath: folder).first { $0.hasSuffix("_binlog_info") }
        return folder + "/" + (try #require(name))
    }
}
