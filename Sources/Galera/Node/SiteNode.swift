import APIModel
import ClusterCore
import MariaDBClient
import MariaDBWire
import NIOCore
import Orphans
import Platform
import Probes
import Replication
import WANLink

/// The agent's connection to one database server of its site. (Decision 54)
///
/// An implementation executes requests and decides nothing. `SQLGaleraNode` talks to a real Galera node, and the
/// simulator has a model of one. `SiteNodeContractTests` checks that they behave alike.
///
/// A call that throws an error with an unknown outcome may still take effect later. So may one that is cancelled.
@NodeLoop
package protocol SiteNode: NodeObserving, NodeFencing, NodeChannelControl, NodeBinlogReading, NodeWriting {
    /// The session for backups and restores, which need arbitrary statements; nil if the node takes none.
    var runner: SQLRunner? { get }
    /// Drops the connection for control statements, because it may hang. The next call opens a new one.
    func reconnect()
    /// Closes all connections. Lease timers and replica channels keep running on the node.
    func close()
}

/// Connects the agent to the nodes of its site.
@NodeLoop
package protocol SiteConnector: Sendable {
    /// Returns at once. The node is first contacted by a call.
    func node(at address: PeerAddress) -> any SiteNode
    /// Corrects the dynamic settings of the nodes that belong to `cluster`, and returns what is still wrong.
    func checkSettings(at addresses: [PeerAddress], of cluster: GaleraClusterIdentity?) async throws
        -> [DiagnosticCheck]
    /// Reads a node's settings over a connection of its own; nil if the node has none to read.
    func readSettings(at address: PeerAddress) async throws(SQLError) -> NodeSettings?
}

/// Reads a node's state.
@NodeLoop
package protocol NodeObserving: AnyObject, Sendable {
    /// Reads the node's state with a short deadline. It never waits for another call, or for the cluster.
    func probe() async throws(SQLError) -> GaleraObservation
    /// Whether the node started with `read_only` on; nil if the setting was changed since, or that cannot be read.
    /// It runs like a probe.
    func startedReadOnly() async throws(SQLError) -> Bool?
    /// Reads the node's state after all earlier control statements.
    ///
    /// - Parameter inSync: First waits until the node has applied everything that its cluster has certified.
    func observe(inSync: Bool, deadline: Duration) async throws(SQLError) -> GaleraObservation
    /// Returns when the node has committed everything that its cluster has certified. It delays no other call.
    func awaitCertified() async throws(SQLError)
    func stallCause() async throws(SQLError) -> NodeStallCause?
    func contents(withSizes: Bool) async throws(SQLError) -> SiteContents
    /// Whether the rows that binlog transactions change are as at that moment; nil if they cannot be compared.
    func hasRows(_ moment: RowMoment, _ transactions: [ByteBuffer]) async throws(SQLError) -> Bool?
    /// Whether any row is exactly as one of the transactions left it; nil if none can be compared.
    func hasAnyRow(writtenBy transactions: [ByteBuffer]) async throws(SQLError) -> Bool?
    /// Whether the site holds only a part of a copy.
    func hasReloadMarker() async throws(SQLError) -> Bool
    /// Whether a drill has set the reload marker.
    func hasDrillMarker() async throws(SQLError) -> Bool
    /// The record that the agent `member` has stored on this node; nil if there is none. It runs like a probe.
    func primarySiteRecord(of member: String) async throws(SQLError) -> PrimarySiteRecord?

    /// The node's scheduled events; nil if it is read-only.
    func scheduledEvents() async throws(SQLError) -> SiteEventSchedulerState.Node?
    /// The number of connections that applications have open.
    func clientCount() async throws(SQLError) -> Int
    /// Why the agent's account cannot use the feature on this node; nil if it can.
    func privilegeObstacle(to feature: BridgeFeature) async throws(SQLError) -> String?
}

/// Decides whether applications can write at a node.
@NodeLoop
package protocol NodeFencing: AnyObject, Sendable {
    /// Sets `read_only`, and stops scheduled events, whose definers may be exempt from it.
    func fence() async throws(SQLError)
    /// Makes a read-only node undo any attempt to make it writable, also without the agent, until the next
    /// ``makeWritable(runsEvents:requiresLease:)`` or restart. A node that ``fence()`` or a lease timer has fenced does
    /// so already.
    ///
    /// - Returns: Whether the node has undone such an attempt since the last call.
    func guardFence() async throws(SQLError) -> Bool
    /// - Parameter requiresLease: Fails unless a lease timer is running to fence the node again, however late the
    ///   request arrives.
    func makeWritable(runsEvents: Bool, requiresLease: Bool) async throws(SQLError)
    /// Makes the node writable for test clients, after setting the flag by which load balancers recognise a drill.
    /// ``fence()`` and ``makeWritable(runsEvents:requiresLease:)`` remove the flag.
    func openForDrill() async throws(SQLError)
    /// Ends the connections of applications, which rolls their transactions back.
    func disconnectClients() async throws(SQLError)
    /// The time since 1970 on the node's clock.
    func readClock() async throws(SQLError) -> Duration
    /// Returns when the timer is running on the node.
    func start(_ timer: LeaseTimer) async throws(SQLError)
}

