import ClusterCore
import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Three voters at home and a learner behind an emulated line.
    @Suite(.needs(.emulatedWAN)) struct RemoteFollowerTests {
        struct Site {
            let wan: PacketWAN
            let cluster: LabCluster
            let learner: LabNode
        }

        /// Runs `body` on a started cluster.
        static func withSite(
            _ line: Line, elections: [String: [String]] = LabCluster.patientElections,
            settings: [String: [String]] = [:], voters: Int = 3, _ body: (Site) throws -> Void
        ) throws {
            let wan = try PacketWAN(line)
            defer { wan.remove() }
            try LabTests.withCluster(
                "remote", nodes: 0, settings: elections.merging(settings) { $0 + $1 }
            ) { cluster in
                for _ in 0..<voters { try cluster.addNode(host: wan.address(.home), prefix: wan.prefix(.home)) }
                let learner = try cluster.addNode(
                    host: wan.address(.away), prefix: wan.prefix(.away), more: ["node": ["role = \"learner\""]])
                try cluster.start(voters + 1)
                try cluster.leader().client().query("CREATE TABLE t (id INT PRIMARY KEY, b LONGBLOB)")
                try body(Site(wan: wan, cluster: cluster, learner: learner))
            }
        }

        private func member(_ id: String, at node: LabNode) throws -> [String: Any] {
            let answer = try node.http("GET", "/cluster/nodes")
            let list = try JSONSerialization.jsonObject(with: answer.body) as? [[String: Any]] ?? []
            return try #require(list.first { $0["id"] as? String == id })
        }

        /// Writes one row after the other and returns within how many milliseconds the quickest tenth of them was confirmed. The others
        /// may have waited for the disk of a busy machine.
        private func quickWrite(_ leader: LabNode, from first: Int, count: Int = 60) throws -> Double {
            let client = try leader.client()
            let times = try (first..<first + count).map { id in
                let begin = Workload.now
                try client.query("INSERT INTO t VALUES (\(id), 'x')")
                return (Workload.now - begin) * 1_000
            }.sorted()
            return times[count / 10]
        }

        @Test func aLearnerNeverSlowsACommitNorVotes() throws {
            try Self.withSite(.wan(roundTrip: .milliseconds(200), megabits: 20)) { site in
                let leader = try site.cluster.leader()
                #expect(try member(site.learner.id, at: leader)["role"] as? String == "learner")
                #expect(try site.learner.status().raft.state == "learner")
                // Any commit that waited for the learner would take a round trip at least.
                let open = try quickWrite(leader, from: 0)
                #expect(open < 200, "\(open) ms with the line open")
                site.wan.setBlackHole(true)
                let cut = try quickWrite(leader, from: 1_000)
                #expect(cut < 200, "\(cut) ms with the line cut")
                print("quick commits: \(open.rounded()) ms with the line open, \(cut.rounded()) ms with it cut")

                // With the learner there are three of four left, but two of three voters: a second loss must stop the writes.
                let dead = leader
                dead.endAgent(SIGKILL)
                dead.signalDatabase(SIGKILL)
                let heir = try site.cluster.waitUntilWritable()
                #expect(heir !== site.learner)
                try heir.client().query("INSERT INTO t VALUES (2000, 'x')")
                site.wan.setBlackHole(false)
                try dead.start(.again)
                try site.cluster.waitUntilComplete()
                #expect(try member(site.learner.id, at: heir)["role"] as? String == "learner")
                try site.cluster.requireEqual()
            }
        }

        @Test func aLearnerComesBackAfterCutsAtRandomMoments() throws {
            let seed = UInt64.random(in: 0 ... .max)
            Lab.tell("seed \(seed)")
            var generator = SplitMix64(seed: seed)
            let cuts = Int(ProcessInfo.processInfo.environment["WOLFSCALE_LAB_CUTS"] ?? "") ?? 10
            let settings = ["link": ["timeout_ms = 1000"], "wal": ["max_fragment_kb = 64"]]
            try Self.withSite(
                .wan(roundTrip: .milliseconds(30), megabits: 50, lossPercent: 0.2), settings: settings, voters: 1
            ) { site in
                let client = try site.cluster.leader().client()
                for cut in 1...cuts {
                    // Small transactions, one in fragments, and the line dies in one of them or in the handshake after the last.
                    for row in 0..<20 { try client.query("INSERT INTO t VALUES (\(cut * 100 + row), 'x')") }
                    try client.query("INSERT INTO t VALUES (\(cut * 100 + 50), REPEAT(RANDOM_BYTES(1000), 400))")
                    usleep(useconds_t.random(in: 0...120_000, using: &generator))
                    site.wan.setBlackHole(true, from: .home)
                    if Bool.random(using: &generator) { site.wan.setBlackHole(true, from: .away) }
                    usleep(useconds_t.random(in: 0...1_500_000, using: &generator))
                    site.wan.setBlackHole(false)
                    usleep(useconds_t.random(in: 0...300_000, using: &generator))
                }
                try site.cluster.waitUntilApplied(within: .seconds(300))
                try site.cluster.requireEqual()
            }
        }

        @Test func aBacklogIsAppliedWhileItArrives() throws {
            try Self.withSite(.wan(roundTrip: .milliseconds(20), megabits: 1), voters: 1) { site in
                try site.cluster.waitUntilApplied()
                site.learner.endAgent(SIGTERM)
                let leader = try site.cluster.leader()
                let client = try leader.client()
                // More than a minute on this line.
                for id in 1...100 {
                    try client.query("INSERT INTO t SELECT \(id * 100) + seq, RANDOM_BYTES(1000) FROM seq_1_to_100")
                }
                try site.learner.start(.again)
                try Lab.eventually("the first rows are there") {
                    try site.learner.client().query("SELECT COUNT(*) > 0 FROM t").scalar == "1"
                }
                #expect(try site.learner.status().log.lastLsn < leader.status().log.lastLsn)
                #expect(try site.learner.http("GET", "/health").status == 503)
                site.wan.set(.ideal)
                try site.cluster.waitUntilComplete()
                try site.cluster.requireEqual()
            }
        }

        @Test func aLearnerWhosePositionIsGoneGetsACopy() throws {
            let small = ["wal": ["max_size_mb = 64", "segment_size_mb = 8"]]
            // So thin that the copy is not over before somebody looks at it.
            try Self.withSite(.wan(roundTrip: .milliseconds(20), megabits: 20), settings: small, voters: 1) { site in
                try site.cluster.waitUntilApplied()
                let had = try site.learner.status().log.lastLsn
                site.learner.endAgent(SIGTERM)
                let leader = try site.cluster.leader()
                let client = try leader.client(readTimeout: .seconds(120))
                try client.query("CREATE TABLE noise (id INT AUTO_INCREMENT PRIMARY KEY, b VARBINARY(1000))")
                for _ in 1...160 {
                    try client.query("INSERT INTO noise (b) SELECT RANDOM_BYTES(1000) FROM seq_1_to_800")
                }
                try Lab.eventually("the log no longer begins at the beginning") {
                    try site.cluster.firstLSN(leader) > had + 1
                }
                // What filled the log need not go over the line.
                try client.query("TRUNCATE noise")
                try site.learner.start(.again)
                try Lab.eventually("it is being rebuilt", every: .milliseconds(50)) {
                    try member(site.learner.id, at: leader)["state"] as? String == "rebuilding"
                }
                #expect(try site.learner.http("GET", "/health").status == 503)
                site.wan.set(.wan(roundTrip: .milliseconds(20), megabits: 200), from: .home, .away)
                // Home does not care.
                try client.query("INSERT INTO t VALUES (99, 'x')")
                try site.cluster.waitUntilComplete(within: .seconds(300))
                try site.cluster.requireEqual()
            }
        }
    }
}

extension LabCluster {
    fileprivate func document(_ node: LabNode) throws -> [String: Any] {
        try JSONSerialization.jsonObject(with: node.http("GET", "/status").body) as? [String: Any] ?? [:]
    }
    fileprivate func firstLSN(_ node: LabNode) throws -> UInt64 {
        let log = try document(node)["log"] as? [String: Any]
        return (log?["first_lsn"] as? NSNumber)?.uint64Value ?? 0
    }
}
