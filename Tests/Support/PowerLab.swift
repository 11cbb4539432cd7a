import ClusterCore
import Foundation
import MariaDBClient

public enum PowerFault: String, CaseIterable, Sendable {
    case leaderCut, followerCut, twoCut, allCut
    /// The second cut comes while the hosts recover from the first.
    case allCutTwice
    case cutDuringInstall, cutDuringCopy, cutDuringBackup, cutDuringRestore
    case leaderDiskHangs, followerDiskHangs

    /// Each kind once, and a cut of all hosts twice.
    public static let round = allCases + [.allCut]
}

/// Three hosts and a backup folder, each on a disk of its own, and the faults of such disks.
public struct PowerLab {
    public let cluster: LabCluster
    /// The options that the seed has picked for the servers.
    public let serverOptions: [String]
    private let store: PowerDisk
    private var generator: SplitMix64

    public init(seed: UInt64, durability: String = "full") throws {
        store = try PowerDisk(at: try Lab.makeFolder("power-store") + "/disk")
        let backup = [
            "backup": ["destination = \"\(store.mountPoint)/backups\"", "log_interval_seconds = 2", "keep = 2"],
            "database": ["durability = \"\(durability)\""],
        ]
        serverOptions = Self.serverOptions(seed: seed)
        let servers = ["database": ["server_options = \(serverOptions)"]]
        cluster = try LabCluster(
            name: "power",
            settings: LabCluster.proxy.merging(servers) { $1 }.merging(backup, uniquingKeysWith: +))
        cluster.commandTimeMax = .seconds(300)
        generator = SplitMix64(seed: seed)
    }

    /// Varies what decides when InnoDB writes, and where it records its position.
    private static func serverOptions(seed: UInt64) -> [String] {
        var random = SplitMix64(seed: ~seed)
        let choices: [[String]] = [
            // InnoDB's own sync, once a second, could hide one that the agent has left out.
            ["innodb_flush_log_at_timeout=1", "innodb_flush_log_at_timeout=60"],
            ["innodb_undo_tablespaces=2", "innodb_undo_tablespaces=3", "innodb_undo_tablespaces=8"],
            ["innodb_undo_log_truncate=OFF", "innodb_undo_log_truncate=OFF", "innodb_undo_log_truncate=ON"],
            ["innodb_file_per_table=ON", "innodb_file_per_table=OFF"],
            ["innodb_flush_method=O_DIRECT", "innodb_flush_method=fsync"],
            ["binlog_commit_wait_count=0", "binlog_commit_wait_count=2"],
            ["max_binlog_size=128M", "max_binlog_size=256K"],
            ["slave_parallel_threads=0", "slave_parallel_threads=4"],
            ["binlog_row_image=FULL", "binlog_row_image=MINIMAL"],
        ]
        return ["innodb_buffer_pool_size=32M", "innodb_log_file_size=16M", "binlog_commit_wait_usec=2000"]
            + choices.compactMap { $0.randomElement(using: &random) }
    }

    /// Whether the servers truncate their undo tablespaces, so that the agents must keep full durability.
    public var truncatesUndo: Bool { serverOptions.contains("innodb_undo_log_truncate=ON") }

    public func start() throws {
        try cluster.addNodesWithDisks(3)
        try cluster.start(3)
    }

    public func remove(keepingLogs: Bool) {
        if keepingLogs { cluster.printLogs() }
        for node in cluster.nodes where keepingLogs {
            try? FileManager.default.copyItem(
                atPath: node.dataDirectory + "/mariadbd.err", toPath: node.folder + "/mariadbd.err")
        }
        cluster.remove(keep: keepingLogs)
        store.remove()
        try? FileManager.default.removeItem(at: URL(fileURLWithPath: store.mountPoint).deletingLastPathComponent())
    }

    /// Inflicts the fault, and returns when every member works again.
    ///
    /// - Parameter prelude: Runs at most a second before the fault.
    public mutating func inflict(_ fault: PowerFault, after prelude: (() -> Void)? = nil) throws {
        let leader = try cluster.waitUntilWritable()
        let followers = cluster.nodes.filter { $0 !== leader }.shuffled(using: &generator)
        wait(upToMs: 1_500)
        if let prelude {
            prelude()
            wait(upToMs: [30, 200, 1_000].randomElement(using: &generator) ?? 0)
        }
        switch fault {
        case .leaderCut: try cluster.cutPower(of: [leader])
        case .followerCut: try cluster.cutPower(of: [followers[0]])
        case .twoCut: try cluster.cutPower(of: Array(cluster.nodes.shuffled(using: &generator).prefix(2)))
        case .allCut: try cluster.cutPower(of: cluster.nodes)
        case .allCutTwice:
            try cluster.cutPower(of: cluster.nodes)
            try startAll()
            wait(upToMs: 5_000)
            try cluster.cutPower(of: cluster.nodes)
        case .cutDuringInstall: try cutDuringInstall(of: followers[0], joining: leader)
        case .cutDuringCopy: try cutDuringCopy(to: followers[0])
        case .cutDuringBackup:
            _ = try leader.http("POST", "/backup")
            wait(upToMs: 4_000)
            try cluster.cutPower(of: cluster.nodes, and: [store])
        case .cutDuringRestore: try cutDuringRestore()
        case .leaderDiskHangs: try hangDisk(of: leader, others: followers)
        case .followerDiskHangs: try hangDisk(of: followers[0], others: [leader, followers[1]])
        }
        wait(upToMs: 500)
        try startAll()
        try cluster.waitUntilWritable()
        try cluster.waitUntilComplete(allowingLag: true)
    }

