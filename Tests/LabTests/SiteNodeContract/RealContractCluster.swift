import ClusterCore
import Foundation
import Galera
import LabSupport
import Logging
import MariaDBClient
import MariaDBWire
import NIOPosix
import Platform
import Probes
import WANLink

@testable import Config

/// Real Galera nodes for the ``SiteNodeContract``. The last one has a disk that can hang and lose its power.
nonisolated struct RealContractCluster: ContractCluster {
    private let galera: GaleraCluster
    private let disk: PowerDisk
    private let connector: SQLSiteConnector
    private let pause = Pause()

    /// The session whose read lock pauses a node's appliers.
    private final class Pause: @unchecked Sendable { var session: SQLSession? }

    @NodeLoop
    static func with(
        _ name: String, domain: Int, size: Int, options: [String] = [], _ body: @NodeLoop (Self) async throws -> Void
    ) async throws {
        var configuration = Configuration()
        (configuration.database.user, configuration.database.password) = (GaleraTemplate.user, GaleraTemplate.password)
        configuration.galera.probeIntervalMs = 10_000
        let connector = try SQLSiteConnector(
            configuration, member: NodeNumber(1), clock: SystemClock(), threads: NIOThreadPool.singleton,
            logger: Logger(label: name))
        let folder = try Lab.makeFolder("contract")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let galera = try GaleraCluster(
            name: name, number: domain, folder: folder, nodes: size,
            options: [
                "read_only=ON", "sql_safe_updates=ON", "innodb_flush_log_at_trx_commit=1",
                "innodb_flush_log_at_timeout=2700",
                // With several appliers, the GTIDs after a numbered FLUSH depend on which one gets the next row.
                "wsrep_slave_threads=1",
            ] + options,
            // With the cache on a hung disk, a node would leave the cluster instead of stalling it.
            timeouts: GaleraCluster.patient + ";gcache.name=../galera.cache")
        let disk = try galera.nodes[size - 1].moveToDisk()
        defer {
            disk.thaw()
            galera.remove()
            disk.remove()
        }
        do {
            try galera.start()
            for node in galera.nodes {
                try node.execute(
                    "SET SESSION wsrep_on = OFF, sql_log_bin = 0", "CREATE DATABASE IF NOT EXISTS shop",
                    "CREATE TABLE shop.t (id BIGINT PRIMARY KEY, value BIGINT NOT NULL)",
                    "CREATE SEQUENCE shop.s NOCACHE",
                    "CREATE TABLE shop.ballast (id INT AUTO_INCREMENT PRIMARY KEY, n INT)",
                    "GRANT ALL ON shop.* TO '\(LabNode.user)'@'%'")
            }
            try await body(Self(galera: galera, disk: disk, connector: connector))
        } catch {
            disk.thaw()
            Lab.printDiagnostics(of: folder)
            throw error
        }
    }

    private func address(_ node: Int) -> PeerAddress { PeerAddress(host: "127.0.0.1", port: galera.nodes[node].port) }

    var source: ChannelSource {
        ChannelSource(address: address(0), login: .init(user: GaleraTemplate.user, password: GaleraTemplate.password))
    }

    @NodeLoop func connect(to node: Int) -> any SiteNode { connector.node(at: address(node)) }

    @discardableResult
    func execute(_ statement: String, at node: Int) throws -> SQLResult { try galera.nodes[node].execute(statement) }

    /// Commits a large transaction on one node, and counts its rows at once on the other, in a session like a probe's.
    func countAfterSyncWait(rows: Int) throws -> Int? {
        let table = "\(LabNode.schema).large"
        try execute("CREATE TABLE \(table) (id INT PRIMARY KEY)", at: 0)
        let session = try galera.nodes[1].administrator()
        for statement in GaleraProbe.initStatements { try session.query(statement) }
        try execute("INSERT INTO \(table) SELECT seq FROM mysql.seq_1_to_\(rows)", at: 0)
        try GaleraProbe.awaitCertified(session)
        return try session.query("SELECT COUNT(*) FROM \(LabNode.schema).large").scalar.flatMap { Int($0) }
    }

    func rowIDs(at node: Int) throws -> [Int] {
        try galera.nodes[node].execute("SELECT id FROM shop.t ORDER BY id").rows.compactMap { Int($0[0] ?? "") }
    }

    func snapshot(at node: Int, row: Int) throws -> (sequence: UInt64, hasRow: Bool) {
        let values = try galera.nodes[node].execute(
            "SELECT (SELECT MAX(seq_no) FROM mysql.gtid_slave_pos WHERE domain_id = 2), COUNT(*) FROM shop.t WHERE id = \(row)"
        ).rows[0]
        return (UInt64(values[0] ?? "") ?? 0, values[1] == "1")
    }

    var hangsOnSequences: Bool {
        get throws {
            try execute("SELECT VERSION()", at: 0).scalar.flatMap { ServerVersion($0) }?.applierHangFix != nil
        }
    }

    func cause(_ event: NodeEvent, at node: Int) async throws {
        try await NIOThreadPool.singleton.runIfActive { try cause(event, galera.nodes[node]) }
    }

    private func cause(_ event: NodeEvent, _ node: GaleraNode) throws {
        switch event {
        case .insert(let id): try insert(id, at: node)
        case .insertLocally(let id):
            try node.execute("SET SESSION wsrep_on = OFF, sql_log_bin = 0", "INSERT INTO shop.t VALUES (\(id), 0)")
        case .insertAfterNextval(let id):
            try node.execute(
                "BEGIN", "INSERT INTO shop.t VALUES (\(id), NEXTVAL(shop.s))",
                "INSERT INTO shop.ballast (n) SELECT seq FROM shop.seq_1_to_50000", "COMMIT")
        case .useAppliers(let count):
            try node.execute("SET GLOBAL wsrep_slave_threads = \(count)")
        case .pauseAppliers(let isPaused):
            pause.session?.close()
            pause.session = isPaused ? try node.administrator() : nil
            try pause.session?.query("FLUSH TABLES WITH READ LOCK")
        case .failedDDL: try fail("CREATE TABLE shop.t (id INT PRIMARY KEY)", with: 1050, at: node)
        case .refusedDDL:
            try fail(
                "CREATE DEFINER=root@localhost TRIGGER shop.stamp BEFORE UPDATE ON shop.t FOR EACH ROW DO 1",
                with: 1227, at: node)
        case .purgeBinlogs:
            // On a Galera node, the rotation waits for InnoDB's next sync.
            try node.execute("SET GLOBAL innodb_flush_log_at_timeout = 1")
            let newest = try node.execute("FLUSH LOCAL BINARY LOGS", "SHOW BINARY LOGS").rows.last?[0] ?? ""
            try Lab.eventually("the old binlogs are purged") {
                try node.execute("PURGE BINARY LOGS TO '\(newest)'", "SHOW BINARY LOGS").rows.count == 1
            }
        case .syncDisk: try disk.settle()
        case .hangDisk(let isHung): if isHung { try disk.freeze() } else { disk.thaw() }
        case .syncOnlyBinlog:
            try node.execute(
                "SET GLOBAL sync_binlog = 1, innodb_flush_log_at_trx_commit = 2, innodb_log_file_buffering = ON")
        case .shutDown: try node.stop()
        case .cutPower:
            try PowerDisk.cut([disk], killing: [node.pid].compactMap { $0 })
            node.kill()
            try disk.restorePower()
        case .tearBinlog: try tearBinlog(of: node)
        case .outweighPeer:
            let hasPlugin = try !node.execute("SHOW GLOBAL VARIABLES LIKE 'wsrep_provider_pc_weight'").rows.isEmpty
            try node.execute(
                hasPlugin
                    ? "SET GLOBAL wsrep_provider_pc_weight = 2" : "SET GLOBAL wsrep_provider_options = 'pc.weight=2'")
        case .killWhilePrepared(let id, let serverID): try killWhilePrepared(id, node, nextServerID: serverID)
        case .start:
            if galera.nodes.count == 1 { try galera.startAfterLoss() } else { try galera.restartAfterRecovery(node) }
        }
    }

    private func insert(_ id: Int, at node: GaleraNode) throws {
        let session = try node.client(readTimeout: .seconds(8))
        defer { session.close() }
        try session.query("INSERT INTO shop.t VALUES (\(id), \(id))")
    }

    private func fail(_ statement: SQL, with errno: UInt32, at node: GaleraNode) throws {
        do { try node.client().query(statement) } catch let error as SQLError where error.errno == errno { return }
        throw LabError("this has not failed: \(statement.text)")
    }

    /// Appends the beginning of the newest file's first event to that file.
    private func tearBinlog(of node: GaleraNode) throws {
        let names = try FileManager.default.contentsOfDirectory(atPath: node.data)
        guard let newest = names.filter({ $0.wholeMatch(of: /binlog\.\d+/) != nil }).max() else {
            throw LabError("\(node.data) has no binlog")
        }
        let file = URL(fileURLWithPath: "\(node.data)/\(newest)")
        let bytes = try Data(contentsOf: file)
        try (bytes + bytes[4..<40]).write(to: file)
    }

    /// Semi-sync without a replica holds the commit between the binlog and InnoDB.
    private func killWhilePrepared(_ id: Int, _ node: GaleraNode, nextServerID: UInt32) throws {
        try node.execute(
            "SET GLOBAL sync_binlog = 1, rpl_semi_sync_master_wait_point = AFTER_SYNC, "
                + "rpl_semi_sync_master_timeout = 600000, rpl_semi_sync_master_enabled = ON")
        let before = try galera.position(node)
        // The insert fails when the server is killed.
        Thread.detachNewThread { try? insert(id, at: node) }
        try Lab.eventually("the commit waits") {
            try galera.position(node) != before
                && node.execute("SHOW STATUS LIKE 'Rpl_semi_sync_master_wait_sessions'").rows.first?[1] == "1"
        }
        node.kill()
        let path = node.folder + "/my.cnf"
        try (String(contentsOfFile: path, encoding: .utf8) + "server_id=\(nextServerID)\n").write(
            toFile: path, atomically: true, encoding: .utf8)
    }
}
