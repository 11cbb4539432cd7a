import Foundation
import Glibc
import MariaDBClient
import Synchronization

/// One Galera node, in a folder of its own. Without ``clusterOptions(_:)`` it is an ordinary server.
public final class GaleraNode: Sendable {
    static let provider = "/usr/lib/galera/libgalera_smm.so"

    /// Where a node runs: on loopback if nothing else is said, or in a network namespace.
    public struct Place: Sendable {
        public var host = "127.0.0.1"
        /// In front of the command line, to run it there.
        public var prefix: [String] = []

        public static let loopback = Place()

        public init(host: String = "127.0.0.1", prefix: [String] = []) {
            self.host = host
            self.prefix = prefix
        }
    }

    public let name: String
    public let folder: String
    public let place: Place
    public let port: Int
    /// Whether the server is a site of its own, without Galera.
    public let isOrdinary: Bool
    /// Of the group communication; the next two ports are for state transfers.
    let groupPort: Int
    /// The lab's administrator.
    public let login: (user: String, password: String)
    private let process = Mutex<GuardedProcess?>(nil)
    /// If set, the administrator's sessions use the socket and start with ``plainSession``.
    let hasUnusualDefaults: Atomic<Bool> = Atomic(false)

    /// Undoes the server's defaults that would refuse or shorten the lab's own statements.
    private static let plainSession: [SQL] = [
        """
        SET SESSION sql_mode = 'STRICT_TRANS_TABLES', sql_safe_updates = 0, sql_select_limit = 1000000000, \
        sql_big_selects = 1, max_statement_time = 0, wait_timeout = 3600
        """,
        "SET SESSION TRANSACTION READ WRITE",
    ]

    public var data: String { folder + "/data" }
    var socket: String { folder + "/s.sock" }
    private var pidFile: String { folder + "/process" }
    public var log: String { folder + "/error.log" }
    public var address: String { "\(place.host):\(port)" }
    var groupAddress: String { "\(place.host):\(groupPort)" }

    /// - Parameter isBare: Whether its data comes from ``GaleraTemplate/bare()``.
    init(name: String, folder: String, place: Place = .loopback, isBare: Bool, isOrdinary: Bool = false) throws {
        self.isOrdinary = isOrdinary
        login = isBare ? GaleraTemplate.administrator : (GaleraTemplate.user, GaleraTemplate.password)
        self.name = name
        self.folder = folder
        self.place = place
        port = try FreePort.take()
        groupPort = try FreePort.take(inARow: 3)
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    }

    /// The lines of the option file that make it a member of `cluster`.
    func clusterOptions(_ cluster: GaleraCluster) -> [String] {
        // Workloads tell the servers apart by this name.
        if isOrdinary { return ["wsrep_node_name=\(name)"] }
        return [
            "binlog_format=ROW", "wsrep_on=ON", "wsrep_provider=\(Self.provider)",
            "wsrep_cluster_name=\(cluster.name)",
            "wsrep_cluster_address=gcomm://" + cluster.nodes.map(\.groupAddress).joined(separator: ","),
            "wsrep_node_name=\(name)", "wsrep_node_address=\(place.host)", "wsrep_node_incoming_address=\(address)",
            "wsrep_slave_threads=2", "wsrep_sst_method=mariabackup", "wsrep_sst_auth=root:",
            "wsrep_sst_receive_address=\(place.host):\(groupPort + 2)",
            "wsrep_provider_options=\"base_port=\(groupPort);ist.recv_addr=\(place.host):\(groupPort + 1);"
                + "gmcast.listen_addr=tcp://\(groupAddress);gcache.size=64M;" + cluster.timeouts + "\"",
        ]
    }

    /// - Parameter options: more lines for the option file.
    func prepare(template: String, options: [String]) throws {
        try Lab.run("cp", ["-a", "--reflink=auto", template, data])
        let lines = [
            "[mariadbd]", "datadir=\(data)", "socket=\(socket)", "pid_file=\(folder)/pid", "port=\(port)",
            "bind_address=\(place.host)", "log_error=\(log)",
            "innodb_buffer_pool_size=32M", "innodb_log_file_size=16M", "innodb_autoinc_lock_mode=2",
            "innodb_flush_log_at_trx_commit=2", "sync_binlog=0", "performance_schema=OFF", "skip_name_resolve",
            "max_connections=200", "key_buffer_size=1M", "aria_pagecache_buffer_size=1M", "tmpdir=\(folder)",
        ]
        try (lines + options).joined(separator: "\n").appending("\n")
            .write(toFile: folder + "/my.cnf", atomically: true, encoding: .utf8)
    }

    /// Moves the data directory of the stopped node to a disk of its own, which the caller removes.
    public func moveToDisk(_ fileSystem: PowerDisk.FileSystem = .ext4) throws -> PowerDisk {
        let original: String = data + ".original"
        try FileManager.default.moveItem(atPath: data, toPath: original)
        defer { try? FileManager.default.removeItem(atPath: original) }
        let disk: PowerDisk = try PowerDisk(at: data, fileSystem: fileSystem)
        do { try Lab.run("cp", ["-a", original + "/.", data]) } catch {
            disk.remove()
            throw error
        }
        return disk
    }

