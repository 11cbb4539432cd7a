import ClusterCore
import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Whatever an administrator does to a database, writes go on, the databases become equal again by themselves, and nobody is
    /// told meanwhile that all is well.
    @Suite struct SelfHealingTests {
        @Test func whateverAnAdministratorDoesIsPutRight() throws {
            try LabTests.withCluster("acts", settings: LabCluster.quickElections) { cluster in
                let seed = UInt64.random(in: 0 ... .max)
                Lab.tell("seed \(seed)")
                var generator = SplitMix64(seed: seed)
                try AdministratorAct.prepare(cluster)
                let only = ProcessInfo.processInfo.environment["WOLFSCALE_LAB_ACTS"]?.split(separator: ",").map(
                    String.init)
                for act in AdministratorAct.allCases where only?.contains(act.rawValue) ?? true {
                    try act.commit(on: cluster, using: &generator)
                    let begin = ContinuousClock.now
                    try Lab.eventually("writes go on after \(act)") {
                        try cluster.leader().client(readTimeout: .seconds(10)).query("INSERT INTO acts (v) VALUES (7)")
                        return true
                    }
                    let writable = ContinuousClock.now - begin
                    let lie = try waitUntilEqual(cluster, after: act)
                    print(
                        "\(act): writes after \(writable), equal after \(ContinuousClock.now - begin), untrue for \(lie)"
                    )
                    #expect(lie < .seconds(10), "\(act): all members were called active")
                }
            }
        }

        /// While repairs are paused, only the agent knows of it.
        @Test func whatAFollowerHasSkippedIsNotForgottenWhenItsAgentRestarts() throws {
            try LabTests.withCluster("skipped", settings: LabCluster.quickElections) { cluster in
                try AdministratorAct.prepare(cluster)
                try cluster.waitUntilApplied()
                let replica = try #require(try cluster.followers().first)
                try cluster.command(replica, ["pause", "--for", "1h"])
                let session = try replica.administrator()
                for statement in ["STOP SLAVE", "SET GLOBAL sql_slave_skip_counter = 1", "START SLAVE"] {
                    try session.query(statement)
                }
                try cluster.leader().client().query("INSERT INTO acts (v) VALUES (7)")
                let written = try cluster.position(cluster.leader())
                try Lab.eventually("the follower is past it") {
                    if try session.query("SELECT @@gtid_slave_pos").scalar == written { return true }
                    throw LabError("\(written): \(try session.query("SHOW SLAVE STATUS").rows)")
                }
                #expect(try session.query("SELECT COUNT(*) FROM shop.acts").scalar == "0", "it was skipped")

                replica.endAgent()
                try replica.start(.again)
                try Lab.eventually("the agent finds it") {
                    let status = try cluster.command(replica, ["status"], expecting: nil)
                    guard status.contains("skip transactions") else { throw LabError(status) }
                    return true
                }
                try cluster.command(replica, ["resume"])
                try Lab.eventually("all nodes are equal", within: .seconds(240)) {
                    try requireEqual(cluster)
                    return true
                }
            }
        }

        @Test func aChannelThatFailsWhileRepairsArePausedIsReported() throws {
            try LabTests.withCluster("paused", settings: LabCluster.quickElections) { cluster in
                try AdministratorAct.prepare(cluster)
                try cluster.waitUntilApplied()
                let replica = try #require(try cluster.followers().first)
                try cluster.command(replica, ["pause", "--for", "1h"])
                let session = try replica.administrator(database: "shop")
                try session.query("SET SESSION sql_log_bin = 0")
                try session.query("RENAME TABLE acts TO aside")
                try cluster.leader().client().query("INSERT INTO acts (v) VALUES (7)")
                try Lab.eventually("the status names the error") {
                    let status = try cluster.command(replica, ["status"], expecting: nil)
                    guard status.contains("error 1146") else { throw LabError(status) }
                    return true
                }
                #expect(try replica.http("GET", "/health").status == 503)

                try session.query("RENAME TABLE aside TO acts")
                try cluster.command(replica, ["resume"])
                try cluster.waitUntilComplete()
                try cluster.requireEqual()
            }
        }

        /// The agent starts the channel then, and nobody would look for what it skips.
        @Test func aSkipThatIsSetWhileTheAgentIsAtWorkIsForgotten() throws {
            try LabTests.withCluster("skip-race", settings: LabCluster.quickElections) { cluster in
                try AdministratorAct.prepare(cluster)
                try cluster.waitUntilComplete()
                let client = try cluster.leader().client()
                for (number, replica) in try cluster.followers().enumerated() {
                    let session = try replica.administrator()
                    try session.query("STOP SLAVE")
                    // Until the channel runs again. Without a channel there is nothing to set.
                    try Lab.eventually("the agent has started the channel", every: .zero) {
                        do { try session.query("SET GLOBAL sql_slave_skip_counter = 1") } catch let error as SQLError {
                            return error.errno == Self.channelRuns
                        }
                        return false
                    }
                    try cluster.waitUntilComplete()
                    try client.query("INSERT INTO acts (v) VALUES (7)")
                    try Lab.eventually("the follower has the row") {
                        try session.query("SELECT COUNT(*) FROM shop.acts").scalar == "\(number + 1)"
                    }
                }
            }
        }

        private static let channelRuns: UInt32 = 1198

        /// It would then leave out what comes up to that transaction.
        @Test func aPositionThatIsYetToComeIsNotBelieved() throws {
            try LabTests.withCluster("future-position", settings: LabCluster.quickElections) { cluster in
                try AdministratorAct.prepare(cluster)
                let client = try cluster.leader().client()
                let replica = try #require(try cluster.followers().first)
                for round in 1...3 {
                    try cluster.waitUntilComplete()
                    let session = try replica.administrator()
                    let held = try #require(GTID(session.query("SELECT @@gtid_slave_pos").scalar ?? ""))
                    let future = GTID(domain: held.domain, server: held.server, sequence: held.sequence + 3)
                    try session.query("STOP SLAVE")
                    // In turns, so that the agent may see the one when it looks and the other when it starts the channel.
                    try Lab.eventually("the channel runs, or a copy replaces the database", every: .zero) {
                        do {
                            for gtid in [held, future] { try session.query("SET GLOBAL gtid_slave_pos = '\(gtid)'") }
                        } catch let error as SQLError {
                            return error.errno == Self.channelRuns || error.kind == .lost
                        }
                        return false
                    }
                    for _ in 1...4 { try client.query("INSERT INTO acts (v) VALUES (7)") }
                    try Lab.eventually("the follower has all rows") {
                        try replica.administrator().query("SELECT COUNT(*) FROM shop.acts").scalar == "\(round * 4)"
                    }
                }
            }
        }

        /// A comparison leaves transactions without a trace in a follower's binary log, and a client may wait there for a GTID.
        @Test func aCrashOrAWaitingClientCostsAFollowerNothing() throws {
            try LabTests.withCluster("crash-verify", settings: LabCluster.quickElections) { cluster in
                try AdministratorAct.prepare(cluster)
                try cluster.waitUntilComplete()
                let replica = try #require(try cluster.followers().first)
                try cluster.command(replica, ["verify"])
                replica.signalDatabase(SIGKILL)
                try cluster.leader().client().query("INSERT INTO acts (v) VALUES (7)")
                try Lab.eventually("the follower has the row") {
                    try replica.administrator().query("SELECT COUNT(*) FROM shop.acts").scalar == "1"
                }
                try cluster.waitUntilComplete()
                #expect(!cluster.tail(replica, lines: 1_000).contains("replacing the database"))

                let server = replica.databasePID
                let waiter = TrapTests.WaitingWrite(replica, "SELECT MASTER_GTID_WAIT('0-1-99999999', 8)")
                let session = try replica.administrator()
                try Lab.eventually("the client waits") {
                    try session.query(
                        "SELECT 1 FROM information_schema.PROCESSLIST WHERE STATE LIKE 'Waiting in MASTER_GTID_WAIT%'"
                    ).scalar == "1"
                }
                try session.query("STOP SLAVE")
                try waiter.result()
                try cluster.waitUntilComplete()
                #expect(replica.databasePID == server)
            }
        }

        /// - Returns: how long all members were called active although they were not equal. One look counts for half a second at
        ///   most: in a longer time this test or the agents stood still.
        private func waitUntilEqual(_ cluster: LabCluster, after act: AdministratorAct) throws -> Duration {
            var lie = Duration.zero
            var last = ContinuousClock.now
            try Lab.eventually("all nodes are equal after \(act)", within: .seconds(240), every: .milliseconds(200)) {
                let answer = try cluster.leader().http("GET", "/cluster/nodes")
                let list = try JSONSerialization.jsonObject(with: answer.body) as? [[String: Any]] ?? []
                let allActive =
                    list.count == cluster.nodes.count && list.allSatisfy { $0["state"] as? String == "active" }
                defer { last = .now }
                do { try requireEqual(cluster) } catch {
                    if allActive { lie += min(ContinuousClock.now - last, .milliseconds(500)) }
                    throw error
                }
                return allActive
            }
            return lie
        }

        private func requireEqual(_ cluster: LabCluster) throws {
            let leader = try cluster.leader()
            let wanted = try (cluster.position(leader), cluster.checksums(leader, schema: LabNode.schema))
            for node in cluster.nodes where node !== leader {
                let found = try (cluster.position(node), cluster.checksums(node, schema: LabNode.schema))
                guard found == wanted else {
                    let applied = try node.administrator().query("SELECT @@gtid_slave_pos").scalar ?? ""
                    throw LabError("\(node.id) has \(found) and applied \(applied), and \(leader.id) has \(wanted)")
                }
            }
        }
    }
}
