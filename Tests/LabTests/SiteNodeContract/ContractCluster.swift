import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import MariaDBClient
import MariaDBWire
import Platform
import WANLink

/// What the ``SiteNodeContract`` does to a node as an application, an administrator or a fault.
enum NodeEvent: Sendable {
    /// Inserts a row as an application, and gives up if the commit waits.
    case insert(Int)
    /// Inserts a row on this node only.
    case insertLocally(Int)
    /// Inserts a row in a large transaction that begins with `NEXTVAL`.
    case insertAfterNextval(Int)
    /// Sets `wsrep_slave_threads`.
    case useAppliers(Int)
    case pauseAppliers(Bool)
    case failedDDL
    /// DDL that this node refuses because of its `DEFINER`.
    case refusedDDL
    case purgeBinlogs
    case syncDisk
    case hangDisk(Bool)
    /// Sets `sync_binlog = 1` and `innodb_flush_log_at_trx_commit = 2`. A node starts with the opposite.
    case syncOnlyBinlog
    case shutDown
    case cutPower
    /// Leaves a part of an event at the end of a crashed node's binlog, as some power cuts do.
    case tearBinlog
    /// Raises `pc.weight`, so that this node keeps the quorum without the other one.
    case outweighPeer
    /// Kills the server while the insert of this row is prepared and in the binlog, and configures another `server_id`.
    case killWhilePrepared(Int, nextServerID: UInt32)
    /// Rejoins the cluster, or bootstraps a cluster of one. Throws if the server refuses to start.
    case start
}

/// A Galera cluster with the table `shop.t`, real or modelled.
@NodeLoop
protocol ContractCluster: Sendable {
    /// Where a replica channel reaches the first node.
    var source: ChannelSource { get }
    func connect(to node: Int) -> any SiteNode
    func rowIDs(at node: Int) async throws -> [Int]
    /// What a crash would leave: the last transaction of the GTID domain 2 in `mysql.gtid_slave_pos`, and whether the row
    /// exists in the same snapshot.
    func snapshot(at node: Int, row: Int) async throws -> (sequence: UInt64, hasRow: Bool)
    /// Whether a sequence that comes through a native channel would hang the other node (MDEV-38260).
    var hangsOnSequences: Bool { get throws }
    func cause(_ event: NodeEvent, at node: Int) async throws
}

struct ModelContractCluster: ContractCluster {
    let galera: ModelGaleraCluster

    var source: ChannelSource { ChannelSource(address: galera.nodes[0].address, login: .init(user: "", password: "")) }
    func connect(to node: Int) -> any SiteNode {
        ModelSiteNode(galera.nodes[node], from: ProcessClock(galera.world.clock))
    }
    func rowIDs(at node: Int) -> [Int] { galera.nodes[node].rows.keys.sorted() }
    func snapshot(at node: Int, row: Int) -> (sequence: UInt64, hasRow: Bool) {
        (galera.nodes[node].disk.engine.replicaPosition[2]?.sequence ?? 0, galera.nodes[node].rows[row] != nil)
    }
    var hangsOnSequences: Bool { false }

    func cause(_ event: NodeEvent, at index: Int) async throws {
        let node = galera.nodes[index]
        switch event {
        case .insert(let id): try node.write([ModelChange(id: id, after: id)])
        case .insertLocally(let id): node.disk.engine.tables[.application]?[id] = id
        case .insertAfterNextval(let id):
            try node.write([ModelChange(.sequence, id: id, after: id), ModelChange(id: id, after: id)])
        case .useAppliers(let count): node.options.applierThreads = count
        case .pauseAppliers(let isPaused): node.isDiskHung = isPaused
        case .failedDDL:
            try node.commit(ModelWriteSet(statement: "CREATE TABLE t", failsAt: Set(galera.nodes.map(\.name))))
        case .refusedDDL: try node.commit(ModelWriteSet(statement: "CREATE TRIGGER stamp", failsAt: [node.name]))
        case .purgeBinlogs: node.purgeBinlogs()
        case .syncDisk: node.sync()
        case .hangDisk(let isHung): node.isDiskHung = isHung
        case .syncOnlyBinlog: (node.options.syncsBinlog, node.options.syncsEngine) = (true, false)
        case .shutDown: node.shutDown()
        case .cutPower: node.cutPower()
        case .tearBinlog: node.tearBinlog()
        case .outweighPeer: node.weight = 2
        case .killWhilePrepared(let id, let serverID):
            try node.write([ModelChange(id: id, after: id)])
            node.kill()
            node.options.serverID = serverID
            node.loseGTIDCounter()
        case .start:
            if galera.nodes.count == 1 { galera.bootstrap() } else { node.start() }
            if try await galera.world.clock.wait(upTo: .seconds(30), until: { node.isMember }) { return }
            throw AgentError("\(node.name) does not start")
        }
    }
}
