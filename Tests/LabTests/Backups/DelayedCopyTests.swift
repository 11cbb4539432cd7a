import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Brings a dropped table back from a delayed member, by running the commands of docs/run/delayed.md.
    @Suite struct DelayedCopyTests {
        /// Small fragments, so that the transaction before the mistake has several.
        private static let settings: [String: [String]] = ["wal": ["max_fragment_kb = 64"]]

        @Test func aDroppedTableComesBackFromADelayedSite() throws {
            let lab: BridgeLab = try BridgeLab(
                name: "delayed-site", nodes: 1, settings: Self.settings, timeouts: GaleraCluster.patient)
            try BridgeTests.run(lab) {
                try setDelay(3_600, at: lab.agentB)
                try lab.start()
                let (primary, delayed): (GaleraNode, GaleraNode) = (lab.a.nodes[0], lab.b.nodes[0])
                let drill: Drill = Drill(
                    member: lab.agentB, leader: lab.agentA, primary: try primary.client(),
                    delayed: { try delayed.client() },
                    ports: (primary.port, delayed.port))
                try drill.run()
                #expect(try drill.wolfscale("switchover --yes", expecting: 1).contains("wolfscale delay suspend"))

                lab.agentB.endAgent()
                try setDelay(3, at: lab.agentB)
                try lab.agentB.start(.again)
                try drill.awaitBacklog()
                try drill.requireRowsArriveLate(by: .seconds(3))
                try drill.suspendAndCompare()
                try lab.switchOver(to: lab.agentB, at: lab.agentA)
            }
        }

        /// A primary site stops shipping when its log is full, so it must not keep what a delayed site has stored.
        @Test func aBacklogBeyondTheSizeLimitBurdensOnlyTheDelayedSite() throws {
            let lab: BridgeLab = try BridgeLab(
                name: "delayed-backlog", nodes: 1, settings: ["wal": ["max_size_mb = 64", "segment_size_mb = 4"]],
                timeouts: GaleraCluster.patient)
            try BridgeTests.run(lab) {
                try setDelay(3_600, at: lab.agentB)
                try lab.start()
                let client: SQLSession = try lab.a.nodes[0].client()
                try client.query("CREATE TABLE noise (id INT PRIMARY KEY AUTO_INCREMENT, bytes BLOB)")
                for _ in 1...20 {
                    try client.query("INSERT INTO noise (bytes) SELECT RANDOM_BYTES(1024 - seq % 2) FROM seq_1_to_4400")
                }
                try Lab.eventually("the delayed site has stored it all, and warns", within: .seconds(40)) {
                    let (bytes, warnings): (Double, String) = (
                        try lab.agentB.metric("wolfscale_log_size_bytes"), try lab.agentB.warnings()
                    )
                    if bytes > 80 * 1_048_576, warnings.contains("exceed wal.max_size_mb") { return true }
                    throw LabError("its log has \(bytes) bytes, and it warns: \(warnings)")
                }
                try Lab.eventually("the primary site has purged its log") {
                    try lab.agentA.metric("wolfscale_log_size_bytes") <= 64 * 1_048_576
                }
                #expect(try lab.agentB.metric("wolfscale_log_first_lsn") < lab.agentA.metric("wolfscale_log_first_lsn"))
                #expect(try lab.b.nodes[0].client().query("SHOW TABLES LIKE 'noise'").rows.isEmpty)
            }
        }

        @Test func aDroppedTableComesBackFromADelayedFollower() throws {
            let settings: [String: [String]] = LabCluster.patientProxied.merging(Self.settings) { $0 + $1 }
            try LabTests.withCluster("delayed-follower", nodes: 1, settings: settings) { cluster in
                let leader: LabNode = cluster.nodes[0]
                let follower: LabNode = try cluster.addNode(more: [
                    "node": ["role = \"learner\""], "replication": ["delay_seconds = 3600"],
                ])
                try follower.start(.join(leader.address))
                try Lab.eventually("the follower runs") { try follower.status().database.state == "replica" }
                let drill: Drill = Drill(
                    member: follower, leader: leader, primary: try leader.client(), delayed: { try follower.client() },
                    ports: (leader.databasePort, follower.databasePort))
                try drill.run()
                // The proxy of a delayed member reads at the leader.
                #expect(try follower.proxyClient().query("SELECT COUNT(*) FROM later").scalar == "1")
                #expect(try drill.wolfscale("members role node-2 voter", expecting: 1).contains("is delayed"))
                #expect(try cluster.command(leader, ["verify"]).contains("not compared: node-2"))

                // A hold that is ordered while the agent is stopped keeps back what has become due meanwhile.
                follower.endAgent()
                try setDelay(1, at: follower)
                #expect(try drill.wolfscale("delay hold").contains("The agent is stopped"))
                try follower.start(.again)
                try Lab.eventually("the follower runs again") { try follower.status().database.state == "replica" }
                #expect(try drill.wolfscale("rebuild node-2 --yes", expecting: 1).contains("is held"))
                #expect(try follower.client().query("SHOW TABLES LIKE 'later'").rows.isEmpty)
                try drill.wolfscale("delay resume")
                try drill.awaitBacklog()
                try drill.requireRowsArriveLate(by: .seconds(1))
                try drill.suspendAndCompare()
            }
        }

        private func setDelay(_ seconds: Int, at node: LabNode) throws {
            let text: String = try String(contentsOfFile: node.configuration, encoding: .utf8)
            try text.replacing(/delay_seconds = \d+\n/, with: "")
                .replacing("[replication]\n", with: "[replication]\ndelay_seconds = \(seconds)\n")
                .write(toFile: node.configuration, atomically: true, encoding: .utf8)
        }
    }
}