    /// Compares rows, definitions and accounts. A leader change or a DDL statement may interrupt that, but a difference is final.
    public func verify() throws {
        var output = ""
        try Lab.eventually("`wolfscale verify` compares all members", within: .seconds(600), every: .seconds(1)) {
            output = try cluster.command(cluster.waitUntilWritable(), ["verify"], expecting: nil)
            if output.contains("--repair") { return true }
            guard !output.contains("Error"), !output.contains("too far behind") else { throw LabError(output) }
            return true
        }
        guard !output.contains("--repair") else { throw LabError("the members differ: \(output)") }
    }

    private mutating func wait(upToMs limit: UInt32) { usleep(.random(in: 0...limit * 1_000, using: &generator)) }

    private func startAll() throws { for node in cluster.nodes where !node.agentIsRunning { try node.start(.again) } }

    private mutating func cutDuringInstall(of node: LabNode, joining leader: LabNode) throws {
        try cluster.cutPower(of: [node])
        try node.disk?.wipe()
        try node.start(.join(leader.address))
        try Lab.eventually("\(node.id) installs its database") {
            FileManager.default.fileExists(atPath: node.dataDirectory + "/run")
        }
        wait(upToMs: 2_500)
        try cluster.cutPower(of: [node])
        try node.start(.join(leader.address))
    }

    private mutating func cutDuringCopy(to node: LabNode) throws {
        try Lab.eventually("a copy is requested") {
            try cluster.leader().http("POST", "/cluster/members/\(node.id)/rebuild", body: "{}").status == 200
        }
        try Lab.eventually("\(node.id) takes a copy") { try node.status().database.state == "rebuilding" }
        wait(upToMs: 4_000)
        let donors = cluster.nodes.filter { $0 !== node }
        try cluster.cutPower(of: [[node], donors, cluster.nodes].randomElement(using: &generator) ?? [])
    }

    /// A backup that was reported as done survives a cut, and so does a restore. An interrupted restore is simply repeated.
    private mutating func cutDuringRestore() throws {
        let leader = try cluster.waitUntilWritable()
        let count = "SELECT COUNT(*) FROM \(LabNode.schema).appends"
        let confirmed = Int(try leader.administrator().query(count).scalar ?? "") ?? .max
        try Lab.eventually("a backup is made", within: .seconds(300), every: .seconds(1)) {
            try cluster.command(cluster.waitUntilWritable(), ["backup", "now"])
            return true
        }
        try cluster.cutPower(of: cluster.nodes, and: [store])

        let restored = try LabCluster(name: "restored", settings: LabCluster.smallServers)
        var failed = true
        defer {
            if failed { restored.printLogs() }
            restored.remove(keep: failed)
        }
        try restored.addNodesWithDisks(1)
        let node = restored.nodes[0]
        let arguments = ["restore", "--from", store.mountPoint + "/backups"]
        let first = try Child([node.agent] + arguments + ["--config", node.configuration], output: .file(node.log))
        wait(upToMs: 2_500)
        try PowerDisk.cut([node.disk].compactMap { $0 }, killing: first.isRunning ? [first.pid] : [])
        let status = first.wait()
        try node.disk?.restorePower()
        if status != 0, !FileManager.default.fileExists(atPath: node.dataDirectory + "/wal/metadata") {
            try restored.command(node, arguments)
            try restored.cutPower(of: [node])
        }
        try node.start(.again)
        let found = Int(try restored.waitUntilWritable().administrator().query(count).scalar ?? "") ?? 0
        guard found >= confirmed else { throw LabError("the restored database has \(found) of \(confirmed) rows") }
        failed = false
    }

    /// The hung host's proxy must take writes, and its API must name the disk.
    private func hangDisk(of node: LabNode, others: [LabNode]) throws {
        try node.disk?.freeze()
        defer { node.disk?.thaw() }
        try Lab.eventually("\(node.id) names its disk", within: .seconds(60)) {
            let health = try node.http("GET", "/health", timeout: 5)
            return health.status == 503 && String(decoding: health.body, as: UTF8.self).contains("the disk of")
        }
        try Lab.eventually("another member leads", within: .seconds(60)) {
            try others.contains { try $0.status().database.writable }
        }
        try Lab.eventually("the proxy of \(node.id) takes a write", within: .seconds(60)) {
            let session = try node.proxyClient(readTimeout: .seconds(5))
            defer { session.close() }
            try session.query("REPLACE INTO def_rows VALUES (0)")
            return true
        }
    }
}
