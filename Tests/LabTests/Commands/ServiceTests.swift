import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Testing

extension LabTests {
    /// The agent as a service of systemd, by the words of `sd_notify(3)`.
    @Suite struct ServiceTests {
        @Test func anAgentThatIsStoppedDuringItsFirstLoginLeavesNoServerBehind() throws {
            try LabTests.withCluster("stopped-early", nodes: 1) { cluster in
                let node = cluster.nodes[0]
                node.endAgent()
                unlink(node.socket)
                try node.start(.again)
                let server = try Lab.eventually("the server runs") {
                    let pattern = "mariadbd --defaults-file=\(node.dataDirectory)[^ ]*$"
                    return pid_t(try Lab.run("pgrep", ["-f", pattern]).output.prefix(while: \.isNumber))
                }
                defer { kill(server, SIGCONT) }
                func sockets() throws -> Int {
                    try Lab.run("cat", ["/proc/net/unix"]).output.ranges(of: node.socket).count
                }
                try Lab.eventually("it has a socket", every: .milliseconds(1)) { access(node.socket, F_OK) == 0 }
                // Frozen before it listens, it would refuse the login.
                try Lab.eventually("a login is waiting") {
                    Lab.send(SIGSTOP, to: server)
                    if (try? Lab.eventually("a login", within: .seconds(1)) { try sockets() > 1 }) != nil {
                        return true
                    }
                    kill(server, SIGCONT)
                    return false
                }
                node.signalAgent(SIGTERM)
                try Lab.eventually("the agent stops again") {
                    try String(contentsOfFile: node.log, encoding: .utf8).ranges(of: " stopping\n").count == 2
                }
                kill(server, SIGCONT)
                try Lab.eventually("the agent has ended") { !node.agentIsRunning }
                #expect(kill(server, 0) != 0)
            }
        }

        @Test func saysWhenItIsReadyAndWhenItStops() throws {
            try LabTests.withCluster("service", nodes: 0, settings: [:]) { cluster in
                let node = try cluster.addNode()
                let listener = try NotifySocket(path: cluster.folder + "/notify")
                try node.start(.bootstrap, environment: ["NOTIFY_SOCKET": listener.path])
                let ready = try Lab.eventually("READY=1", within: .seconds(120)) { try listener.next() }
                #expect(ready.contains("READY=1"))
                // Units ordered after it find an API that answers.
                #expect(try node.http("GET", "/status").status == 200)
                // A server that inherited the socket would have sent its own state by now.
                try cluster.waitUntilWritable()
                node.signalAgent(SIGTERM)
                let stopping = try Lab.eventually("STOPPING=1") { try listener.next() }
                #expect(stopping.contains("STOPPING=1"))
                node.endAgent()
                #expect(node.exitStatus == 0 && node.databasePID == nil)
            }
        }

        @Test func theServersLogsAreRotated() throws {
            let options = ["slow_query_log", "slow_query_log_file=slow.log"]
            let settings = ["database": ["log_max_size_mb = 1", "server_options = \(options)"]]
            try LabTests.withCluster(
                "rotation", nodes: 1, settings: LabCluster.patientElections.merging(settings) { $1 }
            ) { cluster in
                let node = cluster.nodes[0]
                let logs = ["/mariadbd.err", "/mariadb/slow.log"].map { node.dataDirectory + $0 }
                for log in logs {
                    try Lab.run("sh", ["-c", "echo oldest >$0.5; echo old >$0.4; seq 200000 >>$0", log])
                }
                for log in logs {
                    try Lab.eventually("\(log) is rotated") { access(log + ".1", F_OK) == 0 && access(log, F_OK) == 0 }
                    #expect(try String(contentsOfFile: log + ".5", encoding: .utf8) == "old\n")
                }
                try node.client().query("SET STATEMENT long_query_time = 0 FOR SELECT 'after the rotation'")
                try Lab.eventually("the new file is used") {
                    try Lab.run("cat", [logs[1]]).output.contains("after the rotation")
                }
                #expect(try !"\(node.administrator().query("SHOW BINLOG EVENTS").rows)".contains(" LOGS"))
            }
        }

