import Foundation
import MariaDBClient

/// Checks that a command has had its effect at a site. Where the nodes can show that, it asks them and not the agent.
struct SiteEffects {
    let bridge: BridgeLab
    /// The index in ``BridgeLab/clusters``.
    let site: Int
    /// Whether another command may have undone the effect, so that waiting for it is useless.
    var isUndone: () -> Bool = { false }

    private var agent: LabNode { bridge.siteAgents[site] }
    private var cluster: GaleraCluster { bridge.clusters[site] }

    /// How long an effect may take to reach the other nodes and agents, or to show in status.
    private static let spreadTimeMax: Duration = .seconds(15)

    private func soon(_ what: String, within limit: Duration = spreadTimeMax, _ condition: () throws -> Bool) throws {
        let isSeen: Bool = try Lab.eventually(what, within: limit, every: .milliseconds(200)) { () throws -> Bool? in
            if isUndone() { return (try? condition()) == true }
            return try condition() ? true : nil
        }
        guard isSeen else { throw LabError("it is not true that \(what)") }
    }

    private func get(_ path: String) throws -> [String: Any] {
        try JSONSerialization.jsonObject(with: agent.http("GET", path, timeout: 30).body) as? [String: Any] ?? [:]
    }

    private func isReadOnly(_ node: GaleraNode) throws -> Bool {
        try node.execute("SELECT @@read_only = 0").scalar == "0"
    }

    /// The node may still be applying what the node in use has committed.
    private func rows(_ query: String, on node: GaleraNode) throws -> [[String?]] {
        try node.execute("SET SESSION wsrep_sync_wait = 1", query).rows
    }

    func requireNoRow(_ query: String) throws {
        for node in cluster.nodes {
            if let row = try rows(query, on: node).first { throw LabError("\(node.name) has \(row) for \(query)") }
        }
    }

    /// Changes every node without the agent's knowledge.
    func writeUnlogged(_ statement: String) throws {
        for node in cluster.nodes { try node.execute("SET SESSION wsrep_on = OFF, sql_log_bin = 0", statement) }
    }

    // MARK: Roles

    /// After a forced failover, a site first waits for the old lease, and discards a drill. A site that is being loaded
    /// or has diverged leads too, but stays read-only until it is repaired.
    func requirePrimary() throws {
        try soon("\(agent.id) leads") { try agent.status().raft.state == "leader" }
        try soon("site \(cluster.name) takes writes", within: .seconds(60)) {
            let state: String = try agent.status().database.state
            return try ["diverged", "faulted"].contains(state)
                || state == "primary" && cluster.nodes.contains { try !isReadOnly($0) }
        }
    }

    func isDisabled(_ node: GaleraNode) throws -> Bool {
        let nodes: [[String: Any]] = try bridge.site(agent)["nodes"] as? [[String: Any]] ?? []
        return nodes.contains { $0["endpoint"] as? String == node.address && $0["verdict"] as? String == "rejecting" }
    }

    func require(_ node: GaleraNode, isInService: Bool) throws {
        try soon("\(node.name) is \(isInService ? "in" : "out of") service") {
            guard try isDisabled(node) != isInService else { return false }
            return try isInService || isReadOnly(node) && bridge.nodeInUse(agent) !== node
        }
    }

    func requirePaused(_ isPaused: Bool) throws {
        try soon("repairs are \(isPaused ? "paused" : "resumed") at all sites") {
            try bridge.siteAgents.allSatisfy { try $0.problems().contains { $0.code == "repairs_paused" } == isPaused }
        }
    }

    // MARK: Copies

    /// The InnoDB id of one table on each node. A reload creates the table again, under another id.
    var tableIDs: [String?] {
        let query: String = "SELECT TABLE_ID FROM information_schema.INNODB_SYS_TABLES WHERE NAME = 'shop/strays'"
        return cluster.nodes.map { try? $0.execute(query).scalar }
    }

