import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Clusters that form without `--bootstrap`, and members whose addresses change.
    @Suite struct FormationTests {
        private static let secret = "3f9c1e7a5b2d8046c7e1a9f35d0b6284\n"

        @Test func hostsWithOneConfigurationFormOneCluster() throws {
            try LabTests.withCluster("formation", nodes: 0, settings: [:]) { cluster in
                for _ in 0..<3 { try cluster.addNode() }
                let (first, second, third) = (cluster.nodes[0], cluster.nodes[1], cluster.nodes[2])
                let environment = try shared(cluster.nodes, in: cluster.folder)
                let validation = try Lab.run(
                    "env",
                    environment.map { "\($0)=\($1)" } + [first.agent, "validate", "--config", first.configuration])
                #expect(validation.output.contains("makes its certificate from cluster.secret_file"))

                // A majority is not enough, and a host with another secret does not count.
                let wrong = cluster.folder + "/wrong.secret"
                try String(Self.secret.dropLast().reversed()).write(toFile: wrong, atomically: true, encoding: .utf8)
                try third.start(
                    .again, environment: environment.merging(["WOLFSCALE_CLUSTER_SECRET_FILE": wrong]) { $1 })
                for node in [second, first] { try node.start(.again, environment: environment) }
                try expectWaiting(first, for: "\(third.address) does not answer", "CA")
                #expect(try first.http("GET", "/health/live").status == 200)
                #expect(try cluster.command(first, ["health"], expecting: 1).contains(third.address))
                third.endAgent()
                try third.start(.again, environment: environment)
                try cluster.waitUntilComplete()
                try cluster.waitUntilWritable().client().query("CREATE TABLE t (id INT PRIMARY KEY) SELECT 1 AS id")
                try cluster.waitUntilApplied()
                let id = try clusterID(first)
                let follower = try cluster.followers()[0]
                #expect(try cluster.command(follower, ["sql"], expecting: 1).contains("leads, so run this there"))
                let query = ["--config", follower.configuration, "--local", "--", "-Ne", "SELECT id + 41 FROM shop.t"]
                #expect(try Lab.run(follower.agent, ["sql"] + query).output.contains("42"))

                // The first two hosts lose their disks while the third, which has the data, is offline.
                third.endAgent()
                for node in [first, second] {
                    try wipe(node)
                    try node.start(.again, environment: environment)
                }
                try expectWaiting(first, for: "\(third.address) does not answer")
                // The third returns with a regenerated password.
                let regenerated: [String: String] = environment.merging(["WOLFSCALE_DATABASE_PASSWORD": "new"]) { $1 }
                try third.start(.again, environment: regenerated)
                try expectWaiting(
                    first, for: "joining through \(third.address)", "came back without data",
                    "`wolfscale recover` on \(third.id)")
                try expectOutput(
                    of: "status", on: third, regenerated, "No leader: too many voters have lost their data",
                    "Otherwise run `wolfscale recover` on \(third.id)")
                #expect(try third.warnings().contains("came back without data"))
                try cluster.command(third, ["recover", "--lost", "\(first.id),\(second.id)", "--yes"])
                try waitUntilReady(cluster)
                for node in cluster.nodes {
                    #expect(try clusterID(node) == id)
                    #expect(try node.administrator().query("SELECT id FROM shop.t").scalar == "1")
                }

                for command in ["status", "validate"] {
                    try expectOutput(of: command, on: third, regenerated, "is not that of the account", "ALTER USER")
                }
                try cluster.leader().administrator().query("ALTER USER \(identifier: LabNode.user) IDENTIFIED BY 'new'")
                try Lab.eventually("the remedy ends the warning") { try !third.warnings().contains("ALTER USER") }

                // The cluster secret is regenerated under running agents, and then one of them restarts.
                try String(Self.secret.dropLast().reversed()).write(
                    toFile: cluster.folder + "/cluster.secret", atomically: true, encoding: .utf8)
                try expectOutput(of: "validate", on: third, regenerated, "uses the earlier value until it restarts")
                second.endAgent()
                try second.start(.again, environment: regenerated)
                for command in ["status", "validate"] {
                    try expectOutput(of: command, on: third, regenerated, "the same cluster.secret_file")
                }
            }
        }

        /// The steps of docs/cluster/formation.md.
        @Test func theSecretIsRotatedWhileAClusterWithAWitnessRuns() throws {
            try LabTests.withCluster("rotation", nodes: 0, settings: [:]) { cluster in
                for _ in 0..<2 { try cluster.addNode() }
                let witness = try cluster.addNode(more: ["node": ["role = \"witness\""]])
                let environment = try shared(cluster.nodes, in: cluster.folder)
                for node in cluster.nodes { try node.start(.again, environment: environment) }
                try waitUntilReady(cluster)
                try cluster.waitUntilWritable().client().query("CREATE TABLE t (n INT)")

                let (old, new) = (Self.secret, "b84e2a6c0d9f1375e2c6a08b4f7d1935\n")
                func restart(_ node: LabNode, with secrets: String) throws {
                    let file = node.dataDirectory + ".secret"
                    node.endAgent()
                    try secrets.write(toFile: file, atomically: true, encoding: .utf8)
                    try node.start(
                        .again, environment: environment.merging(["WOLFSCALE_CLUSTER_SECRET_FILE": file]) { $1 })
                }
                for secrets in [old + new, new + old, new] {
                    for node in cluster.nodes {
                        try restart(node, with: secrets)
                        try waitUntilReady(cluster)
                        try cluster.waitUntilWritable().client().query("INSERT INTO t VALUES (1)")
                    }
                }
                #expect(try cluster.leader().client().query("SELECT COUNT(*) FROM t").scalar == "9")

                try restart(witness, with: old)
                try Lab.eventually("the old secret is refused") {
                    let members = try cluster.leader().http("GET", "/cluster/nodes").body
                    return String(decoding: members, as: UTF8.self).contains("certificate")
                }
                try Lab.eventually("its host is not ready") { try witness.http("GET", "/health/ready").status == 503 }
            }
        }

        @Test(.needs(.loopDevices)) func aNewClusterSurvivesAPowerCut() throws {
            try LabTests.withCluster("formation-cut", nodes: 0, settings: LabCluster.smallServers) { cluster in
                try cluster.addNodesWithDisks(3)
                let environment = try shared(cluster.nodes, in: cluster.folder)
                for node in cluster.nodes { try node.start(.again, environment: environment) }
                try cluster.waitUntilWritable().client().query("CREATE TABLE t (id INT PRIMARY KEY) SELECT 1 AS id")
                let id = try clusterID(cluster.leader())
                // The other hosts may still be joining.
                try cluster.cutPower(of: cluster.nodes)
                for node in cluster.nodes.reversed() { try node.start(.again, environment: environment) }
                try waitUntilReady(cluster)
                try cluster.waitUntilApplied()
                for node in cluster.nodes {
                    #expect(try clusterID(node) == id)
                    #expect(try node.administrator().query("SELECT id FROM shop.t").scalar == "1")
                }
            }
        }

        @Test func membersFindEachOtherAfterAllAddressesChange() throws {
            try LabTests.withCluster("addresses", settings: [:]) { cluster in
                try cluster.leader().client().query("CREATE TABLE t (id INT PRIMARY KEY)")
                for node in cluster.nodes { node.endAgent() }
                let moved = try cluster.nodes.map { _ in "127.0.0.1:\(try FreePort.take())" }
                for (node, address) in zip(cluster.nodes, moved) {
                    try node.start(.again, environment: ["WOLFSCALE_NODE_BIND_ADDRESS": address])
                }
                let informed = cluster.nodes[2]
                try Lab.eventually("the status names the remedy") {
                    try informed.warnings().contains("list the new ones in cluster.peers on one host")
                }
                try expectAddressAdvice(from: informed)
                informed.endAgent()
                try informed.start(
                    .again,
                    environment: [
                        "WOLFSCALE_NODE_BIND_ADDRESS": moved[2],
                        "WOLFSCALE_CLUSTER_PEERS": moved.joined(separator: ","),
                    ])
                try cluster.waitUntilComplete()
                try Lab.eventually("the membership has the new addresses") {
                    let members = String(decoding: try informed.http("GET", "/cluster/nodes").body, as: UTF8.self)
                    return moved.allSatisfy(members.contains)
                }
                try cluster.waitUntilWritable().client().query("INSERT INTO t VALUES (1)")
                try cluster.requireEqual()
            }
        }

        /// The late member learns the leader's address from a follower, and the leader has no peers to ask.
        @Test func aMemberThatMovesLateIsFoundByALeaderThatHasMoved() throws {
            try LabTests.withCluster("late-address") { cluster in
                for node in cluster.nodes { node.endAgent() }
                let moved = try cluster.nodes.map { _ in "127.0.0.1:\(try FreePort.take())" }
                func start(_ index: Int, asking peer: Int? = nil) throws {
                    var environment = ["WOLFSCALE_NODE_BIND_ADDRESS": moved[index]]
                    environment["WOLFSCALE_CLUSTER_PEERS"] = peer.map { moved[$0] }
                    try cluster.nodes[index].start(.again, environment: environment)
                }
                try start(0)
                try start(2, asking: 0)
                let leader = try cluster.waitUntilWritable()
                try Lab.eventually("the membership has both new addresses") {
                    let members = String(decoding: try leader.http("GET", "/cluster/nodes").body, as: UTF8.self)
                    return members.contains(moved[0]) && members.contains(moved[2])
                }
                try start(1, asking: leader === cluster.nodes[0] ? 2 : 0)
                try cluster.waitUntilComplete()
            }
        }

        @Test func aBridgeFormsOnceAndSurvivesNewAddresses() throws {
            let lab = try BridgeLab(name: "bridge-formation", nodes: 1, timeouts: GaleraCluster.patient)
            try BridgeTests.run(lab) { try formBridge(lab) }
        }

        private func formBridge(_ lab: BridgeLab) throws {
            var environment = try shared(lab.agents, in: lab.folder)
            // As on a Galera node's own host, a server answers at the default address of [database].
            environment["WOLFSCALE_DATABASE_PORT"] = "\(lab.a.nodes[0].port)"
            try lab.startClusters()
            for agent in lab.agents.reversed() { try agent.start(.again, environment: environment) }
            try lab.waitUntil(lab.agentA, is: "primary")
            try lab.waitUntil(lab.agentB, is: "replica")
            try carry(1, across: lab)

            for agent in lab.agents { agent.endAgent() }
            let moved = try lab.agents.map { _ in "127.0.0.1:\(try FreePort.take())" }
            environment["WOLFSCALE_CLUSTER_PEERS"] = moved.joined(separator: ",")
            func start(_ index: Int, _ start: LabNode.Start = .again) throws {
                try lab.agents[index].start(
                    start, environment: environment.merging(["WOLFSCALE_NODE_BIND_ADDRESS": moved[index]]) { $1 })
            }
            try start(1)
            try Lab.eventually("the standby site is ready without the other one") {
                try lab.agentB.http("GET", "/health/ready").status == 200
            }
            try expectAddressAdvice(from: lab.agentB)
            try start(0)
            try lab.waitUntil(lab.agentA, is: "primary")
            try carry(2, across: lab)

            // Without their logs, the agents cannot know which site was the primary.
            for agent in lab.agents { try wipe(agent) }
            for index in 0...1 { try start(index) }
            try expectWaiting(lab.agentA, for: "wolfscale start --bootstrap")
            lab.agentA.endAgent()
            try start(0, .bootstrap)
            try lab.waitUntil(lab.agentA, is: "primary")
            try carry(3, across: lab)
        }

        /// The empty site is first in `cluster.peers`, and the site with the data is configured as a learner.
        @Test func theSiteWithDataCreatesTheBridgeAndReturnsAfterItsDestruction() throws {
            let lab: BridgeLab = try BridgeLab(name: "bridge-rebuilt", nodes: 1, timeouts: GaleraCluster.patient)
            try BridgeTests.run(lab) {
                let environment: [String: String] = try shared(lab.agents, in: lab.folder)
                func insert(_ id: Int, at source: GaleraCluster, for target: GaleraCluster) throws {
                    try source.nodes[0].client().query("INSERT INTO t VALUES (\(id))")
                    try Lab.eventually("site \(target.name) has \(id) rows") {
                        try target.nodes[0].client().query("SELECT COUNT(*) FROM t").scalar == "\(id)"
                    }
                }
                try lab.startClusters()
                try lab.b.nodes[0].administrator().query("CREATE TABLE \(LabNode.schema).t (id INT PRIMARY KEY)")
                for agent in lab.agents { try agent.start(.again, environment: environment) }
                try lab.waitUntil(lab.agentB, is: "primary", within: .seconds(60))
                try lab.waitUntil(lab.agentA, is: "replica")
                try insert(1, at: lab.b, for: lab.a)
                let refusal = try lab.agentB.http("POST", "/cluster/members/agent-a/role", body: #"{"role":"voter"}"#)
                #expect(String(decoding: refusal.body, as: UTF8.self).contains("without a witness"))

                try wipe(lab.agentB)
                for statement in ["SET GLOBAL wsrep_on = OFF", "DROP TABLE \(LabNode.schema).t", "RESET MASTER"] {
                    try lab.b.nodes[0].administrator().query(statement)
                }
                try lab.b.startAnew()
                try lab.agentB.start(.again, environment: environment)
                _ = try Lab.eventually("site A takes over") {
                    try Lab.run(Lab.agent, ["switchover", "--force", "--yes", "--config", lab.agentA.configuration])
                }
                try lab.waitUntil(lab.agentB, is: "replica")
                try insert(2, at: lab.a, for: lab.b)
                // This write would be skipped if the new cluster reused a GTID of the old one.
                try lab.switchOver(to: lab.agentB, at: lab.agentA)
                try insert(3, at: lab.b, for: lab.a)

                // A retry must not let a standby follow that has lost its own earlier writes.
                lab.agentA.endAgent()
                for statement in [
                    "STOP ALL SLAVES", "SET GLOBAL wsrep_on = OFF", "RESET MASTER", "SET GLOBAL gtid_slave_pos = ''",
                ] {
                    try lab.a.nodes[0].administrator().query(statement)
                }
                try lab.a.startAnew()
                try lab.agentA.start(.again, environment: environment)
                try Lab.eventually("the retry is refused", every: .milliseconds(300)) {
                    try Lab.run(Lab.agent, ["bridge", "retry", "--config", lab.agentA.configuration], expecting: 1)
                        .output.contains("lacks what this site once wrote")
                }
            }
        }

        private func carry(_ number: Int, across lab: BridgeLab) throws {
            try lab.a.nodes[0].administrator().query("CREATE DATABASE crossed_\(number)")
            try Lab.eventually("write \(number) arrives") {
                try lab.b.nodes[0].administrator().query("SHOW DATABASES LIKE 'crossed_\(number)'").scalar != nil
            }
        }

        /// The settings that all hosts share.
        private func shared(_ nodes: [LabNode], in folder: String) throws -> [String: String] {
            try Self.secret.write(toFile: folder + "/cluster.secret", atomically: true, encoding: .utf8)
            return [
                "WOLFSCALE_CLUSTER_AUTO_BOOTSTRAP": "true", "WOLFSCALE_CLUSTER_SECRET_FILE": folder + "/cluster.secret",
                "WOLFSCALE_CLUSTER_PEERS": nodes.map(\.address).joined(separator: ","),
            ]
        }

        /// Waits until every member is ready, and sees all others online.
        private func waitUntilReady(_ cluster: LabCluster) throws {
            for node in cluster.nodes {
                try Lab.eventually("\(node.id) is ready", within: .seconds(240)) {
                    let members = String(decoding: try node.http("GET", "/cluster/nodes").body, as: UTF8.self)
                    guard !members.contains("offline") else { throw LabError(members) }
                    return try node.http("GET", "/health/ready").status == 200
                }
            }
            try cluster.waitUntilComplete()
        }

        private func expectWaiting(_ node: LabNode, for reasons: String...) throws {
            try Lab.eventually("\(node.id) waits: \(reasons)") {
                let answer = try node.http("GET", "/status")
                let text = String(decoding: answer.body, as: UTF8.self)
                guard answer.status == 503, reasons.allSatisfy(text.contains) else { throw LabError(text) }
                return true
            }
        }

        private func expectOutput(
            of command: String, on node: LabNode, _ environment: [String: String], _ phrases: String...
        ) throws {
            let arguments: [String] = environment.map { "\($0)=\($1)" } + [node.agent, command]
            try Lab.eventually("\(command) on \(node.id) says: \(phrases)") {
                let text: String = try Lab.run("env", arguments + ["--config", node.configuration]).output
                    .split(whereSeparator: \.isWhitespace).joined(separator: " ")
                guard phrases.allSatisfy(text.contains) else { throw LabError(text) }
                return true
            }
        }

        /// The new address must come before other remedies, such as a bridge's forced failover.
        private func expectAddressAdvice(from node: LabNode) throws {
            try Lab.eventually("\(node.id) advises to add the address of an offline member") {
                let text = try Lab.run(node.agent, ["members", "--config", node.configuration]).output
                    .split(whereSeparator: \.isWhitespace).joined(separator: " ")
                guard text.contains("you can add its new address to cluster.peers") else { throw LabError(text) }
                return true
            }
        }

        private func clusterID(_ node: LabNode) throws -> String {
            let status = try JSONSerialization.jsonObject(with: node.http("GET", "/status").body) as? [String: Any]
            return try #require((status?["cluster"] as? [String: Any])?["id"] as? String)
        }

        private func wipe(_ node: LabNode) throws {
            node.endAgent(SIGKILL)
            node.signalDatabase(SIGKILL)
            try Lab.eventually("the disk of \(node.id) is empty") {
                guard node.databasePID == nil else { return false }
                try FileManager.default.removeItem(atPath: node.dataDirectory)
                return true
            }
        }
    }
}
