import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// Who gets in by HTTP, on clusters of real servers.
    @Suite struct APIAccessTests {
        @Test func aTokenMadeOnceIsGoodEverywhereAndARevokedOneNowhere() throws {
            let settings = LabCluster.patientElections.merging(["api": ["loopback_exempt = false"]]) { $0 + $1 }
            try LabTests.withCluster("tokens", settings: settings) { cluster in
                let maker = try #require(cluster.followers().first)
                // The token is the only line on standard output; `command` gives both.
                let writer = try token(cluster, maker, ["--role", "write", "--name", "shop", "--expires", "1d"])
                let reader = try token(cluster, maker, ["--role", "read", "--name", "board"])
                let leader = try cluster.leader()
                try Lab.eventually("the token is good at the leader") {
                    try post(leader, "/write/ddl", #"{"ddl": "CREATE TABLE t (id BIGINT PRIMARY KEY)"}"#, writer) == 200
                }
                for (number, node) in cluster.nodes.enumerated() {
                    let row = #"{"table": "t", "values": {"id": \#(number)}}"#
                    try Lab.eventually("the tokens are good at \(node.id)") {
                        try post(node, "/write/insert", row, reader) == 403
                    }
                    #expect(try post(node, "/write/insert", row, writer) == 200)
                    #expect(try post(node, "/cluster/switchover", #"{"dry_run": true}"#, writer) == 403)
                    #expect(try node.http("GET", "/status", headers: bearer(reader)).status == 200)
                    #expect(try post(node, "/write/insert", row, writer + "x") == 401)
                    let list = try cluster.command(node, ["token", "list"])
                    #expect(list.contains("shop") && list.contains("board") && !list.contains(writer))
                }
                // Revoked at another node than the one that made it, while that one is away.
                let away = try #require(cluster.nodes.first { $0 !== maker && $0 !== leader })
                away.endAgent(SIGKILL)
                try cluster.command(leader, ["token", "revoke", "shop"])
                try Lab.eventually("it is revoked at \(maker.id)") {
                    try post(maker, "/write/insert", "{}", writer) == 401
                }
                try away.start(.again)
                try Lab.eventually("it is revoked at the node that was away") {
                    try post(away, "/write/insert", "{}", writer) == 401
                }
                #expect(try post(away, "/write/insert", "{}", reader) == 403)
                for node in cluster.nodes { #expect(!cluster.tail(node, lines: 10_000).contains(writer)) }
            }
        }

        /// No host can reach another's HTTP port, and nobody has a token.
        @Test(.needs(.namespaces)) func commandsUseTheSocketAndMembersTheirLinks() throws {
            let network = try LabNetwork(hosts: 2)
            defer { network.remove() }
            try LabTests.withCluster("api-links", nodes: 0, settings: LabCluster.patientElections, tls: true) {
                cluster in
                let api = ["api": ["bind_address = \"127.0.0.1:8080\"", "loopback_role = \"write\""]]
                let nodes = try (1...2).map {
                    try cluster.addNode(host: network.address($0), prefix: network.prefix($0), more: api)
                }
                func post(_ path: String, _ body: String) throws -> String {
                    let curl =
                        nodes[1].prefix + [
                            "curl", "-sS", "-m", "60", "--fail-with-body", "--json", body, "127.0.0.1:8080" + path,
                        ]
                    return try Lab.run(curl[0], Array(curl.dropFirst())).output
                }
                try nodes[0].start(.bootstrap)
                let client = try Lab.eventually("the first host takes writes") { try nodes[0].client() }
                try client.query("CREATE TABLE t (id BIGINT PRIMARY KEY)")
                try nodes[1].start(.join(nodes[0].address))
                _ = try Lab.eventually("a write is passed on", every: .milliseconds(200)) {
                    try post("/write/insert", #"{"table": "t", "values": {"id": 7}}"#)
                }
                #expect(try client.query("SELECT id FROM t").scalar == "7")
                let rows = try post(
                    "/query", #"{"sql": "SELECT REPEAT('x', 9000) FROM seq_1_to_900", "consistency": "leader"}"#)
                #expect(rows.utf8.count > 8_100_000)

                try nodes[0].administrator().query("GRANT FILE ON *.* TO app")
                #expect(
                    try cluster.command(nodes[0], ["validate"], expecting: nil).contains(
                        "more rights than it needs: FILE"))

                try FileManager.default.removeItem(atPath: nodes[1].folder + "/token")
                #expect(throws: LabError.self) { try post("/cluster/switchover", "{}") }
                _ = try Lab.eventually("the command moves the leader", every: .milliseconds(500)) {
                    try cluster.command(nodes[1], ["switchover", "--to", nodes[1].id])
                }
                #expect(try cluster.command(nodes[1], ["status", "--json"]).contains("\"leader\""))
                #expect(cluster.tail(nodes[1], lines: .max).contains("user root of this machine"))
                #expect(cluster.tail(nodes[0], lines: .max).contains("from=node-2"))
            }
        }

        /// The agent listens nowhere but where `security.md` says, and each port treats a stranger as it says.
        @Test func aStrangerGetsWhatTheManualSays() throws {
            let settings = LabCluster.patientProxied.merging(["api": ["loopback_exempt = false"]]) { $0 + $1 }
            try LabTests.withCluster("strangers", nodes: 1, settings: settings, tls: true) { cluster in
                let node = cluster.nodes[0]
                let owners = try [node.agentPID, node.databasePID].map { "pid=\(try #require($0))," }
                let ports = try Lab.run("ss", ["-Hltnp"]).output.split(separator: "\n")
                    .filter { line in owners.contains { line.contains($0) } }
                    .compactMap { $0.firstMatch(of: /:(\d+)\s/).flatMap { Int($0.1) } }
                let relay = Set(ports).subtracting([node.peerPort, node.apiPort, node.proxyPort, node.databasePort])
                let manual = try String(contentsOfFile: Lab.repository + "/docs/run/security.md", encoding: .utf8)
                let table = try #require(manual.split(separator: "\n\n").first { $0.hasPrefix("| port | setting") })
                #expect(Set(ports).count == table.matches(of: /\n\| (\d|any free)/).count, "\(ports)")
                #expect(relay.count == 1, "\(ports)")

                for port in [node.proxyPort, node.databasePort] + relay {
                    let login = SQLConfiguration(address: .tcp(host: node.host, port: port), user: "x", password: "y")
                    let error = #expect(throws: SQLError.self) { try SQLSession(login) }
                    // A database may take an unknown name for an account without a password.
                    #expect([1045, 1698].contains(error?.errno), "port \(port)")
                }
                func call(_ port: Int, _ path: String) throws -> String {
                    let address = "\(node.host):\(port)\(path)"
                    return try Lab.run("curl", ["-so", "/dev/null", "-w", "%{http_code}", address], expecting: nil)
                        .output
                }
                #expect(try call(node.peerPort, "/") == "000")
                #expect(try call(node.apiPort, "/status") == "401")
                #expect(try call(node.apiPort, "/health") == "200")
                try Lab.eventually("the history has both refusals") {
                    let events = String(decoding: try node.http("GET", "/events").body, as: UTF8.self)
                    return events.contains("the proxy refused a login") && events.matches(of: /"access"/).count > 1
                }

                // The application's own account reaches no further than its data.
                #expect(throws: SQLError.self) { try node.client().query("SELECT * FROM mysql.global_priv") }
                #expect(throws: SQLError.self) { try node.client().query("CREATE USER stranger") }
                let session = try node.administrator()
                try session.query("CREATE USER expired IDENTIFIED BY 'y' PASSWORD EXPIRE")
                let said = try Lab.run(
                    "mariadb",
                    ["--no-defaults", "-h\(node.host)", "-P\(node.proxyPort)", "-uexpired", "-py", "-e", "DO 1"],
                    expecting: 1)
                #expect(said.output.contains("ERROR 1820") || said.output.contains("ERROR 1862"), "\(said)")
            }
        }

        @Test(.needs(.nginx)) func aReverseProxyThatAddsNoHeaderIsNoLocalCaller() throws {
            let program = try #require(ProcessInfo.processInfo.environment["WOLFSCALE_NGINX"])
            try LabTests.withCluster("api-nginx", nodes: 1) { cluster in
                let (api, port, folder) = (cluster.nodes[0].apiPort, try FreePort.take(), cluster.folder)
                let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map {
                    "\($0)_temp_path \(folder)/\($0);"
                }
                try """
                daemon off; user www-data; pid \(folder)/nginx.pid; events {}
                http { access_log off; \(paths.joined())
                    server { listen 127.0.0.1:\(port); location / { proxy_pass http://127.0.0.1:\(api); } } }
                """.write(toFile: folder + "/nginx.conf", atomically: true, encoding: .utf8)
                let nginx = try Child([program, "-e", "stderr", "-c", folder + "/nginx.conf"], output: .inherited)
                defer { nginx.endGroup() }
                func query(at port: Int, _ more: [String] = []) throws -> String {
                    let curl = [
                        "curl", "-sS", "-m", "60", "--json", #"{"sql": "SELECT 'a row'"}"#, "127.0.0.1:\(port)/query",
                    ]
                    return try Lab.run("setpriv", ["--reuid=nobody"] + curl + more).output
                }
                let passedOn = try Lab.eventually("nginx listens") { try query(at: port) }
                #expect(passedOn.contains("comes from a web server"), "\(passedOn)")
                #expect(try query(at: port, ["-H", "Authorization: Bearer \(LabNode.token)"]).contains("a row"))
                #expect(try query(at: api).contains("a row"))
            }
        }

        @Test func theAPISpeaksTLSWithTheNodesCertificates() throws {
            let settings = LabCluster.patientProxied.merging(["api": ["tls = true"]]) { $0 + $1 }
            try LabTests.withCluster("api-tls", nodes: 0, settings: settings, tls: true) { cluster in
                for _ in 0..<3 {
                    let node = try cluster.addNode()
                    node.apiAuthority = node.dataDirectory + "/tls/ca.pem"
                }
                try cluster.start(3)
                let follower = try #require(cluster.followers().first)
                let leader = try cluster.leader()
                // Passed on by https; commands and proxies go by it too.
                let ddl = try follower.http(
                    "POST", "/write/ddl", body: #"{"ddl": "CREATE TABLE t (id BIGINT PRIMARY KEY)"}"#)
                #expect(ddl.status == 200, "\(String(decoding: ddl.body, as: UTF8.self))")
                let read = try follower.http("POST", "/query", body: #"{"sql": "SELECT 7", "consistency": "leader"}"#)
                #expect(read.status == 200, "\(String(decoding: read.body, as: UTF8.self))")
                #expect(
                    try cluster.command(follower, ["status", "--verbose"]).contains(
                        "(https://127.0.0.1:\(leader.apiPort))"))
                try Lab.eventually("\(follower.id) leads", every: .milliseconds(200)) {
                    if try cluster.leader() !== follower {
                        try cluster.command(follower, ["switchover", "--to", follower.id])
                    }
                    return true
                }
                let administrator = try cluster.waitUntilWritable().administrator()
                try administrator.query("CREATE USER router@'127.0.0.1' IDENTIFIED BY 'routes'")
                try administrator.query("GRANT SELECT ON mysql.global_priv TO router@'127.0.0.1'")
                let proxy = try StandaloneProxy(in: cluster.folder, member: leader, user: "router", password: "routes")
                defer { proxy.end() }
                let session = try Lab.eventually("a session through the proxy") { try proxy.client() }
                try session.query("INSERT INTO t VALUES (1)")
                let plain = try Lab.run(
                    "curl", ["-sS", "-m", "60", "http://127.0.0.1:\(leader.apiPort)/health"], expecting: nil)
                #expect(plain.status != 0)

                try metricsAreAsDocumented(cluster)

                let agent = leader.agentPID
                func serial() throws -> String {
                    try Lab.run(
                        "sh",
                        [
                            "-c",
                            "openssl s_client -connect 127.0.0.1:\(leader.apiPort) </dev/null 2>&1 | openssl x509 -noout -serial",
                        ]
                    ).output
                }
                let before = try serial()
                try cluster.certify(leader === cluster.nodes[0] ? follower : leader)
                if leader === cluster.nodes[0] {
                    try cluster.command(leader, ["cert", "issue", leader.id, "--address", leader.host, "--force"])
                }
                try Lab.eventually("the new certificate is in use") { try serial() != before }
                #expect(leader.agentPID == agent)
                try cluster.waitUntilComplete()
            }
        }

        private func metricsAreAsDocumented(_ cluster: LabCluster) throws {
            let leader = try cluster.leader()
            let client = try leader.proxyClient()
            for id in 100..<150 { try client.query("INSERT INTO t VALUES (\(id))") }
            try cluster.waitUntilApplied()
            try Lab.eventually("all members are counted as active") {
                try MetricsCheck.read(leader).value("wolfscale_members", ["state": "active"]) == 3
            }
            let metrics = try MetricsCheck.read(leader)
            try MetricsCheck.requireTable(
                metrics,
                without: [
                    "wolfscale_prefetch_", "wolfscale_row_check_",
                    "wolfscale_tls_listener_", "wolfscale_galera_", "wolfscale_bridge_", "wolfscale_proxy_member_",
                    "wolfscale_backup_",
                    "wolfscale_verification_last_", "wolfscale_verification_differed_",
                ])
            #expect(metrics.value("wolfscale_raft_is_leader") == 1 && metrics.value("wolfscale_database_writable") == 1)
            #expect(metrics.value("wolfscale_capture_transactions_total") ?? 0 >= 50)
            #expect(metrics.value("wolfscale_proxy_commands_total", ["route": "leader"]) ?? 0 >= 50)
            #expect(metrics.value("wolfscale_log_sync_duration_seconds_count") ?? 0 > 0)
            #expect(metrics.value("process_resident_memory_bytes") ?? 0 > 1_000_000)
            let follower = try MetricsCheck.read(#require(cluster.followers().first))
            #expect(follower.value("wolfscale_raft_state", ["state": "follower"]) == 1)
            #expect(follower.value("wolfscale_relay_entries_total") ?? 0 >= 50)
            #expect(follower.value("wolfscale_raft_term") == metrics.value("wolfscale_raft_term"))
        }

        private func token(_ cluster: LabCluster, _ node: LabNode, _ arguments: [String]) throws -> String {
            let output = try cluster.command(node, ["token", "create"] + arguments)
            return try #require(output.split(separator: "\n").map(String.init).first { $0.hasPrefix("wolfscale_") })
        }

        private func bearer(_ token: String) -> [String: String] { ["Authorization": "Bearer \(token)"] }

        private func post(_ node: LabNode, _ path: String, _ body: String, _ token: String) throws -> Int {
            try node.http("POST", path, body: body, headers: bearer(token)).status
        }
    }
}