/// Drops a table at the primary, and follows the manual at a member that is delayed by an hour.
private struct Drill {
    let member: LabNode
    let leader: LabNode
    let primary: SQLSession
    let delayed: () throws -> SQLSession
    let ports: (primary: Int, delayed: Int)

    func run() throws {
        try primary.query("CREATE TABLE orders (id INT PRIMARY KEY, note LONGTEXT)")
        for id in 1...20 { try primary.query("INSERT INTO orders VALUES (\(id), 'order \(id)')") }
        try primary.query("INSERT INTO orders SELECT id + 100, REPEAT(MD5(id), 1000) FROM orders")
        let before: String? = try checksum(at: primary)
        try primary.query("DROP TABLE orders")
        try primary.query("CREATE TABLE later (id INT PRIMARY KEY)")
        try primary.query("INSERT INTO later VALUES (1)")
        try Lab.eventually("the delayed member has stored the log") {
            try wolfscale("wal inspect --find 'INSERT INTO later'").contains("--before")
        }
        try Lab.eventually("the delayed member is healthy, and has no lag") {
            try wolfscale("status").hasPrefix("Healthy") && member.metric("wolfscale_log_apply_lag_seconds") == 0
        }
        #expect(try member.metric("wolfscale_delay_backlog_entries") > 20)
        for (route, status) in [("/health", 200), ("/health/readable", 503), ("/health/replica", 503)] {
            #expect(try member.http("GET", route).status == status, "\(route)")
        }

        try followManual()

        #expect(try checksum(at: primary) == before)
        #expect(try primary.query("SELECT COUNT(*) FROM orders").scalar == "40")
        #expect(try primary.query("SELECT COUNT(*) FROM later").scalar == "1")
        #expect(try delayed().query("SHOW TABLES LIKE 'later'").rows.isEmpty)
        #expect(try member.metric("wolfscale_delay_held") == 0)
    }

    /// Runs every command of the section in order. Only the GTID differs: it is the one that the search has printed.
    private func followManual() throws {
        let page: String = try String(contentsOfFile: Lab.repository + "/docs/run/delayed.md", encoding: .utf8)
        let section: Substring = try #require(
            page.split(separator: "\n## ").first { $0.hasPrefix("Bring a table back") })
        let commands: [String] = section.matches(of: /(?m)^ *\$ (.+)$/).map { String($0.1) }
        try #require(commands.count == 6, "\(commands)")
        for (name, port) in [("primary", ports.primary), ("delayed", ports.delayed)] {
            try "[client]\nhost=127.0.0.1\nport=\(port)\nuser=\(LabNode.user)\npassword=\(LabNode.password)\nskip-ssl\n"
                .write(toFile: "\(member.folder)/\(name).cnf", atomically: true, encoding: .utf8)
        }
        var found: Substring = ""
        for command in commands {
            let output: String = try shell(command.replacing(/\d+-\d+-\d+/, with: found))
            if let match = output.firstMatch(of: /delay forward --before (\S+)/) { found = match.1 }
            guard command.contains("delay forward") else { continue }
            // The position outlasts the agent, and the member cannot go back from it.
            member.endAgent(SIGKILL)
            try member.start(.again)
            try Lab.eventually("the delayed member follows again") { try member.status().database.state == "replica" }
            #expect(try wolfscale("delay status").contains("\(found), committed at"))
            #expect(try member.warnings().contains("is held since"))
            #expect(
                try wolfscale("delay forward --before 2020-01-01T00:00:00Z", expecting: 1).contains("already applied"))
        }
    }

    func awaitBacklog() throws {
        try Lab.eventually("the member has applied its backlog") {
            try member.status().log.appliedLsn == leader.status().log.committedLsn
        }
    }

    func requireRowsArriveLate(by delay: Duration) throws {
        let (begun, reader): (ContinuousClock.Instant, SQLSession) = (.now, try delayed())
        try primary.query("INSERT INTO orders VALUES (1000, 'on schedule')")
        try Lab.eventually("the row arrives") {
            try !reader.query("SELECT id FROM orders WHERE id = 1000").rows.isEmpty
        }
        // The timestamp of a transaction that a bridge has captured late has whole seconds.
        #expect(ContinuousClock.now - begun >= max(delay - .seconds(1), delay / 2))
    }

    /// The member applies the mistake and its repair, and then has the primary's rows.
    func suspendAndCompare() throws {
        try wolfscale("delay suspend --yes")
        try awaitBacklog()
        #expect(try checksum(at: delayed()) == checksum(at: primary))
        #expect(try delayed().query("SELECT COUNT(*) FROM later").scalar == "1")
    }

    @discardableResult
    func wolfscale(_ arguments: String, expecting status: Int32 = 0) throws -> String {
        try shell("wolfscale " + arguments, expecting: status)
    }

    /// Runs a command line in the delayed member's folder, where the commands find its configuration.
    private func shell(_ command: String, expecting status: Int32 = 0) throws -> String {
        let prelude: String = #"cd "$1"; agent=$2; sudo() { "$@"; }; wolfscale() { "$agent" "$@"; }; "#
        return try Lab.run(
            "bash", ["-c", prelude + command, "bash", member.folder, member.agent], expecting: status,
            within: .seconds(120)
        ).output
    }

    private func checksum(at session: SQLSession) throws -> String? {
        try session.query("SELECT MD5(GROUP_CONCAT(id, MD5(note) ORDER BY id)) FROM orders").scalar
    }
}
