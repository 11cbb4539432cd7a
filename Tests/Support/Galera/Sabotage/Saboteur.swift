import ClusterCore
import Foundation
import Glibc
import MariaDBClient

/// Makes changes at the primary site, and damages their rows at the standby site, unseen by Galera and the binlogs.
struct Saboteur {
    let bridge: BridgeLab

    /// A change of this table's row holds back the applier while the saboteur has locked that row.
    private static let gate: String = "\(LabNode.schema).gate"

    private var primary: GaleraNode { bridge.a.nodes[0] }
    private var standby: [GaleraNode] { bridge.b.nodes }

    init(_ bridge: BridgeLab) throws {
        self.bridge = bridge
        try primary.execute(
            "CREATE TABLE \(Self.gate) (id INT PRIMARY KEY, n INT)", "INSERT INTO \(Self.gate) VALUES (1, 0)")
    }

    /// Returns as soon as the damage is done, and the agent can see it.
    func commit(_ acts: [SabotageAct]) throws {
        for act in acts { for statement in act.setup { try primary.execute(statement) } }
        try awaitRows(of: acts)
        switch acts[0].moment {
        case .arrival: try damageOnArrival(acts)
        case .stoppedNode: try damageStoppedNode(acts)
        case .stoppedSite: try damageStoppedSite(acts)
        case .seed: try damageSeed(acts)
        }
    }

    /// The agent is frozen from before the changes are applied until they are damaged, so it never sees the right rows.
    private func damageOnArrival(_ acts: [SabotageAct]) throws {
        let holder: GaleraNode = try Lab.eventually("a node has the channel") { try bridge.nodeInUse(bridge.agentB) }
        let lock: SQLSession = try holder.administrator()
        defer { lock.close() }
        try lock.query("BEGIN")
        try lock.query("SELECT * FROM \(Self.gate) FOR UPDATE")
        try primary.execute("UPDATE \(Self.gate) SET n = n + 1")
        for act in acts { try primary.execute(act.change) }
        let written: GTID? = try GTIDPosition(bridge.a.position(primary))?[UInt32(bridge.a.domain)]
        try Lab.eventually("\(holder.name) has fetched the changes") {
            let fetched: String? = try holder.execute("SHOW ALL SLAVES STATUS").dictionaries.first?["Gtid_IO_Pos"]
            return written.flatMap { GTIDPosition(fetched ?? "")?.covers($0) } == true
        }
        bridge.agentB.signalAgent(SIGSTOP)
        defer { bridge.agentB.signalAgent(SIGCONT) }
        try lock.query("ROLLBACK")
        try awaitRows(of: acts)
        for (index, node) in standby.enumerated() {
            try Self.damage(acts.filter { $0.hits(nodeAt: index) }, in: node.administrator())
        }
    }

    private func damageStoppedNode(_ acts: [SabotageAct]) throws {
        try applyChanges(of: acts)
        let node: GaleraNode = standby[acts[0].node ?? 0]
        try node.stop()
        try node.runStandalone { try Self.damage(acts, in: $0) }
        try bridge.b.restart(node)
    }

    private func damageStoppedSite(_ acts: [SabotageAct]) throws {
        try applyChanges(of: acts)
        for node in standby.reversed() { try node.stop() }
        for (index, node) in standby.enumerated() {
            try node.runStandalone { try Self.damage(acts.filter { $0.hits(nodeAt: index) }, in: $0) }
        }
        try bridge.b.start()
    }

    private func damageSeed(_ acts: [SabotageAct]) throws {
        for node in standby.reversed() { try node.stop() }
        for act in acts { try primary.execute(act.change) }
        try bridge.seed(bridge.b, [bridge.joinAddress])
        try standby[0].runStandalone { try Self.damage(acts, in: $0) }
        try bridge.startSeeded(bridge.b)
    }

    private func applyChanges(of acts: [SabotageAct]) throws {
        for act in acts { try primary.execute(act.change) }
        try awaitRows(of: acts)
    }

    private func awaitRows(of acts: [SabotageAct]) throws {
        try Lab.eventually("the standby site has the rows") { try acts.allSatisfy(hasEqualRows) }
    }

    /// Whether every standby node has the primary site's rows in the act's table.
    func hasEqualRows(_ act: SabotageAct) throws -> Bool {
        let expected: [[String?]] = try primary.execute(act.rowsQuery).rows
        return try standby.allSatisfy { try $0.execute(act.rowsQuery).rows == expected }
    }

    /// Closes the session afterwards.
    private static func damage(_ acts: [SabotageAct], in session: SQLSession) throws {
        defer { session.close() }
        try session.query("SET SESSION wsrep_on = OFF, sql_log_bin = 0")
        for act in acts {
            try session.query(act.sabotage)
            guard try session.query("SELECT ROW_COUNT()").scalar == "1" else {
                throw LabError("the saboteur has missed its row: \(act)")
            }
        }
    }
}