    // MARK: The process

    /// - Parameters:
    ///   - peers: group addresses to join; empty makes a new primary component.
    ///   - position: where a killed node stands, as `--wsrep-recover` says it.
    func start(joining peers: [GaleraNode]?, from position: String? = nil, options: [String] = []) throws {
        var command = [Lab.server(of: name), "--defaults-file=\(folder)/my.cnf", "--user=root"] + options
        if let peers, !isOrdinary {
            command.append(
                peers.isEmpty
                    ? "--wsrep-new-cluster"
                    : "--wsrep-cluster-address=gcomm://" + peers.map(\.groupAddress).joined(separator: ","))
        }
        if let position { command.append("--wsrep-start-position=\(position)") }
        _ = unlink(pidFile)
        let shell = ["/bin/sh", "-c", "echo $$ >\"$0\"; exec \"$@\"", pidFile]
        let started = try GuardedProcess(place.prefix + shell + command)
        process.withLock { $0 = started }
    }

    /// Starts the stopped node without Galera, its binlog and its port, calls `body` with a session, and stops it.
    func runStandalone(_ body: (SQLSession) throws -> Void) throws {
        try start(
            joining: nil, options: ["--wsrep-on=OFF", "--wsrep-provider=none", "--skip-log-bin", "--skip-networking"])
        try body(
            Lab.eventually("\(name) runs standalone") {
                try SQLSession(SQLConfiguration(address: .unix(socket), user: "root"))
            })
        try stop()
    }

    public var isRunning: Bool { process.withLock { $0?.isRunning ?? false } }

    public var pid: pid_t? {
        guard isRunning, let text = FileManager.default.contents(atPath: pidFile) else { return nil }
        return pid_t(String(decoding: text, as: UTF8.self).trimmingCharacters(in: .whitespacesAndNewlines))
    }

    public func signal(_ signal: Int32) { if let pid { Lab.send(signal, to: pid) } }

    /// SIGKILL, and waits until it is gone.
    public func kill() {
        signal(SIGCONT)
        process.withLock { $0 }?.kill()
        _ = try? Lab.eventually("\(name) is gone") { !isRunning }
        endStateTransfer()
    }

    /// The script of a state transfer outlives a server that aborts, and the next start fails while it runs. On a real
    /// host, systemd ends it.
    private func endStateTransfer() {
        guard let text = try? String(contentsOfFile: data + "/wsrep_sst.pid", encoding: .utf8),
            let script = pid_t(text.trimmingCharacters(in: .newlines)),
            let command = FileHandle(forReadingAtPath: "/proc/\(script)/cmdline")?.availableData,
            String(decoding: command, as: UTF8.self).contains(data),
            case let group = getpgid(script), group > 1, group != getpgrp()
        else { return }
        Glibc.kill(-group, SIGKILL)
    }

    /// Shuts the server down, and waits until it has exited. If it hangs, the error shows where.
    public func stop() throws {
        signal(SIGTERM)
        do { try Lab.eventually("\(name) has stopped") { !isRunning } } catch {
            throw LabError("\(error)\n\(threadStacks())\n\(tail())")
        }
    }

