import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

/// Two real Galera clusters and a bridge between them.
@Suite(.serialized)
struct BridgeTests {
    /// Runs `body` on a bridge and takes it away whatever happens; on failure the ends of the agents' logs are printed.
    static func withBridge(
        _ name: String, nodes: Int = 3, witness: Bool = false, settings: [String: [String]] = [:],
        wan line: Line? = nil, _ body: (BridgeLab) throws -> Void
    ) throws {
        let lab = try BridgeLab(
            name: name, nodes: nodes, witness: witness, settings: settings, timeouts: GaleraCluster.patient, wan: line)
        try run(lab) {
            try lab.start()
            try body(lab)
        }
    }

    /// The same for a bridge that `body` starts.
    static func run(_ lab: BridgeLab, _ body: () throws -> Void) throws {
        defer { lab.remove() }
        try LabTests.run(onFailure: lab.printLogs, body)
    }

    @Test func writesOnAnyNodeArriveInTheOtherClusterWhateverNodeDies() throws {
        try Self.withBridge("bridge-basic") { lab in
            try BridgeWorkload.prepare(lab.a)
            let workload = BridgeWorkload(lab: lab, clients: 4, restMicroseconds: 50_000)
            workload.start()
            defer { workload.stop() }
            func goOn(_ what: String) throws {
                let before = workload.acknowledgedCount
                try Lab.eventually("writes go on \(what)") { workload.acknowledgedCount > before + 50 }
            }
            try goOn("at first")
            try metricsAreAsDocumented(lab)
            let source = try Lab.eventually("a source is in use") { try lab.nodeInUse(lab.agentA) }
            source.kill()
            try goOn("after the source's death")
            let target = try Lab.eventually("a target is in use") { try lab.nodeInUse(lab.agentB) }
            target.kill()
            try goOn("after the target's death")
            try lab.a.restart(source)
            try lab.b.restart(target)
            try goOn("with all nodes back")
            workload.stop()
            try lab.waitUntilEqualPositions(from: lab.a)
            #expect(try lab.requireEqual() > 100)
            for node in lab.b.nodes { #expect(try workload.missing(on: node).isEmpty) }
        }
    }

    private func metricsAreAsDocumented(_ lab: BridgeLab) throws {
        // A node that stands still for a moment is not healthy meanwhile.
        try Lab.eventually("all nodes are healthy, and the channel runs") {
            let healthy = try MetricsCheck.nodes("healthy", at: lab.agentA)
            let running = try MetricsCheck.read(lab.agentB).value("wolfscale_bridge_channel_running")
            let checked = try MetricsCheck.read(lab.agentB).samples("wolfscale_row_check_until_seconds")
            return healthy == lab.a.nodes.count && running == 1 && checked.count { $0.value > 0 } == lab.b.nodes.count
        }
        let primary = try MetricsCheck.read(lab.agentA)
        let absent = ["wolfscale_proxy_", "wolfscale_tls_", "wolfscale_backup_", "wolfscale_verification_"]
        try MetricsCheck.requireTable(
            primary, without: absent + ["wolfscale_bridge_channel_lag_", "wolfscale_prefetch_", "wolfscale_row_check_"])
        #expect(primary.samples("wolfscale_galera_in_use").filter { $0.value == 1 }.count == 1)
        #expect(primary.value("wolfscale_capture_transactions_total") ?? 0 >= 50)
        let replica = try MetricsCheck.read(lab.agentB)
        try MetricsCheck.requireTable(
            replica, without: absent + ["wolfscale_bridge_capture_lag_", "wolfscale_bridge_at_risk_"])
        #expect(replica.samples("wolfscale_galera_read_only").allSatisfy { $0.value == 1 })
    }

    @Test func aSwitchoverMovesThePrimarySiteThereAndBack() throws {
        // Both sites vote during a switchover, and busy agents without optimisation answer too late for quick elections.
        try Self.withBridge("bridge-switchover", settings: LabCluster.patientElections) { lab in
            try BridgeWorkload.prepare(lab.a)
            let workload = BridgeWorkload(lab: lab, clients: 4, backlogMax: 40)
            workload.start()
            defer { workload.stop() }
            for (target, agent) in [
                (lab.agentB, lab.agentA), (lab.agentA, lab.agentB), (lab.agentB, lab.agentA),
            ] {
                let before = workload.acknowledgedCount
                try Lab.eventually("writes go on") { workload.acknowledgedCount > before + 50 }
                try lab.switchOver(to: target, at: agent)
                try lab.waitUntil(target, is: "primary")
                try lab.waitUntil(agent, is: "replica")
            }
            let before = workload.acknowledgedCount
            try Lab.eventually("writes go on") { workload.acknowledgedCount > before + 50 }
            workload.stop()
            try lab.waitUntilEqualPositions(from: lab.b)
            try lab.requireEqual()
            for node in lab.a.nodes { #expect(try workload.missing(on: node).isEmpty) }
            // What clients met was a read-only node or the end of a statement, nothing else.
            #expect(Set(workload.refused.keys).isSubset(of: [0, 1290, 1213, 1836, 1047, 1205]), "\(workload.refused)")
            #expect(try lab.agentB.status().raft.leaderId == "agent-b")
        }
    }

    /// Kills the agent of site B when the switchover to it has finished, and expects it back as the primary.
    static func restartNewPrimaryAgent(_ lab: BridgeLab, whileItIsDown write: () throws -> Void) throws {
        try lab.waitUntil(lab.agentB, is: "primary")
        try Lab.eventually("only site B votes") {
            let body = String(decoding: try lab.agentB.http("GET", "/cluster").body, as: UTF8.self)
            return body.components(separatedBy: "\"learner\"").count == 2
        }
        lab.agentB.endAgent(SIGKILL)
        try write()
        try lab.agentB.start(.again)
        try lab.waitUntil(lab.agentB, is: "primary")
    }

    @Test func aForcedFailoverExportsWhatTheLostSiteHadMore() throws {
        try Self.withBridge("bridge-forced", wan: .ideal) { lab in
            try BridgeWorkload.prepare(lab.a)
            try lab.waitUntilEqualPositions(from: lab.a)
            for line in lab.lines {
                line.setRefusing(true)
                line.cut()
            }
            let session = try lab.a.nodes[1].client()
            for id in 1...7 { try session.query("INSERT INTO appends VALUES (\(id), 'a2', 'only at A')") }
            try MetricsCheck.wait(for: #"wolfscale_link_up{peer="agent-b"}"#, at: lab.agentA) { $0 == 0 }
            try MetricsCheck.wait(for: "wolfscale_bridge_at_risk_seconds", at: lab.agentA) { $0 > 1 }
            try MetricsCheck.wait(for: "wolfscale_bridge_capture_lag_seconds", at: lab.agentA) { $0 == 0 }
            for (agent, line) in [(lab.agentA, "Degraded: applications write at"), (lab.agentB, "No contact with")] {
                try Lab.eventually("\(agent.id) says that the line is down", within: .seconds(5)) {
                    let text = try BridgeMoveTests.words(agent)
                    guard text.hasPrefix(line) else { throw LabError(text) }
                    return true
                }
            }
            try Lab.eventually("site A is found lost") {
                // An earlier request may have been carried out although its answer came too late.
                if try lab.agentB.status().database.writable { return true }
                let answer = try lab.agentB.http("POST", "/cluster/switchover", body: "{\"force\":true}", timeout: 60)
                guard answer.status == 200 else { throw LabError(String(decoding: answer.body, as: UTF8.self)) }
                return true
            }
            try lab.waitUntil(lab.agentB, is: "primary")
            let other = try lab.b.nodes[2].client()
            // A node that answers slowly is opened after the site has become the primary.
            try Lab.eventually("b3 is writable") { try other.query("SELECT @@read_only").scalar == "0" }
            for id in 101...105 { try other.query("INSERT INTO appends VALUES (\(id), 'b3', 'at B')") }
            for agent in lab.agents {
                #expect(try MetricsCheck.read(agent).samples("wolfscale_galera_read_only").contains { $0.value == 0 })
            }
            for line in lab.lines { line.setRefusing(false) }
            try lab.waitUntil(lab.agentA, is: "diverged")
            try Lab.eventually("its nodes take no writes") {
                try session.query("SELECT @@read_only").scalar == "1"
            }
            try Lab.eventually("the orphans are exported") {
                let orphans = try lab.status(lab.agentA)["orphans"] as? [[String: Any]] ?? []
                guard let orphan = orphans.first, let path = orphan["sql_file"] as? String else { return false }
                #expect(orphan["transactions"] as? Int == 7)
                let text = try String(contentsOfFile: path, encoding: .utf8)
                #expect(text.components(separatedBy: "### INSERT INTO").count - 1 == 7)
                return true
            }
            // Exactly those are missing at B.
            let held = try other.query("SELECT COUNT(*), MIN(id), MAX(id) FROM appends").rows[0]
            #expect(held == ["5", "101", "105"])
            // The way back, although its agent's log had gone on alone: dealt with by hand, and said so.
            try lab.a.nodes[0].administrator().query("DELETE FROM \(LabNode.schema).appends WHERE id <= 7")
            try Lab.eventually("they are accepted") {
                let answer = try lab.agentA.http(
                    "POST", "/bridge/retry", body: "{\"accept_orphans\":true}", timeout: 30)
                guard answer.status == 200 else { throw LabError(String(decoding: answer.body, as: UTF8.self)) }
                return true
            }
            try lab.waitUntil(lab.agentA, is: "replica")
            // The capture starts again, although site B never had the accepted transactions.
            lab.agentB.endAgent(SIGTERM)
            try lab.agentB.start(.again)
            try other.query("INSERT INTO appends VALUES (106, 'b3', 'after the restart')")
            try MetricsCheck.wait(for: "wolfscale_bridge_at_risk_seconds", at: lab.agentB) { $0 == 0 }
            try lab.waitUntilEqualPositions(from: lab.b)
            try lab.requireEqual()
            try lab.switchOver(to: lab.agentA, at: lab.agentB)
        }
    }

    /// The line is away for long, and much is written meanwhile; `WOLFSCALE_LAB_OUTAGE_MB` says how much.
    @Test func aLongOutageIsCaughtUpWithoutHoldingThePrimaryUp() throws {
        let megabytes = Int(ProcessInfo.processInfo.environment["WOLFSCALE_LAB_OUTAGE_MB"] ?? "") ?? 96
        try Self.withBridge("bridge-outage", wan: .ideal) { lab in
            let clients = try lab.a.nodes.map { try $0.client(readTimeout: .seconds(120)) }
            try clients[0].query("CREATE TABLE outage (id BIGINT AUTO_INCREMENT PRIMARY KEY, a VARBINARY(1000))")
            try lab.waitUntilEqualPositions(from: lab.a)
            for line in lab.lines {
                line.setRefusing(true)
                line.cut()
            }
            for number in 0..<megabytes {
                try clients[number % clients.count].query(
                    "INSERT INTO outage (a) SELECT RANDOM_BYTES(1000) FROM seq_1_to_1000")
            }
            try Lab.eventually("the agent has captured it", within: .seconds(300)) {
                try lab.agentA.status().log.durableLsn > UInt64(megabytes)
            }
            let before = try clients.map(Self.pausedByFlowControl)
            for line in lab.lines { line.setRefusing(false) }
            try lab.waitUntilEqualPositions(from: lab.a, within: .seconds(Double(60 + megabytes)))
            #expect(try clients.map(Self.pausedByFlowControl) == before)
            // So many rows of noise are not compared one by one.
            let sums = try lab.clusters.flatMap(\.nodes).map { node in
                try node.client(readTimeout: .seconds(300)).query("CHECKSUM TABLE outage").rows.first?[1]
            }
            #expect(Set(sums).count == 1 && sums[0] != nil && sums[0] != "0", "\(sums)")
            for agent in [lab.agentA, lab.agentB] {
                let peak = ProcessUsage.peakResidentMB(try #require(agent.agentPID))
                print("\(agent.id): at most \(Int(peak)) MB resident")
                #expect(peak < 150)
            }
        }
    }

    /// Nanoseconds in which the node's cluster was held up because a member could not follow.
    private static func pausedByFlowControl(_ session: SQLSession) throws -> String? {
        try session.query("SHOW STATUS LIKE 'wsrep_flow_control_paused_ns'").rows.first?[1]
    }
}
