import Dispatch
import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

/// With a witness, the Galera nodes enforce the primary site's lease. The protocol itself runs in the simulator.
@Suite(.serialized)
struct BridgeLeaseTests {
    static let settings = [
        "cluster": ["election_timeout_min_ms = 6000", "election_timeout_max_ms = 7000", "heartbeat_interval_ms = 200"],
        "proxy": ["enabled = true", "tunnel = true"],
    ]

    private func isReadOnly(_ node: GaleraNode) throws -> Bool {
        let session = try node.administrator()
        defer { session.close() }
        return try session.query("SELECT @@read_only").scalar == "1"
    }

    private func insert(_ id: Int, _ session: SQLSession) throws {
        try session.query("INSERT INTO \(LabNode.schema).appends VALUES (\(id), @@wsrep_node_name, '')")
    }

    @Test func withAWitnessTheOtherSiteTakesOverOnlyAfterTheOldOneHasFencedItself() throws {
        try BridgeTests.withBridge("bridge-lease", nodes: 1, witness: true, settings: Self.settings) { lab in
            let (a1, b1) = (lab.a.nodes[0], lab.b.nodes[0])
            try BridgeWorkload.prepare(lab.a)
            try lab.waitUntilLeased(a1)

            // A clean restart that takes longer than the lease and an election timeout neither fences nor moves the site.
            let client = try a1.client()
            var rows = 0
            lab.agentA.endAgent(SIGTERM)
            let restart = ContinuousClock.now + .seconds(9)
            try Lab.eventually("the agent has been stopped for long enough", every: .milliseconds(200)) {
                rows += 1
                #expect(throws: Never.self) { try insert(rows, client) }
                return try ContinuousClock.now > restart
                    && ![nil, "agent-a"].contains(lab.agentB.status().raft.leaderId)
            }
            // The member that leads meanwhile is not the primary.
            for agent in [lab.agentB, try #require(lab.witness)] {
                let text = try BridgeMoveTests.words(agent)
                #expect(text.hasPrefix("No contact with site a, the primary site"), "\(text)")
                #expect(text.contains("so nothing new comes from its site"), "\(text)")
            }
            try theLeaseHolderCannotBeRemoved(lab)
            try lab.agentA.start(.again)
            try Lab.eventually("the agent leads again", every: .milliseconds(100)) {
                rows += 1
                #expect(throws: Never.self) { try insert(rows, client) }
                return try lab.agentA.status().database.state == "primary"
            }
            try lab.waitUntilEqualPositions(from: lab.a)
            try lab.requireEqual()

            // A planned move releases the lease, so nobody waits for it.
            try lab.switchOver(to: lab.agentB, at: lab.agentA)
            try lab.waitUntil(lab.agentA, is: "replica")
            #expect(!lab.tail(lab.agentB, lines: .max).contains("waiting for the lease"))
            try lab.waitUntilLeased(b1)

            // A frozen agent cannot fence its site. Neither a table lock nor an open transaction holds the node up.
            let privileged = try SQLSession(
                SQLConfiguration(
                    address: .tcp(host: "127.0.0.1", port: lab.agentB.proxyPort), user: "wolfscale",
                    password: "wolfscale-secret", readTimeout: .seconds(60)))
            try insert(1_000, privileged)
            let (locker, transaction) = (try b1.client(), try b1.client())
            try transaction.query("BEGIN")
            try insert(1_001, transaction)
            try lab.waitUntilEqualPositions(from: lab.b)
            try locker.query("LOCK TABLES counters WRITE")
            lab.agentB.signalAgent(SIGSTOP)
            try Lab.eventually("site A is writable") { try !isReadOnly(a1) }
            #expect(try isReadOnly(b1))
            #expect(throws: SQLError.self) { try transaction.query("COMMIT") }
            #expect(throws: SQLError.self) { try insert(1_002, try b1.client()) }
            #expect(lab.tail(lab.agentA, lines: .max).contains("waiting for the lease of agent-b"))

            // Its proxy does not pass a waiting write on to the old site, even for an account that ignores read_only.
            DispatchQueue.global().asyncAfter(deadline: .now() + 0.5) { lab.agentB.signalAgent(SIGCONT) }
            let isConfirmed = (try? insert(1_003, privileged)) != nil
            let written = try a1.client().query("SELECT node FROM appends WHERE id = 1003").scalar
            #expect(written == "a1" || !isConfirmed && written == nil)
            try lab.waitUntil(lab.agentB, is: "replica")
            try lab.waitUntilEqualPositions(from: lab.a)
            try lab.requireEqual()

            try removingTheWitnessEndsTheLease(lab)
        }
    }

    /// Without its member, nobody would wait for the lease.
    private func theLeaseHolderCannotBeRemoved(_ lab: BridgeLab) throws {
        let command = ["members", "remove", "agent-a", "--yes", "--config", lab.agentB.configuration]
        let refusal = try Lab.run(Lab.agent, command, expecting: 1).output
        // The witness may lead instead, and changes no membership at all.
        let reasons = ["the site of agent-a may be writable", "leads only until one with a database can take over"]
        #expect(reasons.contains { refusal.contains($0) }, "\(refusal)")
    }

    private func removingTheWitnessEndsTheLease(_ lab: BridgeLab) throws {
        let (client, administrator) = (try lab.a.nodes[0].client(), try lab.a.nodes[0].administrator())
        try Lab.run(Lab.agent, ["members", "remove", "witness", "--yes", "--config", lab.agentA.configuration])
        var id = 2_000
        try Lab.eventually("no lease statement is left", every: .milliseconds(50)) {
            id += 1
            #expect(throws: Never.self) { try insert(id, client) }
            return try !BridgeLab.isLeased(administrator)
        }
        try Lab.eventually("the standby site has no vote") { try lab.agentB.status().node.role == "learner" }
        // The site keeps the writes that it takes while its agent is down.
        lab.agentA.endAgent(SIGKILL)
        try insert(id + 1, client)
        try lab.agentA.start(.again)
        try lab.waitUntil(lab.agentA, is: "primary")
        try lab.waitUntilEqualPositions(from: lab.a)
        try lab.requireEqual()

        // A role that agrees with the topology is accepted. The primary site does not depend on the standby.
        try Lab.run(Lab.agent, ["members", "role", "agent-b", "learner", "--config", lab.agentA.configuration])
        for agent in [lab.agentB, lab.agentA] { agent.endAgent(SIGKILL) }
        try lab.agentA.start(.again)
        try lab.waitUntil(lab.agentA, is: "primary")
    }
}