    func requireReloaded(since before: [String?]) throws {
        for node in cluster.nodes {
            guard try rows("SELECT COUNT(*) FROM shop.customers", on: node) == [["100"]] else {
                throw LabError("\(node.name) lacks rows of customers")
            }
        }
        guard zip(before, tableIDs).allSatisfy({ $0 != $1 }) else { throw LabError("a node has its old tables") }
    }

    func requireVerified(since date: Date) throws {
        try soon("status shows a new comparison") {
            let verification: [String: Any]? = try bridge.status(agent)["verification"] as? [String: Any]
            let finished: String = verification?["finished_at"] as? String ?? ""
            return finished.prefix(19) >= date.formatted(.iso8601).prefix(19)
        }
    }

    func requireBackup(namedIn output: String, notAmong before: [String]) throws {
        guard let id = output.firstMatch(of: /(\S+) is complete/).map({ String($0.1) }), !before.contains(id),
            try agent.listBackups().contains(where: { $0.id == id })
        else { throw LabError("it names no new backup that `backup list` shows") }
    }

    /// Production never changes `customers`, so a backup with other rows has a drill's writes.
    func requireRestored(_ copy: String) throws {
        let node: GaleraNode = try Lab.eventually("a site is primary", every: .milliseconds(200)) {
            try bridge.primary().cluster.nodes[0]
        }
        guard try rows("SELECT * FROM \(copy)", on: node) == rows("SELECT * FROM shop.customers", on: node) else {
            throw LabError("\(copy) has other rows than shop.customers")
        }
    }

    // MARK: Drills

    /// Finds the rows that every drill writes.
    static let drillRows: String =
        "SELECT id FROM shop.appends WHERE note = 'drill' UNION SELECT id FROM shop.strays WHERE id = 0"

    /// Writes as the application. It connects first, and then checks that the drill is open. The end of a drill
    /// disconnects its clients, so no statement can arrive after it.
    func writeInDrill(_ writes: [DrillLab.Writes]) throws {
        let endpoints: [String] = try get("/drill")["endpoints"] as? [String] ?? []
        guard let node = cluster.nodes.last(where: { endpoints.contains($0.address) }) else {
            throw LabError("the drill names no node to connect to")
        }
        let session: SQLSession = try node.client()
        defer { session.close() }
        guard try get("/drill")["state"] as? String == "open" else { throw LabError("the drill is not open") }
        // A second `drill start` only sets a new limit, and the first one's statements cannot be repeated.
        try session.query("INSERT IGNORE INTO strays VALUES (0)")
        guard try session.query("SELECT ROW_COUNT()").scalar == "1" else { return }
        try session.query("INSERT INTO appends VALUES (0, 'test', 'drill')")
        let global: [String] = ["CREATE SERVER", "CREATE DATABASE", "CREATE USER"]
        for statement in writes.flatMap(\.statements) where !global.contains(where: statement.hasPrefix) {
            // The drill may have begun before production had written 20 more rows.
            try session.query(statement.replacing("INSERT INTO appends", with: "INSERT IGNORE INTO appends"))
        }
    }

    func requireNoDrill() throws {
        try requireNoRow(Self.drillRows)
        for node in cluster.nodes where try !isReadOnly(node) {
            guard try agent.status().raft.state == "leader" else { throw LabError("\(node.name) is writable") }
        }
    }

    // MARK: Delays

    func requireDelay(_ states: [String]) throws {
        let state: String = try get("/delay")["state"] as? String ?? "unknown"
        guard states.contains(state) else { throw LabError("the delay is \(state)") }
    }

    func requireForwarded() throws {
        try requireDelay(["held"])
        let delay: [String: Any] = try get("/delay")
        guard let applied = delay["applied_lsn"] as? Int, applied == delay["released_lsn"] as? Int else {
            throw LabError("the site has not reached the hold: \(delay)")
        }
    }
}
