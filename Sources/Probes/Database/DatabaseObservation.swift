import ClusterCore
import MariaDBClient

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

/// One row of SHOW ALL SLAVES STATUS. Columns that a server version lacks are nil or empty.
public struct ReplicaStatusRow: Sendable, Hashable {
    public enum IOState: String, Sendable, Hashable {
        case running = "Yes"
        case connecting = "Connecting"
        case preparing = "Preparing"
        case stopped = "No"
    }

    public struct Failure: Sendable, Hashable, CustomStringConvertible {
        public var errno: UInt32
        public var message: String

        public var description: String { "error \(errno): \(message)" }
    }

    /// The channel's `Connection_name`; empty for the default channel.
    public var name: String
    public var source: String
    /// The account with which the channel logs in at its source.
    public var user: String
    public var io: IOState
    public var isApplying: Bool
    public var ioFailure: Failure?
    public var sqlFailure: Failure?
    /// `Seconds_Behind_Master`; nil if the server does not know it, as when replication is stopped.
    public var secondsBehind: UInt64?
    /// `Gtid_IO_Pos`: the position that the channel has received, but not necessarily applied.
    public var receivedPosition: GTIDPosition?
    /// `Gtid_Slave_Pos`: the position that the channel has applied.
    public var appliedPosition: GTIDPosition?
    /// `Using_Gtid`: No, Slave_Pos or Current_Pos.
    public var gtidMode: String
    /// `Relay_Master_Log_File` and `Exec_Master_Log_Pos`: how far the channel has applied its source's binlog.
    public var appliedFile: String
    public var appliedOffset: UInt64

    public var isRunning: Bool { io == .running && isApplying }
    /// The lag as a `Double`. `map(Double.init)` would pick `init(bitPattern:)` and turn 12 s into 6e-323 s.
    public var lagSeconds: Double? { secondsBehind.map { Double($0) } }

    /// Parses a row of SHOW ALL SLAVES STATUS, keyed by column name.
    public init(_ row: [String: String]) {
        name = row["Connection_name"] ?? ""
        source = "\(row["Master_Host"] ?? ""):\(row["Master_Port"] ?? "")"
        user = row["Master_User"] ?? ""
        io = row["Slave_IO_Running"].flatMap { IOState(rawValue: $0) } ?? .stopped
        isApplying = row["Slave_SQL_Running"] == "Yes"
        ioFailure = ReplicaStatusRow.failure(row["Last_IO_Errno"], row["Last_IO_Error"])
        sqlFailure = ReplicaStatusRow.failure(row["Last_SQL_Errno"], row["Last_SQL_Error"])
        secondsBehind = row["Seconds_Behind_Master"].flatMap { UInt64($0) }
        receivedPosition = row["Gtid_IO_Pos"].flatMap { GTIDPosition($0) }
        appliedPosition = row["Gtid_Slave_Pos"].flatMap { GTIDPosition($0) }
        gtidMode = row["Using_Gtid"] ?? ""
        appliedFile = row["Relay_Master_Log_File"] ?? ""
        appliedOffset = row["Exec_Master_Log_Pos"].flatMap { UInt64($0) } ?? 0
    }

    private static func failure(_ errno: String?, _ message: String?) -> Failure? {
        guard let errno = errno.flatMap({ UInt32($0) }), errno != 0 else { return nil }
        return Failure(errno: errno, message: SQLErrorRedactor.withoutLiterals(message ?? "", errno: errno))
    }
}

extension ReplicaStatusRow {
    /// The `CHANGE MASTER` options that disable TLS, which replicas require by default from 11.4 on (MDEV-31857).
    public static let withoutTLS: SQL = "MASTER_SSL=0, MASTER_SSL_VERIFY_SERVER_CERT=0"
}
