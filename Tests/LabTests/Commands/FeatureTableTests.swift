import Foundation
import LabSupport
import MariaDBClient
import Testing

/// Runs every command and route of docs/reference/features.md against every topology. `ManualTests` checks that the table has all commands.
@Suite(.serialized) struct FeatureTableTests {
    private static let home: (site: String, role: String) = ("a", "voter")
    private static let remote: (site: String, role: String) = ("b", "learner")

    @Test func theColumnOfACluster() throws { try check("cluster", hosts: [Self.home, Self.home]) }
    @Test func theColumnOfARemoteFollower() throws {
        try check("remote follower", hosts: [Self.home, Self.home, Self.remote])
    }
    @Test func theColumnOfTwoSites() throws {
        try check("two sites", hosts: [Self.home, Self.home, Self.remote, Self.remote])
    }
    @Test func theColumnOfABridge() throws { try check("bridge", galeraSites: 2) }
    @Test func theColumnOfABridgeWithOrdinaryServers() throws {
        try check("ordinary servers", galeraSites: 2, ordinary: ["a", "b"])
    }
    @Test func theColumnOfASingleGaleraCluster() throws { try check("single Galera", galeraSites: 1) }

    private func check(_ topology: String, hosts: [(site: String, role: String)]) throws {
        try withSettings { settings in
            try LabTests.withCluster("features", nodes: 0, settings: settings) { cluster in
                for host in hosts {
                    try cluster.addNode(more: ["node": ["site = \"\(host.site)\"", "role = \"\(host.role)\""]])
                }
                let tour = try FeatureTour(topology, members: cluster.nodes, site: #require(hosts.last).site)
                try tour.run { try cluster.nodes[0].administrator() }
            }
        }
    }

    private func check(_ topology: String, galeraSites count: Int, ordinary: Set<String> = []) throws {
        try withSettings { settings in
            let lab = try BridgeLab(
                name: "features", nodes: 1, settings: settings, timeouts: GaleraCluster.patient, ordinary: ordinary)
            try BridgeTests.run(lab) {
                try lab.startClusters()
                let tour = try FeatureTour(
                    topology, members: Array(lab.agents.prefix(count)), site: lab.clusters[count - 1].name)
                try tour.run(adding: count == 1 ? lab.agentB : nil) { try lab.a.nodes[0].administrator() }
            }
        }
    }

    private func withSettings(_ body: ([String: [String]]) throws -> Void) throws {
        let folder = try Lab.makeFolder("features-backups")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        var settings = LabCluster.patientProxied
        settings["backup"] = ["destination = \"\(folder)\"", "log_interval_seconds = 1", "check_days = 0"]
        try body(settings)
    }
}

/// Uses each feature once, at the member that is furthest from the primary.
private struct FeatureTour {
    private let column: FeatureColumn
    private let members: [LabNode]
    /// The member that gets the requests, and its site.
    private let node: LabNode
    private let site: String
    private var primary: LabNode { members[0] }

    init(_ topology: String, members: [LabNode], site: String) throws {
        node = try #require(members.last)
        column = try FeatureColumn(topology, at: node)
        self.members = members
        self.site = site
    }

    /// - Parameter newcomer: A member that joins at the end, for a topology that starts with only one.
    /// - Parameter administrator: Opens a session at the primary.
    func run(adding newcomer: LabNode? = nil, administrator: () throws -> SQLSession) throws {
        try start()
        try column.requireAllRoutes()
        try status()
        try data()
        try proxy(administrator())
        try backups()
        try failovers()
        try orphans()
        try imports()
        try delay()
        try maintenance()
        try survey(administrator())
        try galera()
        try drill()
        try membership()
        try credentials()
        if let newcomer {
            try join(newcomer)
            try waitUntilActive(members.count + 1)
        }
        try column.command("members remove", "\((newcomer ?? node).id) --yes", at: primary)
        try stop()
        #expect(column.unchecked.isEmpty, "these are in the table, and were not run")
    }

