/// The status of a bridge between Galera clusters, in `GET /status`.
public struct BridgeStatus: Sendable, Hashable, Codable {
    /// The bridge's sites, this node's own first.
    public var sites: [BridgeSiteStatus]
    /// This node's links to the other members.
    public var links: [BridgeLinkStatus]

    public init(sites: [BridgeSiteStatus], links: [BridgeLinkStatus]) {
        self.sites = sites
        self.links = links
    }
}

/// The status of a bridge site: one Galera cluster and its agent.
public struct BridgeSiteStatus: Sendable, Hashable, Codable {
    /// The member's `node.id`.
    public var member: String
    public var site: String
    /// `primary` (writes are captured), `replica` (applies the log), or another state of a quorum cluster.
    public var state: String
    /// The problem that keeps the site from replicating, if any.
    @ExplicitJSONNull public var trouble: String?
    /// The Galera cluster's `wsrep_gtid_domain_id`. `clusterID` is its `wsrep_cluster_state_uuid`.
    @ExplicitJSONNull public var domain: UInt32?
    @ExplicitJSONNull public var clusterID: String?
    public var nodes: [GaleraNodeStatus]
    @ExplicitJSONNull public var channel: BridgeReplicaChannelStatus?
    @ExplicitJSONNull public var capture: BridgeCaptureStatus?
    /// Why the bridge chose the Galera node marked `in_use`; omitted while it uses none.
    public var choice: String?
    /// Whether applications can currently write at the site. Earlier releases omit this.
    public var writable: Bool?
    /// True if the agent has lost contact with all nodes while they were writable; otherwise omitted.
    public var mayBeWritable: Bool?
    /// What is known about the site's rows. Earlier releases omit this.
    public var rows: SiteRowsStatus?

    enum CodingKeys: String, CodingKey {
        case member, site, state, trouble, domain, nodes, channel, capture, choice, writable, rows
        case clusterID = "cluster_id"
        case mayBeWritable = "may_be_writable"
    }

    public init(
        member: String, site: String, state: String, trouble: String?, domain: UInt32?, clusterID: String?,
        nodes: [GaleraNodeStatus], channel: BridgeReplicaChannelStatus?, capture: BridgeCaptureStatus?,
        choice: String? = nil,
        writable: Bool? = nil, mayBeWritable: Bool? = nil
    ) {
        self.member = member
        self.site = site
        self.state = state
        self.trouble = trouble
        self.domain = domain
        self.clusterID = clusterID
        self.nodes = nodes
        self.channel = channel
        self.capture = capture
        self.choice = choice
        self.writable = writable
        self.mayBeWritable = mayBeWritable
    }
}

public struct GaleraNodeStatus: Sendable, Hashable, Codable {
    /// The Galera node's `host:port`.
    public var endpoint: String
    /// The Galera node's `wsrep_node_name`.
    public var name: String
    /// One of healthy, degraded, donor, joining, desynced, non-primary, rejecting, unreachable or mismatched.
    public var verdict: String
    @ExplicitJSONNull public var reason: String?
    /// Whether the bridge reads this Galera node's binlog, or runs its replication channel on it.
    public var inUse: Bool
    /// The wsrep state that the node last reported, such as Synced or Donor/Desynced.
    public var wsrepState: String
    public var readOnly: Bool
    public var receiveQueue: Int
    public var flowControlPausedNs: UInt64
    public var gtid: String
    @ExplicitJSONNull public var roundTripMS: Double?

    enum CodingKeys: String, CodingKey {
        case endpoint, name, verdict, reason, gtid
        case inUse = "in_use"
        case wsrepState = "wsrep_state"
        case readOnly = "read_only"
        case receiveQueue = "recv_queue"
        case flowControlPausedNs = "flow_control_paused_ns"
        case roundTripMS = "round_trip_ms"
    }

    public init(
        endpoint: String, name: String, verdict: String, reason: String?, inUse: Bool, wsrepState: String,
        readOnly: Bool, receiveQueue: Int, flowControlPausedNs: UInt64, gtid: String, roundTripMS: Double?
    ) {
        self.endpoint = endpoint
        self.name = name
        self.verdict = verdict
        self.reason = reason
        self.inUse = inUse
        self.wsrepState = wsrepState
        self.readOnly = readOnly
        self.receiveQueue = receiveQueue
        self.flowControlPausedNs = flowControlPausedNs
        self.gtid = gtid
        self.roundTripMS = roundTripMS
    }
}

public struct BridgeReplicaChannelStatus: Sendable, Hashable, Codable {
    public var endpoint: String
    public var running: Bool
    /// The replication channel's `Seconds_Behind_Master`.
    @ExplicitJSONNull public var secondsBehind: UInt64?
    @ExplicitJSONNull public var error: String?

    enum CodingKeys: String, CodingKey {
        case endpoint, running, error
        case secondsBehind = "seconds_behind"
    }

    public init(endpoint: String, running: Bool, secondsBehind: UInt64?, error: String?) {
        self.endpoint = endpoint
        self.running = running
        self.secondsBehind = secondsBehind
        self.error = error
    }
}

