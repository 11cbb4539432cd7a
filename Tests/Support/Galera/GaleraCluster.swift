import Foundation
import Glibc
import MariaDBClient
import Synchronization

/// A Galera cluster, on loopback if nothing else is said.
public final class GaleraCluster: @unchecked Sendable {
    public let name: String
    public let folder: String
    /// Its `wsrep_gtid_domain_id` in the bridge; unlike that of every other cluster.
    public internal(set) var domain: Int
    /// Its owner's settings; nil for a cluster that is ready for a bridge from the start.
    let existing: ExistingCluster?
    /// Clients read the list while nodes are added and removed.
    private let members = Mutex<[GaleraNode]>([])
    public var nodes: [GaleraNode] { members.withLock { $0 } }
    private var lastNumber = 0
    private var arbitrator: GuardedProcess?
    /// Of the group communication: shorter than the defaults, as in one datacenter.
    let timeouts: String
    private let options: [String]

    public static let quick =
        "evs.suspect_timeout=PT2S;evs.inactive_timeout=PT4S;evs.inactive_check_period=PT0.5S;"
        + "evs.keepalive_period=PT0.5S;evs.install_timeout=PT3S;pc.announce_timeout=PT1S"

    /// For a busy machine, on which any process may stand still for many seconds: it stays a member.
    public static let patient =
        "evs.suspect_timeout=PT12S;evs.inactive_timeout=PT24S;evs.inactive_check_period=PT0.5S;"
        + "evs.keepalive_period=PT0.5S;evs.install_timeout=PT12S;pc.announce_timeout=PT1S"

    /// - Parameters:
    ///   - number: 1 for the first cluster of a lab, 2 for the next.
    ///   - place: Of each node, counted from 0.
    public init(
        name: String, number: Int, folder: String, nodes count: Int = 3, options: [String] = [],
        timeouts: String = GaleraCluster.quick, existing: ExistingCluster? = nil, isOrdinaryServer: Bool = false,
        place: (Int) -> GaleraNode.Place = { _ in .loopback }
    ) throws {
        self.name = name
        self.folder = folder
        self.timeouts = timeouts
        domain = number
        self.existing = existing
        self.options = options
        let isOrdinary: Bool = existing?.isOrdinaryServer ?? isOrdinaryServer
        let made = try (1...(isOrdinary ? 1 : count)).map { number in
            try GaleraNode(
                name: "\(name)\(number)", folder: "\(folder)/\(name)\(number)", place: place(number - 1),
                isBare: existing != nil, isOrdinary: isOrdinary)
        }
        members.withLock { $0 = made }
        for node in made { try prepare(node) }
    }

    public var isOrdinaryServer: Bool { nodes[0].isOrdinary }

    private func prepare(_ node: GaleraNode) throws {
        lastNumber += 1
        if let existing {
            try FileManager.default.createDirectory(atPath: optionFolder, withIntermediateDirectories: true)
            let own: [String] =
                existing.options(site: name, node: lastNumber) + options + ["!includedir \(optionFolder)"]
            return try node.prepare(template: GaleraTemplate.bare(), options: node.clusterOptions(self) + own)
        }
        let bridged: [String] = [
            "server_id=\(Self.serverID(domain))", "gtid_domain_id=\(domain * 100 + lastNumber)", "log_bin=binlog",
            "log_slave_updates=ON", "log_bin_trust_function_creators=ON", "skip_slave_start=ON", "wsrep_gtid_mode=ON",
            "wsrep_gtid_domain_id=\(domain)",
        ]
        let own: [String] = node.isOrdinary ? ["gtid_domain_id=\(domain)", "binlog_format=ROW"] : []
        try node.prepare(
            template: GaleraTemplate.path(domain), options: node.clusterOptions(self) + bridged + own + options)
        try setSafeToBootstrap(node, lastNumber == 1)
    }

    /// Every node of an ``existing`` cluster includes this folder, as it would `/etc/mysql/mariadb.conf.d`.
    public var optionFolder: String { "\(folder)/\(name).conf.d" }

    /// Bootstraps an ``existing`` cluster. The other nodes start from a copy of the first, which saves state transfers.
    func create() throws {
        let first: GaleraNode = nodes[0]
        try bring(first) { try first.start(joining: []) }
        try existing?.createServiceAccounts(on: first, site: name)
        guard nodes.count > 1 else { return }
        try first.stop()
        for node in nodes.dropFirst() {
            try node.wipe()
            try Lab.run("cp", ["-a", "--reflink=auto", first.data + "/.", node.data])
            for file in try FileManager.default.contentsOfDirectory(atPath: node.data)
            where file.contains("-bin.") || file == "galera.cache" {
                try FileManager.default.removeItem(atPath: "\(node.data)/\(file)")
            }
            try setSafeToBootstrap(node, false)
        }
        try start()
    }

    /// One step of a rolling restart.
    public func stopAndRestart(_ node: GaleraNode) throws {
        try node.stop()
        if nodes.count == 1 { try start() } else { try restart(node) }
    }