/// Controls a node's replica channels by their `Connection_name`.
@NodeLoop
package protocol NodeChannelControl: AnyObject, Sendable {
    /// Sets `gtid_slave_pos` on this node only. Fails while the applier of any of its channels runs.
    func setReplicaPosition(_ position: GTIDPosition) async throws(SQLError)
    /// Changes `server_id` until the node restarts. The site must be fenced.
    func setServerID(_ id: UInt32) async throws(SQLError)
    /// Creates a stopped channel that replicates from `gtid_slave_pos`.
    func createChannel(_ name: String, from source: ChannelSource) async throws(SQLError)
    /// The bridge's channel applies without streaming replication, whatever the node's setting is.
    func startChannel(_ name: String) async throws(SQLError)
    /// Raises `slave_parallel_max_queued` from its default, so that a parallel applier's queue holds a batch of wide rows.
    func lengthenApplierQueues() async throws(SQLError)
    /// After this returns, the channel applies nothing. It need not exist.
    func stopChannel(_ name: String, deadline: Duration) async throws(SQLError)
    /// Deletes a stopped channel. It need not exist.
    func deleteChannel(_ name: String, deadline: Duration) async throws(SQLError)
    /// Nil if the channel does not exist.
    func channelStatus(_ name: String, deadline: Duration) async throws(SQLError) -> ReplicaStatusRow?
}

/// Reads a node's binary logs. A position that they lack causes a `BinlogClientError`.
@NodeLoop
package protocol NodeBinlogReading: AnyObject, Sendable {
    /// The node's `gtid_binlog_pos`.
    func binlogPosition() async throws(SQLError) -> GTIDPosition
    /// The first transaction of `domain` after `start` that has a seqno; nil if none follows closely.
    func sample(after start: NodeBinlogOffset, in domain: UInt32) async throws(SQLError) -> NumberedSeqno?
    /// Delivers the transactions after `start`, and each new one, until the stream is closed.
    func streamBinlog(after start: GTIDPosition, to receiver: BinlogDumpReceiver) async throws -> any BinlogStream
    /// Writes the transactions after `start` to `store`, except those through `skipped`.
    /// If the binlog has a torn event, this writes what precedes it, and throws.
    func exportBinlog(after start: GTIDPosition, skipping skipped: GTIDPosition, to store: any BinlogFileStore)
        async throws
}

/// Commits the agent's own transactions, which reach the whole cluster. `read_only` does not stop them.
@NodeLoop
package protocol NodeWriting: AnyObject, Sendable {
    func commit(_ write: BookkeepingWrite) async throws(SQLError)
    /// Commits with the GTID sequence number `sequence`, or a higher one if the cluster is already past it. That can be
    /// so although its binlogs are not, because transactions that changed nothing take a number too.
    ///
    /// - Returns: The sequence number that the transaction got.
    @discardableResult
    func commit(_ write: BookkeepingWrite, as sequence: UInt64) async throws(SQLError) -> UInt64
    /// Stores the record of the agent `member` on this node only, without a GTID.
    func store(_ record: PrimarySiteRecord, of member: String) async throws(SQLError)
    /// Makes the node log its cluster's writes in the domain that `wsrep_gtid_domain_id` shows.
    func restoreGTIDDomain() async throws(SQLError)
    /// Reads `gtid_strict_mode`.
    func hasStrictGTIDs() async throws(SQLError) -> Bool
    func setStrictGTIDs(_ isOn: Bool) async throws(SQLError)
    /// The node's GTID counter, once it has applied everything certified.
    func lastSequence() async throws(SQLError) -> UInt64
    /// Returns when this node has all its commits on disk, in InnoDB and in its binlog. It starts a new binlog file.
    func syncToDisk() async throws(SQLError)
    /// Enables the events, given as `schema.name`, on this node only. Returns a message for each failure.
    func enableEvents(_ names: Set<ExactText>) async throws(SQLError) -> [String]
    /// Moves the `AUTO_INCREMENT` counters and the sequences among `tables` ahead, in that order, until the time is up.
    func raiseCounters(of tables: [TableName], within limit: Duration) async throws(SQLError) -> RaisedCounters
    /// Reverses binlog transactions, all of them or none. Returns why that is impossible; nil on success.
    func undo(_ transactions: [ByteBuffer], isDryRun: Bool) async throws(SQLError) -> String?
}
