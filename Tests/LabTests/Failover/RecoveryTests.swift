import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Most hosts are lost, and some of them come back.
    @Suite struct RecoveryTests {
        @Test func aLearnerBecomesTheClusterAndOldVotersStopTakingWrites() throws {
            try LabTests.withCluster("recovery", nodes: 0, settings: LabCluster.quickElections) { cluster in
                for _ in 1...3 { try cluster.addNode() }
                let learner = try cluster.addNode(more: ["node": ["role = \"learner\""]])
                try cluster.start(4)
                let voters = Array(cluster.nodes.prefix(3))
                try cluster.leader().client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                try cluster.leader().client().query("INSERT INTO t VALUES (1)")
                try cluster.waitUntilApplied()
                // Also in the first moment, in which the learner has not heard the others yet.
                learner.endAgent(SIGKILL)
                try learner.start(.again)
                let refusal = try Lab.eventually("the learner answers", every: .milliseconds(1)) {
                    try learner.http("POST", "/cluster/recover", body: #"{"dry_run": true}"#)
                }
                #expect(String(decoding: refusal.body, as: UTF8.self).contains("majority"))

                // The learner is cut off, and misses a confirmed write. Then the others are gone.
                learner.endAgent(SIGKILL)
                try Lab.eventually("the voters confirm a write") {
                    try cluster.leader().client().query("REPLACE INTO t VALUES (2)")
                    return true
                }
                for voter in voters {
                    voter.endAgent(SIGKILL)
                    voter.signalDatabase(SIGKILL)
                }
                try learner.start(.again)
                let plan =
                    try Lab.eventually("the learner says what would be missing") {
                        let output = try cluster.command(learner, ["recover"])
                        return output.contains("--lost node-1,node-2,node-3") ? output : nil
                    } as String
                print(plan)
                let incomplete = try cluster.command(learner, ["recover", "--lost", "node-1", "--yes"], expecting: 1)
                #expect(incomplete.contains("node-2, node-3"), "\(incomplete)")
                try cluster.command(learner, ["recover", "--lost", "node-1,node-2,node-3", "--yes"])
                try Lab.eventually("the learner takes writes") {
                    try learner.client().query("REPLACE INTO t VALUES (10)")
                    return true
                }

                // All three come back together. They cannot reach the learner, elect a leader, and confirm another write.
                learner.signalAgent(SIGSTOP)
                defer { learner.signalAgent(SIGCONT) }
                for voter in voters { try voter.start(.again) }
                try Lab.eventually("the old voters take writes") {
                    for voter in voters {
                        do {
                            try voter.client(readTimeout: .seconds(10)).query("REPLACE INTO t VALUES (3)")
                            return true
                        } catch { continue }
                    }
                    return false
                }
                learner.signalAgent(SIGCONT)
                try Lab.eventually("none of them takes writes, and what only they had is exported") {
                    for voter in voters {
                        let answer = try voter.http("GET", "/status")
                        let status = try JSONSerialization.jsonObject(with: answer.body) as? [String: Any]
                        guard (status?["orphans"] as? [Any])?.isEmpty == false else { return false }
                        guard try voter.administrator().query("SELECT @@read_only").scalar == "1" else { return false }
                    }
                    return true
                }
                #expect(try learner.client().query("SELECT GROUP_CONCAT(id ORDER BY id) FROM t").scalar == "1,10")
                var holders = [2: 0, 3: 0]
                for voter in voters {
                    let folder = voter.dataDirectory + "/orphans"
                    let files = (FileManager.default.subpaths(atPath: folder) ?? []).filter {
                        $0.hasSuffix("orphans.sql")
                    }
                    let text = try files.map { try String(contentsOfFile: "\(folder)/\($0)", encoding: .utf8) }.joined()
                    for row in 2...3 where text.contains("@1=\(row)") { holders[row, default: 0] += 1 }
                    if try voter.status().database.state == "diverged" {
                        try cluster.command(learner, ["rebuild", voter.id, "--yes"])
                    }
                }
                #expect(holders.values.allSatisfy { $0 >= 2 }, "a majority had each: \(holders)")
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
            }
        }
    }
}