    /// Adds a node that no agent's configuration lists. It is not started.
    ///
    /// - Parameter nodeName: Its `wsrep_node_name`; a new one if nil.
    public func addNode(named nodeName: String? = nil) throws -> GaleraNode {
        let name = "\(name)\(lastNumber + 1)"
        let node = try GaleraNode(name: nodeName ?? name, folder: "\(folder)/\(name)", isBare: existing != nil)
        members.withLock { $0.append(node) }
        try prepare(node)
        return node
    }

    /// Starts garbd, and waits until it is a member.
    public func addArbitrator() throws {
        let node = try anyNode()
        arbitrator = try GuardedProcess([
            "garbd", "--group", name, "--address", "gcomm://" + node.groupAddress, "--options",
            "gmcast.listen_addr=tcp://127.0.0.1:\(try FreePort.take())", "--workdir", folder,
        ])
        try Lab.eventually("garbd has joined \(name)") { node.component?.size == nodes.count + 1 }
    }

    public func removeArbitrator() { arbitrator?.kill() }

    /// Forgets a node that was stopped for good.
    public func forget(_ old: GaleraNode) { members.withLock { $0.removeAll { $0 === old } } }

    /// Adds a node by a state transfer, and then removes `old` for good.
    public func replace(_ old: GaleraNode) throws {
        let new = try addNode()
        try new.wipe()
        try restart(new)
        try old.stop()
        forget(old)
        try FileManager.default.removeItem(atPath: old.data)
    }

    /// The nodes keep the one that the cluster's GTIDs began with (it lies in InnoDB), so the template has it too.
    static func serverID(_ number: Int) -> Int { 100 + number }

    func setSafeToBootstrap(_ node: GaleraNode, _ on: Bool) throws {
        if node.isOrdinary { return }
        let path = node.data + "/grastate.dat"
        let text = try String(contentsOfFile: path, encoding: .utf8)
        let lines = text.split(separator: "\n").map {
            $0.hasPrefix("safe_to_bootstrap") ? "safe_to_bootstrap: \(on ? 1 : 0)" : String($0)
        }
        try lines.joined(separator: "\n").appending("\n").write(toFile: path, atomically: true, encoding: .utf8)
    }

    public func start() throws {
        for (index, node) in nodes.enumerated() {
            try bring(node) { try node.start(joining: Array(nodes[..<index])) }
        }
    }

    /// Brings a node back that was stopped or killed; waits until it is synced.
    public func restart(_ node: GaleraNode, wait: Bool = true) throws {
        // The nodes in its option file may have been replaced.
        if !wait { return try node.start(joining: nodes) }
        try letGo(of: node)
        try bring(node) { try node.start(joining: nodes) }
    }

    /// Waits until all nodes are synced in the same view. A node that was frozen reports Synced until it notices that the
    /// others have expelled it.
    public func waitUntilComplete() throws {
        try Lab.eventually("all nodes of \(name) are in one view", every: .milliseconds(200)) {
            // An expelled node may give up.
            for node in nodes where !node.isRunning { try restart(node) }
            let views = Set(try nodes.map { try $0.wsrep("cluster_conf_id") })
            return views.count == 1 && nodes.allSatisfy { $0.isSynced && $0.component?.size == nodes.count }
        }
    }

    /// A killed node that comes back while the others are still about to throw it out can cost them their primary component.
    func letGo(of node: GaleraNode) throws {
        let others = nodes.filter { $0 !== node && $0.isRunning }
        if others.isEmpty { return }
        var isBootstrapped = false
        try Lab.eventually("the others have let go of \(node.name)", every: .milliseconds(500)) {
            let states = others.compactMap(\.component)
            if states.contains(where: { $0.isPrimary && $0.size <= others.count }) { return true }
            // Both have found each other again, and neither knows any more that they are the majority.
            if !isBootstrapped, states.count == others.count,
                states.allSatisfy({ !$0.isPrimary && $0.size == others.count })
            {
                try bootstrap(others)
                isBootstrapped = true
            }
            return false
        }
    }

    /// What an administrator does when the nodes that are left did not agree in time that the others are gone (Galera's "install timer
    /// expired"): the one that has come furthest makes the primary component anew.
    private func bootstrap(_ nodes: [GaleraNode]) throws {
        let best = try nodes.max { try Int($0.wsrep("last_committed")) ?? 0 < Int($1.wsrep("last_committed")) ?? 0 }
        guard let best else { return }
        Lab.tell("\(best.name) is told to make the primary component anew")
        // A reload grants the administrator's privileges last, but leaves the local root account alone.
        // Some installers give that account a password.
        let root = SQLConfiguration(address: .unix(best.socket), user: "root")
        let session = try (try? SQLSession(root)) ?? best.administrator()
        defer { session.close() }
        try session.query(best.bootstrapStatement())
    }

