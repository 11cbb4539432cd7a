import ClusterCore

/// A Galera node's state at one moment.
public struct GaleraObservation: Sendable, Hashable {
    /// Whether `wsrep_cluster_status` is Primary, so that the node may commit.
    public var isPrimaryComponent: Bool
    /// The raw value of `wsrep_cluster_status`.
    public var clusterStatus: String
    /// `wsrep_local_state`: 1 Joining, 2 Donor/Desynced, 3 Joined, 4 Synced.
    public var localState: Int
    public var localStateComment: String
    public var isReady: Bool
    public var isConnected: Bool
    /// `wsrep_desync`: an administrator has exempted the node from flow control.
    public var isDesynced: Bool
    /// `wsrep_reject_queries`: NONE, ALL or ALL_KILL.
    public var rejectsQueries: String
    public var donorRejectsQueries: Bool
    /// `wsrep_cluster_state_uuid`
    public var stateID: String
    /// `wsrep_cluster_conf_id`: rises with each change of the membership.
    public var confID: UInt64
    public var clusterSize: Int
    /// `wsrep_gcomm_uuid`, which identifies this node in ``members``.
    public var nodeID: String
    public var nodeName: String
    /// The rows of `mysql.wsrep_cluster_members`; nil while that table is unreadable.
    public var members: [GaleraMember]?
    public var receiveQueue: Int
    /// `wsrep_flow_control_paused_ns`: grows while writes are held back.
    public var flowControlPausedNs: UInt64
    /// `wsrep_last_committed`
    public var lastCommitted: UInt64
    public var serverID: UInt32
    /// `wsrep_gtid_domain_id`
    public var domain: UInt32
    public var slavePosition: GTIDPosition
    public var binlogPosition: GTIDPosition
    public var binlogState: GTIDState
    /// The GTID position after which the node's oldest binary log begins; nil if unknown.
    public var binlogStart: GTIDPosition?
    /// The number of that binary log; 0 if unknown.
    public var oldestBinlogFile: Int = 0
    public var isReadOnly: Bool
    /// `event_scheduler` is ON.
    public var runsEvents = false
    /// The bridge's replica channel; nil if this node has none.
    public var channel: ReplicaStatusRow?
    /// `gtid_domain_id`: the domain of transactions that stay on this node.
    public var localDomain: UInt32 = 0
    /// `wsrep_max_ws_size` and `wsrep_max_ws_rows`; 0 is no limit.
    public var writeSetBytesMax: UInt64 = 0
    public var writeSetRowsMax: UInt64 = 0
    public var filters: [ReplicationFilter] = []
    public var binlog = BinlogStatus.open
    /// `binlog_expire_logs_seconds`; 0 if binlogs never expire.
    public var binlogRetentionSeconds: UInt64 = 0
    public var resultSettings: ComparedSettings?
    /// `wsrep_cluster_name`
    public var clusterName: String = ""
    public var native: NativeReplication = NativeReplication()
    /// The view to which ``members`` belongs.
    public var view: GaleraView?
    /// The node's GTID counter, and the server id under which it logs its cluster's writes.
    public var counter: GTID = GTID(domain: 0, server: 0, sequence: 0)
    /// Nil if the node was started without the result of `--wsrep-recover`.
    public var startPosition: RecoveredPosition?
    public var binlogEnd: NodeBinlogOffset = NodeBinlogOffset(name: "", offset: 0)
    public var syncing: Syncing = Syncing()
    public var appliers: ApplierObservation = ApplierObservation()
    /// The starts of the server, oldest first. ``BinlogHistoryReader`` reads them.
    public var restarts: [BinlogRestart] = []
    /// The newest rows of `mysql.wolfscale_position`, by site id; nil if the node lacks that table.
    public var positionRows: [UInt32: GTIDState]?
    /// The position that this site's own rows show. The node has committed exactly that, and perhaps more without a row.
    public var rowPosition: GTIDPosition = GTIDPosition()
    /// What the agent knows the node to have, even if the node does not report it.
    public var provenPosition: GTIDPosition = GTIDPosition()

