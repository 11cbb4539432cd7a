import ClusterCore
import LabSupport
import NIOCore
import NIOPosix
import Testing

@testable import WANLink

/// Node 2 can dial node 1, but not the other way round.
@Suite(.timeLimit(.minutes(5))) struct CallbackTests {
    enum Firewall: CaseIterable {
        case drops, rejects
        /// Behind NAT, the private address of node 2 belongs to another host here.
        case leadsElsewhere
    }

    @Test(arguments: Firewall.allCases, [false, true])
    func messagesRequestsAndTunnelsWorkInTheClosedDirection(firewall: Firewall, tls: Bool) async throws {
        let (database, dropping) = (try await FakeDatabase.start(.echoes), try DroppingPort())
        let authority = tls ? try TestAuthority() : nil
        let security = try (1...3).map { try authority?.security("node-\($0)") }
        let open = try await TestNode.start(1) { $0.security = security[0] }
        let hidden = try await TestNode.start(2, delegate: RecordingDelegate(database: .database(database.address))) {
            $0.security = security[1]
        }
        let stranger = try await TestNode.start(3) { $0.security = security[2] }
        let address = [.drops: dropping.address, .rejects: "127.0.0.1:1"][firewall as Firewall] ?? stranger.address
        try await open.setPeers([2: address])
        try await hidden.setPeers([1: open.address])
        try await open.delegate.wait { $0.connected == [NodeNumber(2)] }
        #expect(try await open.onLoop { $0.linkState(of: NodeNumber(2))?.usesCallbacks } == true)
        #expect(try await hidden.onLoop { $0.linkState(of: NodeNumber(1))?.usesCallbacks } == false)

        try await open.sendControl("vote", to: 2)
        #expect(try await open.onLoop { $0.sendBulk(ByteBuffer(repeating: 7, count: 300_000), to: NodeNumber(2)) })
        try await hidden.delegate.wait { $0.control == ["1: vote"] && $0.bulkBytes == 300_000 }
        let answer = try await open.onLoop {
            $0.request(ByteBuffer(string: "hi"), address: address, timeout: .seconds(60))
        }
        #expect(try await answer.get() == ByteBuffer(string: "hi"))
        let client = try await TunnelClient(from: open, to: 2)
        client.send(ByteBuffer(repeating: 3, count: 2 << 20))
        try await client.notes.wait { $0.bytesIn == FakeDatabase.greeting.utf8.count + 2 << 20 }
        try await client.close()
        #expect(!hidden.log.lines.contains { $0.hasPrefix("warning") }, "\(hidden.log.lines)")
        for node in [open, hidden, stranger] { try await node.close() }
        try await database.close()
    }

    @Test func aRefusalFromBeforeThePeerHadStartedDoesNotReverseTheLink() async throws {
        let (first, late) = (try await TestNode.start(1), try await TestNode.start(2))
        try await late.onLoop { $0.setDelegate(nil) }
        let relay = try TCPRelay(to: ("127.0.0.1", late.network.localPort), line: Line(delay: .milliseconds(300)))
        defer { relay.close() }
        try await first.setPeers([2: "127.0.0.1:\(relay.port)"])
        // The refusal is still in flight when the peer's own connection arrives.
        try await late.log.wait(for: "refused a control connection")
        try await late.onLoop { $0.setDelegate(late.delegate) }
        try await late.setPeers([1: first.address])
        try await first.delegate.wait { $0.connected == [NodeNumber(2)] }
        #expect(try await first.onLoop { $0.linkState(of: NodeNumber(2))?.usesCallbacks } == false)
        for node in [first, late] { try await node.close() }
    }

    @Test func aHostThatHasNotJoinedAsksThroughAnInvitationButAMemberDoesNot() async throws {
        let dropping = try DroppingPort()
        let (member, joiner) = (try await TestNode.start(1), try await TestNode.start(nil))
        try await joiner.onLoop { $0.setDelegate(nil) }
        let answer = try await joiner.onLoop {
            $0.request(ByteBuffer(string: "join"), address: dropping.address, timeout: .seconds(60))
        }
        let invited = try #require(PeerAddress(joiner.address))
        try await member.onLoop { $0.invite([invited], as: "node-1", at: dropping.address) }
        #expect(try await answer.get() == ByteBuffer(string: "join"))
        try await joiner.onLoop { $0.setDelegate(joiner.delegate) }
        #expect(try await joiner.onLoop { $0.invitationRoute(to: dropping.address) == nil })
        for node in [member, joiner] { try await node.close() }
    }

    @Test func aCallbackThatNobodyAskedForIsClosed() async throws {
        let node = try await TestNode.start(1)
        let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: "127.0.0.1", port: node.network.localPort).get()
        try await channel.writeAndFlush(CallbackPreamble.random().bytes)
        try await channel.closeFuture.get()
        #expect(node.delegate.notes.hellos.isEmpty)
        try await node.close()
    }
}
