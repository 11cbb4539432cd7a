import ClusterCore
import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Backups, and the way back to any moment.
    @Suite struct BackupTests {
        /// `WOLFSCALE_RESTORES=20` for a longer run.
        private static let restores = ProcessInfo.processInfo.environment["WOLFSCALE_RESTORES"].flatMap(Int.init) ?? 2

        @Test func anyMomentCanBeRestoredExactly() throws {
            let folder = try Lab.makeFolder("backups")
            defer { try? FileManager.default.removeItem(atPath: folder) }
            try FileManager.default.createDirectory(atPath: folder + "/store", withIntermediateDirectories: true)
            let key = folder + "/key"
            try "3f9c1e7a5b2d8046c7e1a9f35d0b6284e8a2c4f6019b7d35a6c80e2f4b1d9357".write(
                toFile: key, atomically: true, encoding: .utf8)
            let settings = LabCluster.patientElections.merging([
                "proxy": ["enabled = true"],
                "backup": [
                    "destination = \"\(folder)/store\"", "log_interval_seconds = 1", "encryption_key_file = \"\(key)\"",
                ],
            ]) { $1 }
            try LabTests.withCluster("backups", settings: settings) { cluster in
                let leader = try cluster.leader()
                let client = try leader.client()
                try client.query("CREATE TABLE journal (id INT PRIMARY KEY, v VARBINARY(200))")
                // What the client has seen after each write: the number of rows is the state.
                var moments: [(gtid: String, rows: Int)] = []
                var rows = 0
                func write(_ count: Int) throws {
                    for _ in 0..<count {
                        rows += 1
                        try client.query("INSERT INTO journal VALUES (\(rows), RANDOM_BYTES(200))")
                        moments.append((try client.query("SELECT @@last_gtid").scalar ?? "", rows))
                    }
                }
                try write(50)
                let first: String = try Lab.eventually("the first backup is made without being asked for") {
                    try leader.status().backup?.lastCopy
                }
                moments = []
                try write(200)
                try cluster.command(leader, ["backup", "now"])
                try write(100)
                let last = try leader.status().log.committedLsn
                try Lab.eventually("the log is stored") {
                    try leader.status().backup?.loggedThroughLsn ?? 0 >= last
                }
                let list = try cluster.command(leader, ["backup", "list"])
                // A follower that joins while the leader makes the first copy makes one too.
                let copies = list.split(separator: "\n").filter { $0.contains("node-") }
                #expect((2...3).contains(copies.count) && copies.dropLast().contains { $0.contains(first) }, "\(list)")

                let seed = UInt64.random(in: 0 ... .max)
                Lab.tell("seed \(seed)")
                var generator = SplitMix64(seed: seed)
                let chosen = (0..<Self.restores).compactMap { _ in moments.randomElement(using: &generator) }
                for (index, moment) in ([moments[0]] + chosen).enumerated() {
                    let found = try restore(
                        cluster, to: moment.gtid, in: "\(folder)/restored-\(index)", key: key, "\(folder)/store")
                    #expect(found == moment.rows, "\(moment.gtid) has \(found) rows")
                }
                try bringBackATable(cluster, to: moments[60])
                // The agent's own environment must not reach the scratch server.
                let check = ["backup", "check", "--config", leader.configuration, "--directory", folder + "/check"]
                let bystander = folder + "/check/20260101"
                try FileManager.default.createDirectory(atPath: bystander, withIntermediateDirectories: true)
                try Lab.run(Lab.agent, check, environment: ["WOLFSCALE_NODE_DATA_DIR": leader.dataDirectory])
                #expect(FileManager.default.fileExists(atPath: leader.dataDirectory + "/mariadb"))
                #expect(rmdir(bystander) == 0, "a folder with a numeric name is no leftover")
                try interrupt(check, in: folder + "/check")

                // Without the key, and with a damaged object, nothing is taken for good.
                let arguments = ["restore", "--from", "\(folder)/store", "--data-dir", "\(folder)/none", "--inspect"]
                let refused = try Lab.run(Lab.agent, arguments, expecting: 1).output
                #expect(refused.contains("encrypt"), "\(refused)")
                let damaged = try #require(FileManager.default.subpaths(atPath: folder + "/store/log")?.sorted().last)
                let file = try #require(FileHandle(forUpdatingAtPath: folder + "/store/log/" + damaged))
                try file.seek(toOffset: 60)
                try file.write(contentsOf: Data([1, 2, 3, 4]))
                try file.close()
                let output = try Lab.run(Lab.agent, arguments + ["--key-file", key], expecting: 1).output
                #expect(output.contains("damaged"), "\(output)")
            }
        }

        /// A follower makes the copy, and has all events as `SLAVESIDE_DISABLED`.
        @Test func aRestoredClusterRunsTheEventsThatRan() throws {
            let folder = try Lab.makeFolder("backup-events")
            defer { try? FileManager.default.removeItem(atPath: folder) }
            try FileManager.default.createDirectory(atPath: folder + "/store", withIntermediateDirectories: true)
            let settings = LabCluster.patientElections.merging([
                "backup": ["destination = \"\(folder)/store\"", "log_interval_seconds = 1"]
            ]) { $1 }
            try LabTests.withCluster("events-live", nodes: 2, settings: settings) { cluster in
                let leader = try cluster.leader()
                let session = try leader.administrator(database: LabNode.schema)
                for name in ["runs", "rests"] {
                    try session.query("CREATE EVENT \(name) ON SCHEDULE EVERY 1 DAY DO DO 1")
                }
                try cluster.command(leader, ["backup", "now"])
                try session.query("ALTER EVENT rests DISABLE")
                let last = try leader.status().log.committedLsn
                try Lab.eventually("the change is stored") {
                    try leader.status().backup?.loggedThroughLsn ?? 0 >= last
                        && FileManager.default.contents(atPath: folder + "/store/events")?
                            .firstRange(of: Data("shop.rests".utf8)) != nil
                }
            }
            try LabTests.withCluster("events-restored", nodes: 0) { cluster in
                let node = try cluster.addNode()
                try cluster.command(node, ["restore", "--from", folder + "/store"])
                try node.start(.again)
                let session = try cluster.waitUntilWritable().administrator()
                try Lab.eventually("only the event runs that ran before") {
                    try session.query("SELECT name FROM mysql.event WHERE status = 'ENABLED'").rows == [["runs"]]
                }
            }
        }

        /// From a follower, while clients go on: the old rows come beside the present ones, and to all members.
        private func bringBackATable(_ cluster: LabCluster, to moment: (gtid: String, rows: Int)) throws {
            let leader = try cluster.leader()
            let client = try leader.client()
            try client.query("DELETE FROM journal WHERE id <= 5")
            let follower = try #require(try cluster.followers().first)
            let command = ["restore", "--table", "shop.journal", "--to-gtid", moment.gtid, "--as", "journal_old"]
            let output = try cluster.command(follower, command)
            #expect(output.contains("shop.journal_old has the \(moment.rows) rows"), "\(output)")
            #expect(try client.query("SELECT COUNT(*) FROM journal_old").scalar == "\(moment.rows)")
            let missing =
                "SELECT COUNT(*) FROM journal_old old WHERE NOT EXISTS (SELECT 1 FROM journal WHERE id = old.id)"
            #expect(try client.query(missing).scalar == "5")
            let refused = try cluster.command(follower, command, expecting: 1)
            #expect(refused.contains("nothing is overwritten"), "\(refused)")
            let accounts = "SELECT COUNT(*) FROM mysql.global_priv WHERE User LIKE 'wolfscale\\_restore%'"
            #expect(try leader.administrator().query(accounts).scalar == "0")
            _ = try cluster.requireEqual()
        }

        /// A check that is ended, as by `timeout`, leaves neither files nor a server behind.
        private func interrupt(_ check: [String], in folder: String) throws {
            let script = """
                folder=$1; shift
                "$@" & check=$!
                until ls "$folder"/*/run/mariadbd.sock; do kill -0 $check || exit 3; sleep 0.05; done
                kill $check; wait $check
                echo "exit $?, left: $(ls "$folder") $(pgrep -f "$folder/[0-9]+/")"
                """
            let output = try Lab.run("/bin/sh", ["-c", script, "sh", folder, Lab.agent] + check).output
            #expect(output.hasSuffix("exit 143, left:  \n"), "\(output)")
        }

        /// The server verifies every signature, and another client reads the bucket.
        @Test(.needs(.python("boto3"))) func aBucketHoldsTheSame() throws {
            let folder = try Lab.makeFolder("bucket")
            defer { try? FileManager.default.removeItem(atPath: folder) }
            try FileManager.default.createDirectory(atPath: folder + "/objects", withIntermediateDirectories: true)
            let port = try FreePort.take()
            let clients = Lab.repository + "/Tests/LabTests/Clients"
            let python = Lab.python
            let server = try Child([python, clients + "/s3server.py", "\(port)", folder + "/objects"])
            defer { server.end() }
            let address = "s3://test-bucket/shop?endpoint=http://127.0.0.1:\(port)"
            let credentials = ["AWS_ACCESS_KEY_ID": "test-key", "AWS_SECRET_ACCESS_KEY": "test-secret"]
            try LabTests.withCluster("bucket", nodes: 0) { cluster in
                let node = try cluster.addNode()
                try node.writeConfiguration(
                    LabCluster.patientElections.merging([
                        "backup": ["destination = \"\(address)\"", "log_interval_seconds = 1"]
                    ]) { $1 })
                try node.start(.bootstrap, environment: credentials)
                try cluster.waitUntilWritable()
                let inherited = try Lab.run("cat", ["/proc/\(try #require(node.databasePID))/environ"]).output
                #expect(!inherited.contains("test-secret"), "the database has the bucket's key")
                try node.client().query("CREATE TABLE journal (id INT PRIMARY KEY)")
                try Lab.eventually("the data is stored") {
                    try node.status().backup?.lastCopy != nil
                }
                try node.client().query("INSERT INTO journal VALUES (1)")
                let gtid = try node.client().query("SELECT @@gtid_binlog_pos").scalar ?? ""
                try Lab.eventually("the log is stored") {
                    let status = try node.status()
                    return status.backup?.loggedThroughLsn ?? 0 >= status.log.committedLsn
                }
                let list = try Lab.run(
                    python, [clients + "/s3list.py", "\(port)"], environment: credentials
                ).output
                #expect(
                    list.contains("shop/cluster") && list.contains("/record") && list.contains("shop/log/"), "\(list)")
                let found = try restore(
                    cluster, to: gtid, in: folder + "/restored", key: nil, address, environment: credentials)
                #expect(found == 1)
                let wrong = ["AWS_ACCESS_KEY_ID": "test-key", "AWS_SECRET_ACCESS_KEY": "wrong"]
                let refused = try Lab.run(
                    Lab.agent, ["backup", "list", "--config", node.configuration], environment: wrong, expecting: 1)
                #expect(refused.output.contains("SignatureDoesNotMatch"), "\(refused.output)")
            }
        }

        @Test(.needs(.minIO)) func backupsThatDeleteMarkersHideAreRestored() throws {
            let bucket = try MinIO()
            defer { bucket.remove() }
            try LabTests.withCluster("locked", nodes: 0) { cluster in
                let node = try cluster.addNode(
                    prefix: ["env"] + MinIO.credentials.map { "\($0)=\($1)" },
                    more: ["backup": ["destination = \"\(bucket.destination)\"", "log_interval_seconds = 1"]])
                try cluster.start(1)
                try node.client().query("CREATE TABLE t (id INT PRIMARY KEY) SELECT 7 AS id")
                try cluster.waitUntilBackedUp()
                #expect(try cluster.command(node, ["validate", "--production"]).contains("add a lifecycle rule"))
                #expect(try cluster.command(node, ["keys"]).contains("backups: 1"))
                let id = try #require(node.status().backup?.lastCopy)
                node.endAgent()
                for name in ["cluster", "stored", "copies/\(id)/record", "copies/\(id)/000001"] {
                    try bucket.delete(name)
                }
                #expect(try cluster.command(node, ["backup", "list"]).contains("--include-deleted"))
                #expect(try cluster.command(node, ["backup", "list", "--include-deleted"]).contains(id))
                #expect(
                    try cluster.restore(at: node, ["--include-deleted"], query: "SELECT id FROM shop.t").value == "7")
            }
        }

        @Test func backupsContinueWhenOldOnesCannotBeDeleted() throws {
            try LabTests.withCluster("unpruned", nodes: 0) { cluster in
                // Pruning takes this for a killed writer's file, and not even root can unlink a directory.
                let obstacle = cluster.folder + "/store/part.new"
                try Lab.run("sh", ["-c", "mkdir -p \(obstacle) && touch -d yesterday \(obstacle)"])
                let node = try cluster.addNode(more: [
                    "backup": ["destination = \"\(cluster.folder)/store\"", "keep = 1", "log_interval_seconds = 1"]
                ])
                try cluster.start(1)
                try cluster.waitUntilBackedUp()
                try cluster.command(node, ["backup", "now"])
                #expect(try cluster.objects(node, ["backup", "list"]).count == 2)
                #expect(try node.warnings().contains("old backups cannot be deleted"))
                rmdir(obstacle)
                try cluster.command(node, ["backup", "now"])
                #expect(try cluster.objects(node, ["backup", "list"]).count == 1 && node.warnings() == "")
            }
        }

        /// - Returns: how many rows the restored server has when it has applied everything.
        private func restore(
            _ cluster: LabCluster, to gtid: String, in directory: String, key: String?, _ store: String,
            environment: [String: String] = [:]
        ) throws -> Int {
            let arguments = ["restore", "--from", store, "--to-gtid", gtid, "--data-dir", directory, "--inspect"]
            let process = try Child(
                [Lab.agent] + arguments + (key.map { ["--key-file", $0] } ?? []), environment: environment)
            defer { process.end(SIGTERM) }
            return try Lab.eventually("\(gtid) is restored", within: .seconds(240), every: .milliseconds(200)) {
                let password = FileManager.default.contents(atPath: directory + "/run/agent-password")
                let session = try SQLSession(
                    SQLConfiguration(
                        address: .unix(directory + "/run/mariadbd.sock"), user: "wolfscale_agent",
                        password: password.map { String(decoding: $0, as: UTF8.self) }, connectTimeout: .seconds(30)))
                guard try session.query("SELECT @@read_only").scalar == "0" else { return nil }
                return Int(try session.query("SELECT COUNT(*) FROM shop.journal").scalar ?? "")
            }
        }
    }
}