    private func start() throws {
        try column.use("init") { try Lab.run(Lab.agent, ["init", "--output", node.folder + "/new.toml"]) }
        try column.command("cert init", at: primary)
        try column.use("start") {
            try primary.start(.bootstrap)
            try Lab.eventually("the primary is writable") { try primary.status().database.writable }
        }
        try members.dropFirst().forEach(join)
        try waitUntilActive(members.count)
    }

    private func join(_ member: LabNode) throws {
        try column.command(
            "cert issue", "\(member.id) --address \(member.host) --out \(member.dataDirectory)/tls", at: primary)
        try column.use("join") { try member.start(.join(primary.address)) }
    }

    private func waitUntilActive(_ count: Int) throws {
        for member in [primary, node] {
            try Lab.eventually("\(member.id) sees \(count) active members", every: .milliseconds(100)) {
                let body = try member.http("GET", "/cluster/nodes").body
                let states = (try JSONSerialization.jsonObject(with: body) as? [[String: Any]])?.map {
                    $0["state"] as? String
                }
                guard states == Array(repeating: "active", count: count) else {
                    throw LabError(String(decoding: body, as: UTF8.self))
                }
                return true
            }
        }
    }

    private func status() throws {
        for name in ["validate", "validate --production", "info", "status", "members list", "wal inspect"] {
            try column.command(name)
        }
        try column.command("explain", "no_leader", takesConfiguration: false)
        for path in ["", "status", "cluster", "cluster/nodes", "events", "health", "metrics", "openapi.json"] {
            try column.route("GET /" + path)
        }
        for path in ["live", "ready"] { try column.route("GET /health/" + path) }
        try column.route("GET /health/writable", at: primary)
        try column.route("GET /health/readable")
        // A single Galera cluster has no replica, but knows the route.
        let query = members.count > 1 ? "" : "?max_lag=x"
        try column.route(
            "GET /health/replica", query: query, at: members.first { $0 !== primary }, unless: "max_lag must be")
        try column.command("health")
        try column.command("sql", "--local")
        try column.route("GET /console/{file}", parameter: "console.js")
        try column.use("GET /console/events") {
            let (url, file) = ("http://\(node.host):\(node.apiPort)/console/events", node.folder + "/events")
            let stream = try Child(["curl", "-sN", url], output: .file(file))
            defer { stream.end(SIGTERM) }
            try Lab.eventually("an event arrives") {
                try String(contentsOfFile: file, encoding: .utf8).contains("data:")
            }
        }
    }

