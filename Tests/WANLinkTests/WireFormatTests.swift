import ClusterCore
import LabSupport
import NIOCore
import Testing

@testable import WANLink

/// What members say to each other, byte for byte.
@Suite struct WireFormatTests {
    private static let prev = RaftLogPosition(lsn: LSN(40), term: Term(6))
    private static let (second, third) = (Instant(nanoseconds: 2), Instant(nanoseconds: 3))

    private static let messages: [(RaftMessage, String)] = [
        (
            .voteRequest(VoteRequest(round: Term(7), isPreVote: true, last: prev, overridesLeader: false)),
            "0101 0000000000000007 01 0000000000000028 0000000000000006 00"
        ),
        (
            .voteReply(VoteReply(term: Term(7), round: Term(8), isPreVote: false, refusal: .logIsBehind)),
            "0102 0000000000000007 0000000000000008 00 02"
        ),
        (
            .append(AppendEntries(term: Term(7), prev: prev, batches: [], commit: LSN(39))),
            "0103 0000000000000007 0000000000000028 0000000000000006 0000000000000027 00000000"
        ),
        (
            .appendReply(AppendReply(term: Term(7), verdict: .accepted(durable: LSN(41), received: LSN(42)))),
            "0104 0000000000000007 00 0000000000000029 000000000000002a"
        ),
        (
            .appendReply(
                AppendReply(
                    term: Term(7),
                    verdict: .rejected(
                        prev: LSN(40), runs: [RaftTermStart(first: LSN(30), term: Term(5))], last: LSN(38)))),
            "0104 0000000000000007 01 0000000000000028 0000000000000026 0001 000000000000001e 0000000000000005"
        ),
        (
            .heartbeat(RaftHeartbeat(term: Term(7), commit: LSN(40), sentAt: second, trustedUntil: third)),
            "0105 0000000000000007 0000000000000028 0000000000000002 0000000000000003"
        ),
        (
            .heartbeatReply(
                RaftHeartbeatReply(
                    term: Term(7), sentAt: second, durable: LSN(40), received: LSN(41), mayLead: true, clock: third)),
            "0106 0000000000000007 0000000000000002 0000000000000028 0000000000000029 01 0000000000000003"
        ),
        (.timeoutNow(TimeoutNow(term: Term(7))), "0107 0000000000000007"),
    ]

    @Test(arguments: messages) func ofRaft(message: RaftMessage, recorded: String) throws {
        try Recorded.check(
            message, recorded, write: { $1 = RaftMessageCodec.encode($0) },
            read: { try RaftMessageCodec.decode($0).message })
    }

    @Test func batchesInAnAppend() throws {
        let head = AppendEntries(term: Term(7), prev: Self.prev, batches: [], commit: LSN(39))
        try Recorded.check(
            [ByteBuffer(string: "ab")],
            "0103 0000000000000007 0000000000000028 0000000000000006 0000000000000027 00000001 00000002 6162",
            write: { for part in RaftMessageCodec.encodeAppend(head, batches: [$0]) { $1.writeImmutableBuffer(part) } },
            read: { try RaftMessageCodec.decode($0).batches })
    }

    @Test func greetings() throws {
        let features = PeerProtocolFeatures(rawValue: 0b1111)
        var hello = PeerHello(
            purpose: .bulk, clusterID: "c1", number: NodeNumber(2), id: "db2", to: NodeNumber(1),
            stream: BulkStreamID(session: 9, index: 1, count: 4))
        (hello.protocols, hello.features) = (1...1, features)
        try Recorded.check(
            hello, "0001 0001 000000000000000f 02 0002 0001 0002 6331 0003 646232 0000000000000009 01 04",
            write: { $0.write(to: &$1) }, read: { try PeerHello(from: &$0) })
        try Recorded.check(
            PeerHelloReply(protocolVersion: 1, features: features, number: NodeNumber(1), id: "db1"),
            "0001 000000000000000f 0001 0003 646231", write: { $0.write(to: &$1) },
            read: { try PeerHelloReply(from: &$0) })
        #expect(PeerHello.supportedProtocols.contains(1), "members of the release before speak no other one")
        #expect(PeerProtocolFeatures.supported.isSuperset(of: features), "members of the release before need them")
    }

    @Test func frames() throws {
        try Recorded.check(
            PeerFrame(type: .control, payload: ByteBuffer(string: "ab")), "574c 01 06 00000000 00000002 9c50d32f 6162",
            write: {
                PeerFrameHeader.write(type: $0.type, parts: [$0.payload], to: &$1)
                $1.writeImmutableBuffer($0.payload)
            },
            read: {
                var decoder = PeerFrameDecoder(frameBytesMax: 100)
                decoder.append($0)
                return try #require(try decoder.next())
            })
        try Recorded.check(
            cases: PeerFrameType.self,
            "hello=1 welcome=2 refusal=3 ping=4 pong=5 control=6 bulk=7 request=8 response=9 credit=10 opened=11 data=12"
                // Only members that offer the feature `callbacks` are sent this one.
                + " callback=13"
        )
        // Only members whose reports have `apiByLink` are asked for `api`, and only hosts in `link.invite` get an invitation.
        try Recorded.check(
            cases: PeerConnectionPurpose.self, "control=1 bulk=2 request=3 tunnel=4 copy=5 api=6 seed=7 invitation=8")
    }

    @Test func bulk() throws {
        try Recorded.check(
            BulkLinkFrameHeader(sequence: 5, form: .zstd, cost: 100, rawBytes: 9, content: ByteBuffer(string: "ab")),
            "0000000000000005 01 00000064 00000009 6162",
            write: {
                $1 = BulkLinkFrameHeader.header(
                    sequence: $0.sequence, form: $0.form, cost: $0.cost, rawBytes: $0.rawBytes)
                $1.writeImmutableBuffer($0.content)
            }, read: { try BulkLinkFrameHeader($0, rawBytesMax: 100) })
        try Recorded.check(
            FlowCreditMessage(limit: 4_096, obstacle: "slow"), "0000000000001000 0004 736c6f77",
            write: { $0.write(to: &$1) }, read: { try FlowCreditMessage(from: &$0) })
    }

    /// The second piece refers to the first.
    @Test func compressedPieces() throws {
        let decompressor = try StreamDecompressor()
        for (text, recorded) in [
            ("first and only once, ", "28b52ffd0060a80000666972737420616e64206f6e6c79206f6e63652c20"),
            ("first and only once, again", "5c000028616761696e0100f84d20"),
        ] {
            try Recorded.check(
                ByteBuffer(string: text), recorded, write: nil,
                read: { try decompressor.decompress($0, rawBytes: text.utf8.count) })
        }
    }
}
