import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// `wolfscale upgrade next` on every host, after the packages of another release were installed there.
    @Suite struct UpgradeTests {
        private struct Plan: Decodable {
            struct Host: Decodable { var steps: [String] }
            var next: String?
            var hosts: [Host]
        }

        /// Two things that are not of this release: the version that the server states, and the system tables of one host.
        @Test func aClusterIsUpgradedHostByHostWhileWritesGoOn() throws {
            try LabTests.withCluster("upgrade", nodes: 0) { cluster in
                for _ in 1...3 {
                    let node = try cluster.addNode()
                    node.programs = node.folder + "/programs"
                }
                try cluster.start(3)
                try FailoverProbe.prepare(cluster)
                let probe = FailoverProbe(cluster: cluster, firstID: 1)
                probe.start()
                defer { probe.stop() }
                try Lab.eventually("writes are going on") { probe.successCount > 100 }
                let begun = Workload.now

                let leader = try cluster.leader()
                let release = try NextRelease()
                for node in cluster.nodes { try release.install(on: node) }
                let old = try #require(cluster.followers().first)
                try "10.6.21-MariaDB".write(
                    toFile: old.dataDirectory + "/mariadb/mysql_upgrade_info", atomically: true, encoding: .utf8)
                // Whose turn it is can change until every agent has reported its new release to all others.
                try Lab.eventually("all agents see what is installed") {
                    try cluster.nodes.allSatisfy { try plan(cluster, $0).hosts.allSatisfy { $0.steps == ["restart"] } }
                }

                var order: [String] = []
                while let id = try plan(cluster, leader).next {
                    let node = try #require(cluster.nodes.first { $0.id == id })
                    if order.isEmpty { try interrupt(node) }
                    let output = try cluster.command(node, ["upgrade", "next", "--yes"])
                    print(output)
                    try #require(try release.runs(on: node), "\(id) does not run \(release.version): \(output)")
                    // The others hear of it half a second later.
                    if order.last != id { order.append(id) }
                }
                #expect(order.count == 3 && order.last == leader.id, "the leader comes last: \(order)")
                // MariaDB 11 has given the file another name.
                let marks = ["mysql", "mariadb"].compactMap { name in
                    FileManager.default.contents(atPath: old.dataDirectory + "/mariadb/\(name)_upgrade_info")
                }
                #expect(
                    marks.contains { !String(decoding: $0, as: UTF8.self).hasPrefix("10.6") }, "mariadb-upgrade has run"
                )

                let count = probe.successCount
                try Lab.eventually("writes go on") { probe.successCount > count + 100 }
                let pause = try #require(probe.gap(since: begun))
                print("the longest pause of writes during the upgrade: \(Int(pause)) ms")
                // As long as a busy machine may stand still. Writes would pause for longer if they waited for each host's upgrade.
                #expect(pause < 30_000)
                probe.stop()
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
                for node in cluster.nodes {
                    let verdict = try probe.check(node)
                    #expect(verdict.lost == 0 && verdict.phantom == 0, "\(node.id): \(verdict)")
                }
            }
        }

        /// `WOLFSCALE_LAB_PREVIOUS` is the program of an earlier release.
        @Test(.needs(.previousRelease)) func agentsOfAnEarlierReleaseAreReplacedWhileWritesGoOn() throws {
            let previous = try #require(ProcessInfo.processInfo.environment["WOLFSCALE_LAB_PREVIOUS"])
            try LabTests.withCluster("upgrade-agents", nodes: 0, settings: LabCluster.patientProxied) { cluster in
                let store = cluster.folder + "/store"
                try FileManager.default.createDirectory(atPath: store, withIntermediateDirectories: true)
                let backup = ["backup": ["destination = \"\(store)\"", "log_interval_seconds = 1"]]
                for _ in 1...3 { try cluster.addNode(more: backup).agent = previous }
                try cluster.start(3)
                try Workload.prepare(cluster)
                try cluster.leader().client().query("CREATE TABLE calls (id BIGINT PRIMARY KEY, v INT)")
                try cluster.command(cluster.leader(), ["backup", "now"])
                let made = try cluster.command(
                    cluster.leader(), ["token", "create", "--role", "write", "--name", "old"])
                let token = try #require(made.split(separator: "\n").first { $0.hasPrefix("wolfscale_") })
                try Lab.eventually("every member has the token") {
                    cluster.nodes.allSatisfy { cluster.tail($0, lines: 1_000).contains("has a new token: old") }
                }
                let workload = Workload(cluster: cluster, clients: 3, route: .proxies, restMicroseconds: 100_000)
                workload.start()
                defer { workload.stop() }
                for node in cluster.nodes.reversed() {
                    node.endAgent()
                    node.agent = Lab.agent
                    try node.start(.again)
                    // Old members pass requests on to a new leader, and new ones to an old leader.
                    for leader in [node, cluster.nodes[0]] {
                        try cluster.switchOver(to: leader)
                        try cluster.waitUntilComplete(allowingLag: true)
                        for asked in cluster.nodes {
                            try requireCalls(at: asked, token: token, programs: [previous, Lab.agent])
                        }
                    }
                }
                workload.stop()
                try cluster.requireEqual()
                let verdict = try workload.check(cluster.leader())
                print("during the upgrade: \(verdict)")
                #expect(verdict.isClean && verdict.acknowledged > 20)
                try cluster.command(cluster.nodes[0], ["backup", "check", "--directory", cluster.folder + "/check"])
            }
        }

        private func requireCalls(at node: LabNode, token: Substring, programs: [String]) throws {
            let calls = [
                ("/write/insert", #"{"table": "calls", "values": {"v": 1}}"#),
                ("/query", #"{"sql": "SELECT 1", "consistency": "leader"}"#), ("/status", nil), ("/cluster", nil),
                ("/events", nil), ("/metrics", nil),
            ]
            for (path, body) in calls {
                let curl =
                    ["-sS", "-m", "60", "--fail-with-body", "\(node.host):\(node.apiPort)\(path)"]
                    + (body.map { ["--json", $0] } ?? [])
                try Lab.run("curl", curl)
                try Lab.run("curl", curl + ["-H", "Authorization: Bearer \(token)"])
            }
            for program in programs {
                for command in [["status"], ["members"], ["switchover", "--dry-run"]] {
                    try Lab.run(program, command + ["--config", node.configuration])
                }
            }
        }

        @Test func theOnlyDatabaseIsUpgradedInOrder() throws {
            try LabTests.withCluster("upgrade-one", nodes: 0) { cluster in
                let node = try cluster.addNode()
                node.programs = node.folder + "/programs"
                try cluster.start(1)
                try node.client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                let release = try NextRelease()
                try release.install(on: node)
                try cluster.command(node, ["upgrade", "next", "--yes"])
                try cluster.waitUntilWritable()
                #expect(try release.runs(on: node))
                #expect(try node.client().query("INSERT INTO t VALUES (1)").affectedRows == 1)
                // A kill would have needed a recovery, which a newer series may refuse.
                let log = try String(contentsOfFile: node.dataDirectory + "/mariadbd.err", encoding: .utf8)
                #expect(!log.contains("Starting crash recovery"))
            }
        }

        private func plan(_ cluster: LabCluster, _ node: LabNode) throws -> Plan {
            let output = try cluster.command(node, ["upgrade", "plan", "--json"])
            let json = try #require(output.split(separator: "\n").last { $0.hasPrefix("{") })
            return try JSONDecoder().decode(Plan.self, from: Data(json.utf8))
        }

        /// Somebody presses Ctrl-C on the way.
        private func interrupt(_ node: LabNode) throws {
            try Lab.run(
                "timeout", ["2", Lab.agent, "upgrade", "next", "--yes", "--config", node.configuration], expecting: nil)
        }
    }
}

