import ClusterCore
import NIOCore

/// Answers the commands that a MariaDB replica sends before its binlog dump. It does no I/O.
struct ReplicaCommandResponder {
    /// The dump parameters that the replica has set so far.
    struct DumpParameters: Equatable {
        var position: GTIDPosition?
        var serverID: UInt32 = 0
        var semiSync = false
        /// The requested heartbeat period; nil for no heartbeats.
        var heartbeat: Duration?
        /// The binlog file name in COM_BINLOG_DUMP; empty on the replica's first connection.
        var file = ""
    }
    enum Reply: Equatable {
        case ok
        case rows(TextResultSet)
        case error(MySQLErrorPacket)
        /// Close the connection that a KILL names, and respond with OK.
        case kill(connectionID: UInt32)
        case stream(DumpParameters)
        case quit
    }

    let serverID: UInt32
    private(set) var request = DumpParameters()

    init(serverID: UInt32) { self.serverID = serverID }

    /// - Parameter unixTime: The current time in seconds, from which the replica computes its lag.
    mutating func receive(_ payload: ByteBuffer, unixTime: Int) -> Reply {
        var bytes = payload
        switch bytes.readInteger(as: UInt8.self) {
        case MySQLCommandCode.quit: return .quit
        case MySQLCommandCode.ping, MySQLCommandCode.initDatabase, MySQLCommandCode.setOption: return .ok
        case MySQLCommandCode.query: return query(String(buffer: bytes), unixTime: unixTime)
        case MySQLCommandCode.registerReplica:
            guard let id = bytes.readInteger(endianness: .little, as: UInt32.self) else { return Self.malformed }
            request.serverID = id
            return .ok
        case MySQLCommandCode.binlogDump:
            guard bytes.readSlice(length: 6) != nil, let id = bytes.readInteger(endianness: .little, as: UInt32.self)
            else { return Self.malformed }
            request.serverID = id
            request.file = String(buffer: bytes)
            return dump()
        default: return .error(MySQLErrorPacket(code: 1047, sqlState: "08S01", message: "Unknown command"))
        }
    }

    private func dump() -> Reply {
        guard request.position != nil else {
            return fatal("The relay serves by GTID only: CHANGE MASTER TO MASTER_USE_GTID=slave_pos")
        }
        guard request.serverID != serverID else {
            return fatal("Replica and relay have the same server id, \(serverID); give the replica another server_id")
        }
        return .stream(request)
    }

    private mutating func query(_ sql: String, unixTime: Int) -> Reply {
        let words = sql.lowercased().split(whereSeparator: { $0.isWhitespace || $0 == ";" }).joined(separator: " ")
        switch words {
        case "select unix_timestamp()": return row("UNIX_TIMESTAMP()", String(unixTime))
        case "show variables like 'server_id'": return variable("server_id", String(serverID))
        case "show variables like 'rpl_semi_sync_master_enabled'":
            return variable("rpl_semi_sync_master_enabled", "ON")
        case "select @master_binlog_checksum": return row("@master_binlog_checksum", "CRC32")
        case "select @@global.gtid_domain_id": return row("@@GLOBAL.gtid_domain_id", "0")
        default: break
        }
        if words.hasPrefix("set ") { return set(words.dropFirst(4)) }
        if words.hasPrefix("kill ") {
            let number = words.split(separator: " ").last.flatMap { UInt32($0) }
            return number.map { .kill(connectionID: $0) } ?? Self.malformed
        }
        return .error(
            MySQLErrorPacket(
                code: 1235, sqlState: "42000", message: "The relay only supports the replication handshake, not SQL"))
    }

    private mutating func set(_ assignment: Substring) -> Reply {
        guard let equals = assignment.firstIndex(of: "=") else { return .ok }
        let name = assignment[..<equals].filter { $0 != " " && $0 != ":" }
        let value = assignment[assignment.index(after: equals)...].filter { $0 != " " && $0 != "'" }
        switch name {
        case "@slave_connect_state":
            guard let position = GTIDPosition(value) else { return Self.malformed }
            request.position = position
        case "@master_heartbeat_period":
            guard let nanoseconds = Int64(value) else { return Self.malformed }
            request.heartbeat = nanoseconds > 0 ? .nanoseconds(max(nanoseconds, 10_000_000)) : nil
        case "@rpl_semi_sync_slave": request.semiSync = value != "0"
        case "@slave_until_gtid":
            return .error(
                MySQLErrorPacket(code: 1235, sqlState: "42000", message: "The relay does not support START SLAVE UNTIL")
            )
        default: break
        }
        return .ok
    }

    private func row(_ name: String, _ value: String) -> Reply {
        .rows(TextResultSet(columns: [name], rows: [[value]]))
    }
    private func variable(_ name: String, _ value: String) -> Reply {
        .rows(TextResultSet(columns: ["Variable_name", "Value"], rows: [[name, value]]))
    }
    /// Errno 1236 stops the replica's I/O thread for good; others make it try again.
    private func fatal(_ message: String) -> Reply {
        .error(MySQLErrorPacket(code: 1236, sqlState: "HY000", message: message))
    }
    private static let malformed = Reply.error(
        MySQLErrorPacket(code: 1835, sqlState: "HY000", message: "Malformed packet"))
}
