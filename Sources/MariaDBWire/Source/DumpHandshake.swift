import ClusterCore
import NIOCore

/// The commands that a GTID replica sends between its login and the binlog dump. It does no I/O.
struct DumpHandshake {
    enum Step: Equatable {
        case wait
        /// Send this payload as the first packet of a command.
        case send(ByteBuffer)
        /// Send this COM_BINLOG_DUMP payload. The binlog stream follows.
        case sendAndStream(ByteBuffer)
    }
    private enum State {
        case settings
        case variables
        case registration
    }

    private let configuration: BinlogSource.Configuration
    private var state = State.settings
    private var reader = QueryAnswerReader()

    init(_ configuration: BinlogSource.Configuration) { self.configuration = configuration }

    /// The handshake's first query, which reads the server's binlog settings.
    func begin() -> ByteBuffer { .query("SELECT @@global.log_bin, @@global.binlog_checksum") }

    mutating func receive(_ payload: ByteBuffer) throws(BinlogSourceError) -> Step {
        let answer = try decoding(reader.receive(payload))
        if answer != nil { reader = QueryAnswerReader() }
        switch (state, answer) {
        case (_, .error(let error)): throw .replication(error)
        case (.settings, nil), (.variables, nil): return .wait
        case (.settings, .rows(let rows)):
            try check(rows)
            state = .variables
            return .send(.query(variables))
        case (.variables, .rows):
            state = .registration
            return .send(registration)
        case (.registration, .rows): return .sendAndStream(dump)
        case (.registration, nil): throw BinlogSourceError(.protocolViolation, "unexpected answer to the registration")
        }
    }

    private func check(_ set: TextResultSet) throws(BinlogSourceError) {
        guard let row = set.rows.first, row.count == 2 else {
            throw BinlogSourceError(.protocolViolation, "unexpected answer to the first query")
        }
        guard row[0] == "1" else { throw BinlogSourceError(.binlogOff, "the server has no binlog") }
        guard row[1] == "CRC32" else {
            throw BinlogSourceError(.checksumsOff, "binlog_checksum is \(row[1] ?? "NULL")")
        }
    }

    /// The SET statement that configures the dump. net_write_timeout is a day, so that a paused reader keeps its
    /// stream.
    private var variables: String {
        let heartbeat = max(0, TimeAmount(configuration.heartbeat).nanoseconds)
        return """
            SET @mariadb_slave_capability=4, @master_binlog_checksum=@@global.binlog_checksum, \
            @slave_connect_state='\(configuration.start)', \
            @slave_gtid_strict_mode=\(configuration.gtidStrictMode ? 1 : 0), \
            @slave_gtid_ignore_duplicates=0, @master_heartbeat_period=\(heartbeat), \
            @rpl_semi_sync_slave=\(configuration.semiSync ? 1 : 0), SESSION net_write_timeout=86400
            """
    }

    /// COM_REGISTER_SLAVE: server id, three empty strings (host, user, password), port, rank, primary's id.
    private var registration: ByteBuffer {
        var payload = ByteBuffer(integer: Command.registerReplica)
        payload.writeInteger(configuration.serverID, endianness: .little)
        payload.writeRepeatingByte(0, count: 3 + 2 + 4 + 4)
        return payload
    }

    /// COM_BINLOG_DUMP: position, flags (2: send the annotations too), server id, file; GTID decides, not the file.
    private var dump: ByteBuffer {
        var payload = ByteBuffer(integer: Command.binlogDump)
        payload.writeInteger(UInt32(4), endianness: .little)
        payload.writeInteger(UInt16(2), endianness: .little)
        payload.writeInteger(configuration.serverID, endianness: .little)
        return payload
    }
}