    /// Until it is in sync. One that gives up on its way (its donor was lost, the group had not let go of its earlier life) is started again, as
    /// an administrator would.
    private func bring(_ node: GaleraNode, _ start: () throws -> Void) throws {
        var failures: [String] = []
        for _ in 1...3 {
            try start()
            do { return try node.waitUntilSynced() } catch {
                node.kill()
                failures.append("\(error)")
                Lab.tell("\(node.name) is started again: \(error)")
            }
        }
        throw LabError("\(node.name) does not come back: \(failures.joined(separator: "\n"))")
    }

    /// After the loss of all nodes: the one that had come furthest makes the primary component anew.
    ///
    /// - Parameter lost: A node that stays stopped.
    public func startAfterLoss(without lost: GaleraNode? = nil) throws {
        for node in nodes where node.isRunning { node.kill() }
        let nodes = nodes.filter { $0 !== lost }
        if isOrdinaryServer { return try start() }
        var best: (node: GaleraNode, seqno: Int, position: String)?
        for node in nodes {
            guard let (seqno, position) = try recoverPosition(of: node) else { continue }
            if best.map({ seqno > $0.seqno }) ?? true { best = (node, seqno, position) }
        }
        guard let (first, _, position) = best else { throw LabError("no node of \(name) knows its position") }
        try setSafeToBootstrap(first, true)
        try first.start(joining: [], from: position)
        try first.waitUntilSynced()
        for node in nodes where node !== first { try restart(node) }
    }

    /// Starts a crashed node from its recovered position, as systemd does, so that it can rejoin by IST.
    public func restartAfterRecovery(_ node: GaleraNode) throws {
        try letGo(of: node)
        try node.start(joining: nodes, from: recoverPosition(of: node)?.position)
        try node.waitUntilSynced()
    }

    func recoverPosition(of node: GaleraNode) throws -> (seqno: Int, position: String)? {
        if node.isOrdinary { return nil }
        let log = node.folder + "/recover.log"
        _ = unlink(log)
        let (status, _): (Int32, String) = try Lab.run(
            Lab.server(of: node.name),
            ["--defaults-file=\(node.folder)/my.cnf", "--user=root", "--wsrep-recover", "--log-error=\(log)"],
            expecting: nil, within: .seconds(120))
        let text = String(decoding: try Data(contentsOf: URL(filePath: log)), as: UTF8.self)
        guard status == 0 else { throw LabError("--wsrep-recover fails on \(node.name): \(text.suffix(1_500))") }
        // uuid:seqno,GTID
        guard
            let position = text.components(separatedBy: "Recovered position: ").dropFirst().last?.prefix(while: {
                $0 != "\n"
            }),
            let seqno = position.split(separator: ",").first?.split(separator: ":").last.flatMap({ Int($0) })
        else { return nil }
        return (seqno, String(position))
    }

    /// A copy of the node's data, taken while it is stopped.
    public func backUp(_ node: GaleraNode) throws -> String {
        let copy = "\(folder)/\(name)-backup-\(UUID().uuidString)"
        try node.stop()
        try Lab.run("cp", ["-a", "--reflink=auto", node.data, copy])
        try restart(node)
        return copy
    }

    /// Stops all nodes and brings the cluster back as it was at the backup.
    public func restore(_ backup: String) throws {
        for node in nodes where node.isRunning { node.kill() }
        for node in nodes {
            try FileManager.default.removeItem(atPath: node.data)
            try Lab.run("cp", ["-a", "--reflink=auto", backup, node.data])
            try setSafeToBootstrap(node, node === nodes[0])
        }
        try start()
    }

    /// Stops all nodes, and bootstraps the first without `grastate.dat`: the cluster keeps its data and gets a new UUID.
    public func startAnew() throws {
        for node in nodes.reversed() { try node.stop() }
        try FileManager.default.removeItem(atPath: nodes[0].data + "/grastate.dat")
        try start()
    }

    /// Restarts a node with its data as a cluster of its own, with more lines in its option file.
    public func splitOff(_ node: GaleraNode, options: [String]) throws {
        try node.stop()
        for file in ["grastate.dat", "galera.cache"] {
            try FileManager.default.removeItem(atPath: "\(node.data)/\(file)")
        }
        let path = node.folder + "/my.cnf"
        let lines = [try String(contentsOfFile: path, encoding: .utf8), "wsrep_cluster_address=gcomm://"] + options
        try lines.joined(separator: "\n").appending("\n").write(toFile: path, atomically: true, encoding: .utf8)
        try node.start(joining: [])
        try node.waitUntilSynced()
    }

    public var synced: [GaleraNode] { nodes.filter(\.isSynced) }

    /// Any node that is in sync, as soon as there is one.
    public func anyNode() throws -> GaleraNode {
        try Lab.eventually("a node of \(name) is synced") { nodes.first { $0.isSynced } }
    }

    public func position(_ node: GaleraNode) throws -> String {
        let session = try node.administrator()
        defer { session.close() }
        return try session.query("SELECT @@global.gtid_binlog_pos").scalar ?? ""
    }

    public func remove() {
        removeArbitrator()
        for node in nodes { node.kill() }
    }
}