public struct BridgeCaptureStatus: Sendable, Hashable, Codable {
    @ExplicitJSONNull public var endpoint: String?
    /// Whether capture is paused because the log is full or its disk is slow. The source's binlogs buffer the backlog.
    public var paused: Bool
    public var gtid: String
    /// The transactions captured since the agent started.
    public var transactions: UInt64
    public var bytes: UInt64
    /// The number of errant transactions, which exist on only one Galera node and are not replicated.
    public var errant: UInt64

    public init(
        endpoint: String?, paused: Bool, gtid: String, transactions: UInt64, bytes: UInt64, errant: UInt64
    ) {
        self.endpoint = endpoint
        self.paused = paused
        self.gtid = gtid
        self.transactions = transactions
        self.bytes = bytes
        self.errant = errant
    }
}

/// The status of this node's link to another member of the bridge.
public struct BridgeLinkStatus: Sendable, Hashable, Codable {
    public var member: String
    public var connected: Bool
    @ExplicitJSONNull public var roundTripMS: Double?
    /// The number of committed entries not yet on the member's disk; nil unless this node is the leader.
    @ExplicitJSONNull public var behind: UInt64?
    /// Milliseconds since the last message from the member; nil if unknown.
    @ExplicitJSONNull public var lastContactMS: UInt64?

    enum CodingKeys: String, CodingKey {
        case member, connected, behind
        case roundTripMS = "round_trip_ms"
        case lastContactMS = "last_contact_ms"
    }

    public init(member: String, connected: Bool, roundTripMS: Double?, behind: UInt64?, lastContactMS: UInt64?) {
        self.member = member
        self.connected = connected
        self.roundTripMS = roundTripMS
        self.behind = behind
        self.lastContactMS = lastContactMS
    }
}

/// What a resynchronisation has found so far. A row that has other values at the primary site is removed and written.
public struct SiteResyncProgress: Sendable, Hashable, Codable {
    public var removedRows: Int = 0
    public var writtenRows: Int = 0
    /// The tables that are copied whole, for example because their definitions differ.
    public var copiedTables: Int = 0
    /// The compressed bytes sent over the link.
    public var sentBytes: UInt64 = 0
    /// The folder with the replaced rows that are not known to be orphans.
    public var replaced: String?

    enum CodingKeys: String, CodingKey {
        case replaced
        case removedRows = "removed_rows"
        case writtenRows = "written_rows"
        case copiedTables = "copied_tables"
        case sentBytes = "sent_bytes"
    }

    public init() {}
}

/// The response of `GET /bridge/reload`: the progress of reloading a bridge site from the other site's data.
public struct SiteDataReloadStatus: Sendable, Hashable, Codable {
    public enum State: String, Sendable, Hashable, Codable {
        /// No reload has run at this site since its agent started.
        case none
        case running
        case finished
        case failed
    }

    public var state = State.none
    /// Differs for each job, and stays the same if the job resumes after a restart. Nil from earlier releases.
    public var id: String?
    /// True if the job was given up before it finished. Then `state` is `failed`, and `failure` says why.
    public var abandoned: Bool?
    /// A human-readable description of the reload's current step.
    public var step = ""
    /// What the reload would replace. Only a dry run has it.
    public var preview: SiteReloadPreview?
    /// Nil for a full reload.
    public var resync: SiteResyncProgress?
    /// The bytes loaded or compared so far. `totalBytes` is the other site's estimate of its data size.
    public var copiedBytes: UInt64 = 0
    public var totalBytes: UInt64 = 0
    /// The compressed bytes received over the link for the reload.
    public var receivedBytes: UInt64 = 0
    /// An estimate of the time that the rest of the rows will take; nil unless rows are being loaded or compared.
    public var secondsLeft: Int?
    /// Why the last reload attempt failed. It is retried while `state` is `running`.
    @ExplicitJSONNull public var failure: String?
    /// Where the writes that only this site had were exported to.
    @ExplicitJSONNull public var orphans: String?
    /// The DDL statements that this site's servers rejected.
    public var leftOut: [String] = []
    /// The service accounts that this site has kept, such as `root@%`; nil until the copy is complete.
    public var serviceAccounts: [String]?

    enum CodingKeys: String, CodingKey {
        case state, id, abandoned, step, preview, resync, failure, orphans
        case copiedBytes = "copied_bytes"
        case totalBytes = "total_bytes"
        case receivedBytes = "received_bytes"
        case secondsLeft = "seconds_left"
        case leftOut = "left_out"
        case serviceAccounts = "service_accounts"
    }

    public init() {}

    public var description: String {
        guard copiedBytes > 0 else { return step }
        if let resync, resync.sentBytes > 0 {
            return "\(step) (rows to remove: \(resync.removedRows), rows to write: \(resync.writtenRows), "
                + "over the link: \((resync.sentBytes + receivedBytes) >> 20) MB)"
                + TransferEstimate.suffix(secondsLeft)
        }
        let total = max(totalBytes, copiedBytes)
        return "\(step): \(copiedBytes >> 20) of about \(total >> 20) MB (\(receivedBytes >> 20) MB over the link)"
            + TransferEstimate.suffix(secondsLeft)
    }
}
