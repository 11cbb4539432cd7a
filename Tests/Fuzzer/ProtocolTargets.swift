import ClusterCore
import NIOCore
import Statements

@testable import API
@testable import MariaDBWire
@testable import Proxy
@testable import WANLink

/// What clients and servers send to the proxy and the relay.
enum ClientProtocolTarget: FuzzTarget {
    nonisolated(unsafe) private static let zlib = ZlibStreamPool()
    private static let credentials = MariaDBCredentials(user: "u", password: "p")

    static func seeds(transactions: [ByteBuffer]) -> [ByteBuffer] {
        var (greeting, login, header) = (ByteBuffer(), ByteBuffer(), ByteBuffer())
        MySQLServerHandshake(credentials, serverVersion: "10.11.19", connectionID: 1).greeting.write(to: &greeting)
        HandshakeResponse(
            capabilities: [.protocol41, .secureConnection, .pluginAuthentication, .connectWithDatabase], user: "u",
            authentication: Array(1...20), plugin: NativePassword.plugin
        ).write(to: &login)
        ProxyProtocolHeader(ends: nil).write(to: &header)
        let rows = TextResultSet(columns: ["a", "b"], rows: [["1", nil]]).payloads.map { $0.framed() }
        let statements =
            transactions.compactMap(BinlogDDLStatement.init).map(\.text) + [
                "SET @a = 1, SESSION sql_mode = ''", "SELECT /*!50000 1 */ FROM t FOR UPDATE",
                "SELECT binlog_gtid_pos('b', 4)",
            ]
        return [
            greeting, login, header, ByteBuffer(joining: rows),
            ByteBuffer(string: "PROXY TCP4 10.0.0.1 10.0.0.2 1 2\r\n"),
        ]
            + statements.map { ByteBuffer(string: "\u{3}" + $0) }
    }

    static func run(_ input: ByteBuffer) {
        var client = MySQLClientHandshake(credentials)
        var server = MySQLServerHandshake(credentials, serverVersion: "10.11.19", connectionID: 1)
        var (reader, commands) = (QueryResponseReader(), ReplicaCommandResponder(serverID: 3))
        for payload in [input] + input.reads {
            _ = (try? client.receive(MySQLPacket(sequence: 0, payload: payload)), try? server.receive(payload))
            _ = (try? reader.receive(payload), commands.receive(payload, unixTime: 0))
        }
        var rest = input
        _ = try? ProxyProtocolHeader.read(from: &rest, isAllowed: true)
        var (packets, plain) = (MySQLPacketDecoder(payloadBytesMax: 1_000), input)
        while (try? packets.next(from: &plain)) != nil {}
        var (inflater, numbers, packed) = (CompressedPacketDecoder(tools: zlib), CompressedPacketSequence(), input)
        while (try? inflater.next(from: &packed, numbers: &numbers, plainBytesMax: 65_536)) != nil {}
        input.withUnsafeReadableBytes { bytes in
            let statement = UnsafeRawBufferPointer(rebasing: bytes.dropFirst())
            _ = StatementClassifier.summarize(statement, dialect: SQLDialect(rawValue: (bytes.first ?? 0) & 3))
            let text = String(decoding: statement, as: UTF8.self)
            _ = (NondeterministicDDL(text), LateCheckedDDL(text, dialect: [], serverVersion: 101_119))
            for kind: MySQLResponseKind in [.results, .prepared, .rows, .fields, .onePacket] {
                let capabilities = MySQLCapabilities(
                    rawValue: bytes.count % 2 == 0 ? .max : MySQLCapabilities.protocol41.rawValue)
                var (scanner, start) = (MySQLResponseScanner(kind, capabilities: capabilities, digestsColumns: true), 0)
                while start < bytes.count, case let end = scanner.scan(bytes, from: start).end, end > start {
                    start = end
                }
            }
        }
    }
}

/// The frames between members, and their payloads.
enum PeerFrameTarget: FuzzTarget {
    static func seeds(transactions: [ByteBuffer]) -> [ByteBuffer] {
        let position = RaftLogPosition(lsn: LSN(7), term: Term(2))
        let messages: [RaftMessage] = [
            .voteRequest(VoteRequest(round: Term(3), isPreVote: true, last: position, overridesLeader: false)),
            .voteReply(VoteReply(term: Term(2), round: Term(3), isPreVote: false, refusal: nil)),
            .appendReply(
                AppendReply(
                    term: Term(2),
                    verdict: .rejected(prev: LSN(7), runs: [.init(first: LSN(1), term: Term(1))], last: LSN(5)))),
            .heartbeat(RaftHeartbeat(term: Term(2), commit: LSN(7), sentAt: .zero, trustedUntil: .zero)),
        ]
        let payloads = messages.map(RaftMessageCodec.encode) + transactions.prefix(1)
        return payloads
            + payloads.map { payload in
                var frame = ByteBuffer()
                PeerFrameHeader.write(type: .control, parts: [payload], to: &frame)
                return frame.readableBytes > payload.readableBytes ? frame : ByteBuffer(joining: [frame, payload])
            }
    }

    static func run(_ input: ByteBuffer) {
        var frames = PeerFrameDecoder(frameBytesMax: 2_048)
        reading: for read in input.reads {
            frames.append(read)
            do { while try frames.next() != nil {} } catch { break reading }
        }
        var (hello, reply) = (input, input)
        _ = (try? PeerHello(from: &hello), try? PeerHelloReply(from: &reply))
        _ = (try? RaftMessageCodec.decode(input), try? BulkLinkFrameHeader(input, rawBytesMax: 1 << 20))
    }
}

/// The bodies of HTTP requests.
enum JSONTarget: FuzzTarget {
    static func seeds(transactions: [ByteBuffer]) -> [ByteBuffer] {
        [
            #"{"table": "shop.users", "values": {"id": 1, "name": "\u00e9\ud83d\ude00", "photo": {"base64": "AA=="}}}"#,
            #"{"table": "t", "set": {"price": -1.5e3, "tags": [true, null]}, "where_key": {"id": 18446744073709551615}}"#,
            #"{"operations": [{"sql": "UPDATE t SET a = ?", "params": [1.25], "expect_rows": 1}, {"delete": {"table": "t", "where_key": {"a": null}}}]}"#,
            #"{"sql": "SELECT ?", "params": ["a"], "after": "0-1-5", "consistency": "fresh", "max_rows": 5}"#,
            #"{"ddl": "CREATE /*!50017 DEFINER=a@b*/ TRIGGER x BEFORE INSERT ON t FOR EACH ROW BEGIN SET @a = 1; END;"}"#,
        ].map { ByteBuffer(string: $0) }
    }

    static func run(_ input: ByteBuffer) {
        guard let value = try? JSONParser.parse(input) else { return }
        precondition(
            (try? JSONParser.parse(ByteBuffer(string: value.text))) == value, "a value does not survive its text")
        for kind in APIWriteRequest.WriteKind.allCases { _ = try? APIWriteRequest(kind, body: value) }
        _ = (try? APIQueryRequest(value), value.canonicalText)
    }
}
