import Foundation
import Glibc
import MariaDBClient

/// A fault at the standby site, which a ``FreezeLab`` causes between its freezes.
public enum StandbyOutage: String, CaseIterable, Sendable {
    case agentKilled, nodeKilled, agentRolledBack
    /// The agent is offline until the primary site has purged the entries that it needs.
    case logOutgrown

    /// The `wal` settings with which ``logOutgrown`` takes seconds.
    static let logSettings: [String] = ["max_size_mb = 64", "segment_size_mb = 8"]

    /// Returns when the site's agent and node run again. The application runs its DDL during the outage.
    func cause(in bridge: BridgeLab, _ application: TimedApplication) throws {
        let agent: LabNode = bridge.agentB
        switch self {
        case .nodeKilled:
            bridge.b.nodes[0].kill()
            application.runDDL()
            return try bridge.b.startAfterLoss()
        case .agentKilled:
            agent.endAgent(SIGKILL)
            application.runDDL()
        case .agentRolledBack:
            let snapshot: String = agent.folder + "/snapshot"
            agent.signalAgent(SIGSTOP)
            try Lab.run("cp", ["-a", agent.dataDirectory, snapshot])
            agent.signalAgent(SIGCONT)
            application.runDDL()
            let position: UInt64 = try bridge.agentA.status().log.committedLsn
            try Lab.eventually("the snapshot is outdated") { try agent.status().log.appliedLsn >= position }
            agent.endAgent(SIGKILL)
            try FileManager.default.removeItem(atPath: agent.dataDirectory)
            try FileManager.default.moveItem(atPath: snapshot, toPath: agent.dataDirectory)
        case .logOutgrown:
            agent.endAgent(SIGKILL)
            try outgrowLog(of: bridge)
            application.runDDL()
        }
        try agent.start(.again)
    }

    private func outgrowLog(of bridge: BridgeLab) throws {
        func timesLeftBehind() -> Int {
            bridge.tail(bridge.agentA, lines: .max).components(separatedBy: "agent-b needs a copy").count
        }
        let before: Int = timesLeftBehind()
        let session: SQLSession = try bridge.a.nodes[0].client()
        defer { session.close() }
        try session.query("CREATE TABLE filler (noise BLOB, id SERIAL PRIMARY KEY)")
        try Lab.eventually("the log has left the standby site behind", within: .seconds(300)) {
            try session.query("INSERT INTO filler (noise) SELECT RANDOM_BYTES(1000) FROM seq_1_to_2000")
            return timesLeftBehind() > before
        }
        try session.query("DROP TABLE filler")
    }
}