    /// The domains that the node is known to get through a replica channel, even if it has applied nothing yet.
    public var replicatedDomains: Set<UInt32> = []

    /// What a node syncs at each commit.
    public struct Syncing: Sendable, Hashable, Codable {
        /// `sync_binlog = 1`
        public var binlog: Bool
        /// `innodb_flush_log_at_trx_commit = 1`
        public var engine: Bool

        public init(binlog: Bool = false, engine: Bool = false) { (self.binlog, self.engine) = (binlog, engine) }
    }

    public enum BinlogStatus: Sendable, Hashable {
        case open
        /// The node was started without `log_bin`. Galera still replicates its writes.
        case disabled
        /// The node could not create its next binary log. Galera no longer replicates its writes.
        case failed
    }

    /// Whether the node serves a state transfer.
    public var isDonor: Bool { localState == 2 && !isDesynced }

    /// Whether the node logs in another domain than its setting shows. A start position with the GTID `0-0-0` has that
    /// effect, unless the node is bootstrapped or gets a state transfer.
    public var hasLostGTIDDomain: Bool { counter.server != 0 && counter.domain != domain }

    /// The GTID domain in which the agent creates and renews the position rows. It is the last of the site's local
    /// domains, which no agent ships.
    public var agentDomain: UInt32 { domain &* 1_000 &+ 999 }
    public var lastAgentGTID: GTID? { binlogState.position[agentDomain] }

    /// The node's GTID position: everything that it has logged or applied as a replica.
    ///
    /// What a replica logged before a crash may be lost in InnoDB. There, only what InnoDB has counts. (I23) Work without
    /// a position row advances `gtid_slave_pos` past the rows, so a stale row never decides. (I26)
    public var position: GTIDPosition {
        let stored: GTIDPosition = GTIDPosition(slavePosition.gtids + rowPosition.gtids)
        let unproven = restarts.filter { $0.cause == .crash }.flatMap(\.state.gtids).filter {
            $0.domain != domain && (stored[$0.domain] != nil || replicatedDomains.contains($0.domain))
        }
        let logged = (binlogPosition.gtids + binlogState.gtids).filter { !unproven.contains($0) }
        return GTIDPosition((stored.gtids + logged + provenPosition.gtids).filter { $0.domain != agentDomain })
    }
}

extension GaleraObservation {
    /// A read-only node without transactions that is Synced with the primary component of the cluster `stateID`.
    package init(syncedIn stateID: String, domain: UInt32) {
        self.init(
            isPrimaryComponent: true, clusterStatus: "Primary", localState: 4, localStateComment: "Synced",
            isReady: true, isConnected: true, isDesynced: false, rejectsQueries: "NONE", donorRejectsQueries: false,
            stateID: stateID, confID: 1, clusterSize: 1, nodeID: "", nodeName: "", receiveQueue: 0,
            flowControlPausedNs: 0, lastCommitted: 0, serverID: 1, domain: domain, slavePosition: GTIDPosition(),
            binlogPosition: GTIDPosition(), binlogState: GTIDState(), isReadOnly: true)
    }
}

/// A change of the cluster's membership, as `mysql.wsrep_cluster` has it.
public struct GaleraView: Sendable, Hashable {
    /// Rises with each change, and starts at 1 with each bootstrap.
    public var id: UInt64
    /// The seqno that the change has used up.
    public var seqno: UInt64

    package init(id: UInt64, seqno: UInt64) { (self.id, self.seqno) = (id, seqno) }
}

/// A row of `mysql.wsrep_cluster_members`.
public struct GaleraMember: Sendable, Hashable {
    /// The member's `wsrep_gcomm_uuid`, which may change when it restarts.
    public var id: String
    public var name: String
    /// `wsrep_node_incoming_address`: `host:port`, or `AUTO` if the node could not determine it.
    public var address: String

    package init(id: String, name: String, address: String) {
        self.id = id
        self.name = name
        self.address = address
    }

    /// garbd has a vote, but no data and no address for clients.
    public var isArbitrator: Bool { address.isEmpty }
}