/// The release after the machine's own: the programs in the folder `WOLFSCALE_LAB_NEXT`, or the same ones under the next number.
struct NextRelease {
    let version: String
    /// Name → text of a script that runs it.
    private let programs: [String: String]

    init() throws {
        if let folder = ProcessInfo.processInfo.environment["WOLFSCALE_LAB_NEXT"] {
            version = try Self.number(of: folder + "/mariadbd").text + "-MariaDB"
            let names = try FileManager.default.contentsOfDirectory(atPath: folder)
            programs = Dictionary(uniqueKeysWithValues: names.map { ($0, "exec \(folder)/\($0) \"$@\"") })
            return
        }
        let number = try Self.number(of: "mariadbd")
        version = "\(number.series).\(number.patch + 1)-MariaDB"
        programs = [
            "mariadbd": """
            if [ "$1" = --version ]; then echo "mariadbd  Ver \(version) for a lab"; exit; fi
            exec \(try Self.find("mariadbd")) "$@" --version=\(version)
            """,
            // It compares the server's version with its own.
            "mariadb-upgrade": "exec \(try Self.find("mariadb-upgrade")) \"$@\" --skip-version-check",
        ]
    }

    private static func number(of program: String) throws -> (series: String, patch: Int, text: String) {
        let output = try Lab.run(program, ["--version"]).output
        let number = try #require(output.firstMatch(of: /Ver (\d+\.\d+)\.(\d+)-MariaDB/))
        return (String(number.1), try #require(Int(number.2)), "\(number.1).\(number.2)")
    }

    private static func find(_ name: String) throws -> String {
        try Lab.run("sh", ["-c", "command -v \(name)"]).output.trimmingCharacters(in: .whitespacesAndNewlines)
    }

    /// As a package does it: under the server that runs.
    func install(on node: LabNode) throws {
        let folder = try #require(node.programs)
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        for (name, text) in programs { try Lab.writeScript("#!/bin/sh\n\(text)\n", to: "\(folder)/\(name)") }
    }

    func runs(on node: LabNode) throws -> Bool {
        try node.administrator().query("SELECT @@version").scalar?.hasPrefix(version) == true
    }
}