    /// The distinct stacks of the server's threads, one on each line, the main thread first.
    private func threadStacks() -> String {
        guard let pid else { return "the server has exited" }
        let script = #"""
            eu-stack --pid "$0" 2>&1 | grep -v getframes |
                sed -E 's/^#[0-9]+ +0x[0-9a-f]+//; s/\(.*//; s/^[PT]ID .*/|/' |
                tr -d '\n' | tr '|' '\n' | awk 'NF && !seen[$0]++'
            """#
        do { return try Lab.run("sh", ["-c", script, "\(pid)"], within: .seconds(60)).output } catch {
            return "cannot read the server's stacks: \(error)"
        }
    }

    // MARK: SQL

    /// As the lab's administrator, who is not bound by `read_only`.
    public func administrator(
        readTimeout: Duration? = .seconds(60), connectTimeout: Duration = .seconds(30)
    ) throws -> SQLSession {
        let isUnusual: Bool = hasUnusualDefaults.load(ordering: .relaxed)
        return try SQLSession(
            SQLConfiguration(
                address: isUnusual ? .unix(socket) : .tcp(host: place.host, port: port), user: login.user,
                password: login.password, connectTimeout: connectTimeout, readTimeout: readTimeout,
                initStatements: isUnusual ? Self.plainSession : []))
    }

    /// Runs statements in a new session of the administrator, and returns the last result.
    @discardableResult
    public func execute(_ first: String, _ more: String...) throws -> SQLResult {
        let session: SQLSession = try administrator()
        defer { session.close() }
        return try more.reduce(session.query(first)) { try session.query($1) }
    }

    /// Follows "A system table is damaged" in the bridge's runbook.
    public func restoreSystemTable(_ table: String, from intact: GaleraNode) throws {
        let dump: String = "\(data)/../\(table).sql"
        // A node with streaming replication refuses the lock.
        try intact.runClient("mariadb-dump", ["--skip-lock-tables", "--result-file=\(dump)", "mysql", table])
        let local: [String] = ["--init-command=SET wsrep_on = OFF, sql_log_bin = 0", "--abort-source-on-error"]
        for statement in ["TRUNCATE \(table)", "source \(dump)"] {
            try runClient("mariadb", local + ["mysql", "-e", statement])
        }
    }

    /// Follows "A table is damaged" in the bridge's runbook, for a table that no node can read.
    public func dropDamagedTable(_ table: String) throws {
        do { try execute("CREATE OR REPLACE TABLE \(table) (id INT PRIMARY KEY)") } catch let error as SQLError
            where error.errno == 1_050
        {
            // The statement has removed a broken .frm file, and InnoDB still has the table.
        }
        try execute("DROP TABLE IF EXISTS \(table)")
    }

    /// Runs `mariadb` or another client program as the administrator, and returns its output.
    @discardableResult
    public func runClient(_ program: String, _ arguments: [String]) throws -> String {
        let connection: [String] = [
            "--no-defaults", "--skip-ssl", "-h\(place.host)", "-P\(port)", "-u\(login.user)", "-p\(login.password)",
        ]
        return try Lab.run(program, connection + arguments, within: .seconds(180)).output
    }

    /// As an application.
    ///
    /// - Parameter connectTimeout: Short for clients that go on to the next node when one stands still.
    public func client(
        readTimeout: Duration? = .seconds(60), connectTimeout: Duration = .seconds(30)
    ) throws -> SQLSession {
        try SQLSession(
            SQLConfiguration(
                address: .tcp(host: place.host, port: port), user: LabNode.user, password: LabNode.password,
                database: LabNode.schema, connectTimeout: connectTimeout, readTimeout: readTimeout))
    }

    /// Nil if the node does not answer.
    var isReadOnly: Bool? {
        guard let session = try? administrator(readTimeout: .seconds(3), connectTimeout: .seconds(2)) else {
            return nil
        }
        defer { session.close() }
        return (try? session.query("SELECT \(SQLSession.isReadOnly)").scalar).map { $0 == "1" }
    }

    public func wsrep(_ name: String) throws -> String {
        let session = try administrator(readTimeout: .seconds(3), connectTimeout: .seconds(2))
        defer { session.close() }
        return try session.query("SHOW GLOBAL STATUS LIKE 'wsrep_\(name)'").rows.first?[1] ?? ""
    }

    /// The statement that makes this node's component primary. It depends on whether the wsrep-provider plugin is loaded.
    public func bootstrapStatement() throws -> String {
        let session = try administrator()
        defer { session.close() }
        return try session.query("SHOW GLOBAL VARIABLES LIKE 'wsrep_provider_pc_bootstrap'").rows.isEmpty
            ? "SET GLOBAL wsrep_provider_options = 'pc.bootstrap=YES'" : "SET GLOBAL wsrep_provider_pc_bootstrap = ON"
    }

    /// What it is part of; nil while it does not answer.
    var component: (isPrimary: Bool, size: Int)? {
        if isOrdinary { return isSynced ? (true, 1) : nil }
        // The size comes first. Otherwise a node that loses its quorum between the queries looks like a smaller primary.
        guard let size = try? wsrep("cluster_size"), let status = try? wsrep("cluster_status") else { return nil }
        return (status == "Primary", Int(size) ?? .max)
    }

    public var isSynced: Bool {
        if isOrdinary { return isRunning && (try? wsrep("ready")) != nil }
        guard isRunning, let state = try? wsrep("local_state_comment"), let ready = try? wsrep("ready") else {
            return false
        }
        return state == "Synced" && ready == "ON"
    }

    public func waitUntilSynced(within limit: Duration = .seconds(120)) throws {
        let hasEnded = try Lab.eventually("\(name) is synced", within: limit, every: .milliseconds(50)) {
            () throws -> Bool? in
            if isSynced { return false }
            // A node whose IST fails leaves the cluster, but keeps running.
            return !isRunning || (!isOrdinary && (try? wsrep("cluster_status")) == "Disconnected") ? true : nil
        }
        if hasEnded { throw LabError("\(name) has ended or left its cluster: \(lastErrors())\n\(tail())") }
    }

    /// A server that aborts logs many lines after the cause.
    private func lastErrors() -> String {
        tail(lines: 200).split(separator: "\n").filter { $0.contains("[ERROR]") }.suffix(5).joined(separator: "\n")
    }

    public func tail(lines: Int = 12) -> String {
        guard let data = FileManager.default.contents(atPath: log) else { return "" }
        return String(decoding: data, as: UTF8.self).split(separator: "\n").suffix(lines).joined(separator: "\n")
    }
}
