import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Hosts that lose their disks, and with them what they had confirmed.
    @Suite struct LostLogTests {
        /// How often each way is gone; `WOLFSCALE_LOST_LOGS=10` for a longer run.
        private static let rounds = ProcessInfo.processInfo.environment["WOLFSCALE_LOST_LOGS"].flatMap(Int.init) ?? 1

        /// A follower's disk is replaced while the leader is down. Only one log is left, so nobody may lead: the other log may hold
        /// confirmed writes. The host is a member again when the old leader is back, first without a vote.
        @Test func aHostThatLostItsDiskComesBackAsANewMember() throws {
            try LabTests.withCluster("lost-log", nodes: 0) { cluster in
                for _ in 0..<3 { try cluster.addNode() }
                for node in cluster.nodes {
                    let peers = cluster.nodes.filter { $0 !== node }.map { "\"\($0.address)\"" }
                    try node.writeConfiguration(
                        LabCluster.quickElections.merging(["cluster": ["peers = [\(peers.joined(separator: ", "))]"]]) {
                            $0 + $1
                        })
                }
                try cluster.start(3)
                try cluster.leader().client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                for round in 1...Self.rounds {
                    try loseDisk(cluster, round: 2 * round - 1, comingBack: { _ in .again })
                    try loseDisk(cluster, round: 2 * round, comingBack: { .join($0.address) })
                }
            }
        }

        private func loseDisk(_ cluster: LabCluster, round: Int, comingBack: (LabNode) -> LabNode.Start) throws {
            let lost = try cluster.followers()[round % 2]
            let number = try lost.status().node.number
            end(lost)
            try FileManager.default.removeItem(atPath: lost.dataDirectory)
            // Confirmed by the two that are left, whichever of them leads.
            try Lab.eventually("a write is confirmed") {
                try cluster.leader().client().query("REPLACE INTO t VALUES (\(round))")
                return true
            }
            let leader = try cluster.leader()
            let left = try #require(cluster.nodes.first { $0 !== leader && $0 !== lost })
            let asked = cluster.tail(lost, lines: 100_000).components(separatedBy: "waiting to join the cluster").count
            end(leader)

            try lost.start(comingBack(left))
            try Lab.eventually("\(lost.id) asks to be let in") {
                cluster.tail(lost, lines: 100_000).components(separatedBy: "waiting to join the cluster").count > asked
            }
            // Several election timeouts.
            let end = ContinuousClock.now + .seconds(2)
            while ContinuousClock.now < end {
                #expect(try left.status().raft.state != "leader", "round \(round): one log of three is no majority")
                usleep(50_000)
            }

            try leader.start(.again)
            try cluster.waitUntilComplete()
            let status = try lost.status()
            #expect(status.node.number != number && status.node.role == "voter", "round \(round)")
            try cluster.requireEqual()
            #expect(try lost.administrator().query("SELECT COUNT(*) FROM shop.t").scalar == "\(round)")
        }

        private func end(_ node: LabNode) {
            node.endAgent(SIGKILL)
            node.signalDatabase(SIGKILL)
        }

        /// The log's folder of one cluster is left over, and the node is told to join another.
        @Test func aLogOfAnotherClusterIsNotTakenAlong() throws {
            try LabTests.withCluster("other-cluster", nodes: 0) { other in
                // Not the name of a member of the other one.
                for _ in 0..<2 { try other.addNode() }
                try other.nodes[1].start(.bootstrap)
                try other.waitUntilWritable()
                try LabTests.withCluster("this-cluster", nodes: 1) { cluster in
                    let node = other.nodes[1]
                    node.endAgent(SIGTERM)
                    try LabTests.requireRefusal(
                        node, ["join", cluster.nodes[0].address], saying: ["another one", "aside"])
                    // Its metadata is lost: the segments are set aside, and it is a new member.
                    try FileManager.default.removeItem(atPath: node.dataDirectory + "/wal/metadata")
                    try FileManager.default.removeItem(atPath: node.dataDirectory + "/mariadb")
                    try node.start(.join(cluster.nodes[0].address))
                    try Lab.eventually("it votes in this cluster") {
                        let answer = try cluster.nodes[0].http("GET", "/cluster/nodes")
                        let list = try JSONSerialization.jsonObject(with: answer.body) as? [[String: Any]]
                        return list?.count == 2 && list?.allSatisfy { $0["state"] as? String == "active" } == true
                    }
                    #expect(FileManager.default.fileExists(atPath: node.dataDirectory + "/wal.aside-1"))
                }
            }
        }

        @Test func aHostThatLostItsCertificateIsToldHowToGetAnother() throws {
            try LabTests.withCluster("lost-certificate", settings: LabCluster.quickElections, tls: true) { cluster in
                let lost = try #require(cluster.followers().first { $0 !== cluster.nodes[0] })
                end(lost)
                try FileManager.default.removeItem(atPath: lost.dataDirectory)
                try LabTests.requireRefusal(
                    lost, ["join", cluster.nodes[0].address], saying: ["certificate", "cert token --node \(lost.id)"])
                let output = try cluster.command(cluster.nodes[0], ["cert", "token", "--node", lost.id])
                let token = try #require(output.split(separator: "\n").first { $0.hasPrefix("wolfscale-") })
                try lost.start(.joinWithToken(cluster.nodes[0].address, String(token)))
                try cluster.waitUntilComplete()
            }
        }
    }
}
