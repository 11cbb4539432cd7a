import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Two places with ordinary servers: one votes, the other stands by.
    @Suite struct SiteTests {
        @Test func aMoveWhoseLeaderDiesIsReportedAsDone() throws {
            try LabTests.withCluster("site-move-killed", nodes: 0) { cluster in
                let lab = try SiteLab(cluster, witness: false)
                let leader = try cluster.leader()
                // The lock keeps the leader in the middle of the move.
                let session = try leader.client()
                try session.query("LOCK TABLES accounts WRITE")
                Thread {
                    _ = try? Lab.eventually("the leader closes its writes") {
                        cluster.tail(leader).contains("in the way of read_only")
                    }
                    leader.endAgent(SIGKILL)
                }.start()
                let output = try cluster.command(lab.hosts("west")[0], ["switchover", "--site", "west"])
                #expect(
                    !leader.agentIsRunning && lab.hosts("west").contains { output.contains("\($0.id) leads") },
                    "\(output)")
                session.close()
            }
        }

        @Test func theOtherSiteTakesOverAsAWholeByPlanAndInADisaster() throws {
            try LabTests.withCluster("sites", nodes: 0, settings: LabCluster.proxied) { cluster in
                let lab = try SiteLab(cluster, witness: false)
                let (east, west) = (lab.hosts("east"), lab.hosts("west"))
                let workload = Workload(cluster: cluster, clients: 4, restMicroseconds: 5_000)
                workload.start()
                defer { workload.stop() }
                for site in ["west", "east"] {
                    let before = workload.acknowledgedCount
                    // Asked anywhere.
                    print(try cluster.command(cluster.nodes[4], ["switchover", "--site", site]))
                    try lab.requireVoters(at: site)
                    try Lab.eventually("writes go on") { workload.acknowledgedCount > before + 100 }
                }
                workload.stop()
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
                for node in [east[0], west[0]] {
                    let verdict = try workload.check(node)
                    #expect(verdict.isClean, "\(node.id): \(verdict)")
                }

                let session = try west[1].proxyClient()
                for (statement, place) in [
                    ("DELETE FROM appends WHERE id = 0", "leader"), ("SELECT * FROM accounts", "follower"),
                ] {
                    try Lab.eventually("\(statement) goes to the \(place)") {
                        try session.query(statement)
                        return try session.query("SHOW WOLFSCALE ROUTE").rows.first?[0] == place
                    }
                }

                // West is away, so it cannot take over, and misses a write.
                for node in west { node.endAgent(SIGKILL) }
                let away = try cluster.command(east[0], ["switchover", "--site", "west"], expecting: 1)
                #expect(away.contains("has no running replica"), "\(away)")
                try cluster.waitUntilWritable().client().query("CREATE TABLE before_the_fire (id INT PRIMARY KEY)")
                lab.burn("east")
                for node in west { try node.start(.again) }
                for node in west { _ = try Lab.eventually("\(node.id) answers") { try node.status() } }
                let refused = try cluster.command(west[2], ["recover", "--site", "east", "--yes"], expecting: 1)
                #expect(refused.contains("this host belongs to west"), "\(refused)")
                let begun = ContinuousClock.now
                let recovered = try Lab.eventually("the hosts of the other site count as silent") {
                    try cluster.command(west[2], ["recover", "--site", "west", "--yes"])
                }
                #expect(recovered.contains("is the cluster now"), "\(recovered)")
                let leader = try cluster.waitUntilWritable()
                print("writes \(ContinuousClock.now - begun) after the first command")
                try leader.client().query("CREATE TABLE after_the_fire (id INT PRIMARY KEY)")
                try lab.requireVoters(at: "west")

                // The old site takes no writes, and stands by again.
                try lab.bringBack("east")
                try lab.requireVoters(at: "west")
                #expect(try cluster.requireEqual()["before_the_fire"] == nil)
                try Lab.run("grep", ["-rq", "--include=orphans.sql", "before_the_fire"] + east.map(\.dataDirectory))
            }
        }

        @Test(.needs(.emulatedWAN)) func theLogCrossesOnceAndAWitnessLetsTheOtherSiteTakeOver()
            throws
        {
            let wan = try PacketWAN(.ideal, sites: 3)
            defer { wan.remove() }
            try LabTests.withCluster("takeover", nodes: 0, settings: [:], tls: true) { cluster in
                let lab = try SiteLab(cluster, witness: true, wan: wan)
                let witness = cluster.nodes[6]
                try lab.waitUntilTakesOverByItself("west")
                try cluster.leader().client().query("CREATE TABLE noise (bytes BLOB)")
                let (before, leader) = (wan.counters(from: .home).bytes, try cluster.leader())
                try leader.client().query("INSERT INTO noise SELECT RANDOM_BYTES(1000) FROM seq_1_to_4000")
                let written = try leader.status().log.committedLsn
                try Lab.eventually("all have the rows") {
                    try cluster.nodes.allSatisfy { try $0.status().log.durableLsn >= written }
                }
                // 4 MB leave east twice, for west and for the witness. Without a feeder it would be four times. The limit leaves
                // room for one change of the feeder, which a busy machine can cause.
                #expect(wan.counters(from: .home).bytes - before < 14_000_000)

                // Only the witness hears of the last write.
                wan.isolate(2, .both)
                _ = try Lab.eventually("east writes") {
                    try cluster.leader().client().query("CREATE OR REPLACE TABLE last (id INT)")
                }
                let last = try cluster.leader().status().log.committedLsn
                try Lab.eventually("the witness has it") { try witness.status().log.committedLsn >= last }
                wan.isolate(1, .both)
                lab.burn("east")
                wan.heal(2)
                try lab.requireVoters(at: "west")
                try Lab.eventually("the witness follows west") { try witness.status().log.committedLsn > last + 1 }
                #expect(cluster.tail(witness, lines: .max).contains("transactions that only its log had are exported"))

                wan.heal(1)
                try lab.bringBack("east")
                try lab.waitUntilTakesOverByItself("east")
                witness.endAgent(SIGTERM)
                #expect(try cluster.requireEqual()["last"] == nil)

                // Without the witness and the other site, west cannot know that nobody has taken over.
                lab.burn("east")
                try Lab.eventually("west stops") {
                    try lab.hosts("west").allSatisfy { try $0.status().raft.state != "leader" }
                }
                _ = try Lab.eventually("a person lets it go on") {
                    try cluster.command(cluster.nodes[3], ["recover", "--site", "west", "--yes"])
                }
                try lab.requireVoters(at: "west")
            }
        }
    }
}