    private func data() throws {
        try column.route("POST /write/ddl", #"{"ddl": "CREATE TABLE t (id BIGINT PRIMARY KEY, n INT)"}"#)
        try column.route("POST /write/insert", #"{"table": "t", "values": {"id": 1, "n": 1}}"#)
        try column.route("POST /write/update", #"{"table": "t", "set": {"n": 2}, "where_key": {"id": 1}}"#)
        try column.route("POST /write/delete", #"{"table": "t", "where_key": {"id": 1}}"#)
        try column.route("POST /write/transaction", #"{"operations": [{"sql": "INSERT INTO t VALUES (2, 2)"}]}"#)
        try column.route("POST /query", #"{"sql": "SELECT * FROM t", "consistency": "leader"}"#)
        try column.route("POST /ids")
        try column.route("GET /cluster/durability", query: "?gtid=1-1-1&timeout_ms=0")
    }

    private func proxy(_ administrator: SQLSession) throws {
        try administrator.query("GRANT SELECT ON mysql.global_priv TO router@'127.0.0.1' IDENTIFIED BY 'routes'")
        try column.route("GET /cluster/route")
        try column.use("proxy") {
            let proxy = try StandaloneProxy(in: node.folder, member: node, user: "router", password: "routes")
            defer { proxy.end() }
            try Lab.eventually("the proxy accepts a login", every: .milliseconds(200)) { try proxy.client() }.query(
                "INSERT INTO t VALUES (3, 3)")
        }
    }

    private func backups() throws {
        try column.command("backup now")
        let committed = try primary.status().log.committedLsn
        try Lab.eventually("the log is stored") { try node.status().backup?.loggedThroughLsn ?? 0 >= committed }
        let list = try column.command("backup list", "--json")
        try column.command("backup check")
        try column.command("restore --table", "shop.t --as shop.restored")
        try column.command("restore", "--data-dir \(node.folder)/restored", at: primary, unless: "Use an empty cluster")
        try column.route(
            "POST /cluster/restore-account", #"{"password_hash": "*\#(String(repeating: "A", count: 40))"}"#)
        let account: String = "wolfscale_restore_1_leased1"
        try column.route("POST /cluster/restore-account/{user}", parameter: account, unless: "has no current lease")
        try column.route("DELETE /cluster/restore-account/{user}", parameter: account)
        let backup = try #require(list.firstMatch(of: /"id":"([^"]+)"/))
        try column.command("backup delete", "\(backup.1) --yes")
        try column.route("POST /backup")
    }

    private func failovers() throws {
        try waitUntilActive(members.count)
        try column.command("switchover", "--dry-run")
        try column.route("POST /cluster/switchover", #"{"dry_run": true}"#)
        try column.command("switchover --site", "\(site) --dry-run")
        try column.command("switchover --force", "--dry-run", unless: "nothing has to be lost")
        try column.command("failover", "--dry-run", unless: "nothing has to be lost")
        try column.route("GET /bridge/failover")
        try column.command("recover", unless: "a majority of the voters answers")
        try column.route("POST /cluster/recover", unless: "a majority of the voters answers")
        try column.command("recover --trust-database", "--yes", unless: "is not in doubt")
        try column.route("POST /cluster/trust-database", unless: "is not in doubt")
    }

    private func orphans() throws {
        for action in ["list", "show", "apply", "discard"] { try column.command("orphans " + action) }
        try column.route("GET /orphans")
        for name in ["GET /orphans/{name}", "POST /orphans/{name}/apply", "POST /orphans/{name}/discard"] {
            try column.route(name, parameter: "none", unless: "no such export")
        }
    }

    /// No member here is delayed. `DelayedCopyTests` runs these commands on one that is.
    private func delay() throws {
        for (action, arguments) in [
            ("status", ""), ("hold", ""), ("forward", "--before 0-1-1"), ("resume", ""), ("suspend", "--yes"),
        ] {
            try column.command("delay " + action, arguments, unless: "is not delayed")
        }
        for name in ["GET /delay", "POST /delay/hold", "POST /delay/resume", "POST /delay/suspend"] {
            try column.route(name, unless: "is not delayed")
        }
        try column.route("POST /delay/forward", #"{"before_gtid": "0-1-1"}"#, unless: "is not delayed")
    }

    private func imports() throws {
        try column.command(
            "import start", "--from \(primary.host):\(primary.databasePort) --user nobody", unless: "Access denied")
        try column.command("import status")
        try column.command("import finish", "--yes", unless: "there is no import")
        try column.command("import abort", "--yes", unless: "there is no import")
        try column.route("GET /cluster/import")
        try column.route("POST /cluster/import", #"{"action": "status"}"#)
    }

    private func maintenance() throws {
        for name in ["pause", "resume", "verify", "verify --repair", "upgrade plan", "upgrade next"] {
            try column.command(name)
        }
        try column.route("POST /cluster/pause", #"{"seconds": 0}"#)
        try column.route("POST /cluster/verify")
        try column.route("DELETE /cluster/verify")
        try column.command("rebuild", "\(primary.id) --yes", unless: "hand leadership over first")
        try column.route(
            "POST /cluster/members/{id}/rebuild", parameter: primary.id, unless: "hand leadership over first")
        try column.route("POST /cluster/restart-database", at: primary, unless: "hand leadership over first")
    }

    private func survey(_ session: SQLSession) throws {
        let isGalera = try session.query("SELECT SUBSTRING_INDEX(USER(), '@', 1)").scalar == GaleraTemplate.user
        let port = try #require(try session.query("SELECT @@port").scalar)
        let password = node.folder + "/survey-password"
        try (isGalera ? GaleraTemplate.password : LabNode.password).write(
            toFile: password, atomically: true, encoding: .utf8)
        let login = "--admin \(isGalera ? GaleraTemplate.user : LabNode.user) --admin-password-file \(password)"
        try column.command("bridge check", "127.0.0.1:\(port) \(login)", takesConfiguration: false)
    }

    private func galera() throws {
        let password = node.folder + "/password"
        try GaleraTemplate.password.write(toFile: password, atomically: true, encoding: .utf8)
        try column.command("bridge prepare", "--admin \(GaleraTemplate.user) --admin-password-file \(password)")
        let token = try Lab.run(Lab.agent, ["cert", "token", "--config", primary.configuration]).output
        let invitation = try #require(token.firstMatch(of: /wolfscale-[\w-]{80}/)).0 + "@" + primary.address
        try column.command("bridge create", "--dry-run")
        try column.command("bridge join", "\(invitation) --dry-run")
        try column.command("bridge remove", "--dry-run")
        try column.route("POST /bridge/leave", #"{"dry_run": true}"#)
        try column.command("repair", "--dry-run")
        try column.route("GET /bridge/repair")
        try column.route("GET /cluster/verify")
        try column.command("bridge conflict", unless: "has not stopped")
        try column.route("GET /bridge/conflict", unless: "has not stopped")
        try column.command("bridge adopt", "--dry-run")
        try column.route("POST /bridge/adopt", #"{"dry_run": true}"#)
        try column.route("GET /bridge/adopt")
        try column.command("bridge resync", "--dry-run")
        try column.route("POST /bridge/resync", #"{"dry_run": true}"#)
        try column.command("bridge reload", "--dry-run")
        try column.route("POST /bridge/reload", #"{"dry_run": true}"#)
        for name in ["GET /bridge/reload", "GET /health/galera", "POST /bridge/retry"] { try column.route(name) }
        try column.command("bridge retry")
        try column.command("bridge cancel", unless: "no operation is in progress")
        try column.route("POST /bridge/cancel", unless: "no operation is in progress")
        for action in ["disable", "enable"] {
            try column.command("bridge " + action, "none", unless: "names no single node")
        }
        try column.route("POST /bridge/nodes", #"{"node": "none", "in_service": true}"#, unless: "names no single node")
        try FileManager.default.createDirectory(atPath: node.folder + "/seed", withIntermediateDirectories: true)
        try column.command(
            "bridge seed", "\((column.supports("bridge seed") ? node : primary).address) --datadir \(node.folder)/seed",
            unless: "Ask the primary site")
        try waitUntilActive(members.count)
    }

    private func drill() throws {
        try column.command("drill start", "--yes")
        try column.route("POST /drill/start", #"{"seconds": 600}"#)
        try column.command("drill status")
        try column.route("GET /drill")
        try column.command("drill end", unless: "has no drill")
        try column.route("POST /drill/end", unless: "has no drill")
        try waitUntilActive(members.count)
    }

    private func membership() throws {
        let address = "127.0.0.1:\(try FreePort.take())"
        try column.route("POST /cluster/members", #"{"id": "new", "address": "\#(address)", "role": "witness"}"#)
        try column.route("DELETE /cluster/members/{id}", parameter: "new")
        try column.command("members role", "\(primary.id) voter")
        try column.route("POST /cluster/members/{id}/role", #"{"role": "voter"}"#, parameter: primary.id)
    }

    private func credentials() throws {
        try column.command("token create", "--role read --name reader")
        try column.command("token revoke", "reader")
        for name in ["token list", "keys", "cert show", "cert renew"] { try column.command(name) }
        try column.command("cert token", at: primary)
        try column.route("POST /certificate/renew", at: primary)
    }

    private func stop() throws {
        node.endAgent()
        try column.command("release", "--force --to \(node.folder)/released")
    }
}