        @Test func aProxyRunsWithANodesFileAndWithTheInstallersFile() throws {
            try LabTests.withCluster("proxies", nodes: 1, settings: LabCluster.patientProxied) { cluster in
                let (node, port) = (cluster.nodes[0], try FreePort.take())
                let setup = Lab.repository + "/packaging/wolfscale-setup"
                let installer = Lab.repository + "/scripts/install_service.sh"
                #expect(try Lab.run(installer, ["proxy", "--help"]).output.contains("--members"))
                try node.administrator().query(
                    "GRANT SELECT ON mysql.global_priv TO router IDENTIFIED BY '\(LabNode.token)'")
                let secret = node.folder + "/token"
                try Lab.run(
                    setup,
                    [
                        "--proxy", "--members", "127.0.0.1:\(node.apiPort)", "--token-file", secret, "--password-file",
                        secret,
                        "--listen", "127.0.0.1:\(port)", "--output", cluster.folder,
                    ],
                    environment: ["PATH": URL(filePath: Lab.agent).deletingLastPathComponent().path + ":/usr/bin:/bin"])

                for file in [node.configuration, cluster.folder + "/proxy.toml"] {
                    let log = file + ".log"
                    let proxy = try Child(
                        [Lab.agent, "proxy", "--listen", "127.0.0.1:\(port)", "--config", file], output: .file(log))
                    defer { proxy.end() }
                    var login = SQLConfiguration(
                        address: .tcp(host: "127.0.0.1", port: port), user: LabNode.user, password: LabNode.password,
                        connectTimeout: .seconds(60))
                    let session: SQLSession = try Lab.eventually("the proxy serves") { try SQLSession(login) }
                    proxy.signal(SIGHUP)
                    try Lab.eventually("it reloads") {
                        try String(contentsOfFile: log, encoding: .utf8).contains("SIGHUP")
                    }
                    try session.query("CREATE OR REPLACE TABLE shop.t (id SERIAL)")
                    let refusal = #expect(throws: SQLError.self) { try session.query("SET SESSION AUTHORIZATION a") }
                    #expect(refusal?.errno == 1235)
                    login.password = "wrong"
                    #expect(throws: SQLError.self) { try SQLSession(login) }
                }
            }
        }

        @Test func leavesTheFilesOfOtherServersAlone() throws {
            try LabTests.withCluster("neighbours", nodes: 0, settings: [:]) { cluster in
                let shared = cluster.folder + "/tmp"
                let table = shared + "/#sql-temptable-99-1-0.MAI"
                try FileManager.default.createDirectory(atPath: shared, withIntermediateDirectories: true)
                try "a neighbour's".write(toFile: table, atomically: true, encoding: .utf8)
                let pamHelper = ["--format=%U, changed %z", "/usr/lib/mysql/plugin/auth_pam_tool_dir"]
                let ownerBefore = try Lab.run("stat", pamHelper).output
                let node = try cluster.addNode()
                // This PATH has the real `mariadb-install-db`.
                let path = try #require(ProcessInfo.processInfo.environment["PATH"])
                try node.start(.bootstrap, environment: ["TMPDIR": shared, "PATH": path])
                _ = try cluster.waitUntilWritable()
                #expect(FileManager.default.fileExists(atPath: table))
                #expect(try Lab.run("stat", pamHelper).output == ownerBefore)
            }
        }
    }
}

/// What systemd listens on.
private final class NotifySocket {
    let path: String
    private let descriptor: Int32

    init(path: String) throws {
        self.path = path
        descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue) | Int32(SOCK_NONBLOCK.rawValue), 0)
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
        let bound = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                bind(descriptor, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
            }
        }
        guard bound == 0 else { throw LabError("cannot listen on \(path): errno \(errno)") }
    }

    deinit { close(descriptor) }

    /// The next message, if one has come.
    func next() throws -> String? {
        var bytes = [UInt8](repeating: 0, count: 4096)
        let count = recv(descriptor, &bytes, bytes.count, 0)
        if count < 0, errno == EAGAIN { return nil }
        guard count >= 0 else { throw LabError("cannot read from \(path): errno \(errno)") }
        return String(decoding: bytes.prefix(count), as: UTF8.self)
    }
}
