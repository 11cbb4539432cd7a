import ClusterCore

/// A snapshot of a MariaDB server's replication variables and status counters.
public struct DatabaseObservation: Sendable, Hashable {
    /// The primary's side of semi-synchronous replication.
    public struct SemiSync: Sendable, Hashable {
        /// The value of `rpl_semi_sync_master_enabled`.
        public var isEnabled: Bool
        /// `Rpl_semi_sync_master_status`: whether commits currently wait for a replica's ACK.
        public var isHolding: Bool
        /// The number of connected semi-sync replicas.
        public var clients: Int
        /// The sessions whose commit waits for a semi-sync ACK. While there are any, the server must not be shut down
        /// gracefully.
        public var waitingSessions: Int
        /// Commits that went through without an ACK since the server started. Any rise is an alarm.
        public var unacknowledged: UInt64
        public var acknowledged: UInt64
    }

    public var version: ServerVersion?
    public var versionText: String
    public var serverID: UInt32
    public var isReadOnly: Bool
    /// The server's `Uptime`. It is derived from the host's wall clock, and jumps when that is set.
    public var uptimeSeconds: UInt64
    /// When the probing session was opened. An unchanged value proves that the server has not restarted.
    public var sessionOpenedAt: ContinuousClock.Instant
    /// `@@gtid_slave_pos`: what the replica channels have applied.
    public var slavePosition: GTIDPosition
    /// `@@gtid_binlog_pos`: the last GTID per domain in the server's binlog, including commits that wait for an ACK.
    public var binlogPosition: GTIDPosition
    /// `@@gtid_binlog_state`: the last GTID per domain and server ID in the binlog.
    public var binlogState: GTIDState
    public var semiSync: SemiSync
    /// How often somebody has run START SLAVE since the server started.
    public var channelStarts: UInt64 = 0
    /// `max_connections` is reached: new clients get error 1040.
    public var refusesClients = false

    /// The GTID position that covers both the binlog and everything applied as a replica.
    public var position: GTIDPosition {
        var position = slavePosition
        position.advance(to: binlogPosition)
        return position
    }
}
