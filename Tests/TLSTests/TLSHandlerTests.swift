import ClusterCore
import Cryptography
import LabSupport
import NIOCore
import NIOEmbedded
import TLS
import Testing

/// One end of a connection, and what it has heard.
private final class End: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    let channel = EmbeddedChannel()
    let tls: TLSHandler
    private(set) var received: [UInt8] = []
    private(set) var errors: [String] = []
    private(set) var isEstablished = false
    private(set) var inputEnds = 0

    init(_ tls: TLSHandler) throws {
        self.tls = tls
        try channel.pipeline.syncOperations.addHandlers(tls, self)
        try channel.connect(to: SocketAddress(ipAddress: "192.0.2.7", port: 1)).wait()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        received += unwrapInboundIn(data).readableBytesView
    }
    func errorCaught(context: ChannelHandlerContext, error: any Error) { errors.append("\(error)") }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is TLSHandler.HandshakeCompleted { isEstablished = true }
        if case ChannelEvent.inputClosed = event { inputEnds += 1 }
    }

    @discardableResult
    func send(_ text: String) -> EventLoopFuture<Void> { channel.writeAndFlush(ByteBuffer(string: text)) }

    /// What it has sent since the last look.
    func sent() throws -> [UInt8] {
        var bytes: [UInt8] = []
        while let part = try channel.readOutbound(as: ByteBuffer.self) { bytes += part.readableBytesView }
        return bytes
    }

    func hear(_ bytes: some Collection<UInt8>) {
        guard channel.isActive, !bytes.isEmpty else { return }
        channel.pipeline.fireChannelRead(ByteBuffer(bytes: bytes))
        channel.pipeline.fireChannelReadComplete()
    }
}

private struct Line {
    let client: End
    let server: End

    init(client: TLSContext, server: TLSContext, host: String? = nil) throws {
        self.client = try End(TLSHandler(dialling: host, with: client))
        self.server = try End(TLSHandler(accepting: server))
    }

    /// Carries bytes in both directions, in the pieces that `network` makes of them, until both ends are silent.
    func settle(network: ([UInt8]) -> [ArraySlice<UInt8>] = { [$0[...]] }) throws {
        while case let (up, down) = (try client.sent(), try server.sent()), !(up.isEmpty && down.isEmpty) {
            for piece in network(up) { server.hear(piece) }
            for piece in network(down) { client.hear(piece) }
        }
    }
}

/// An authority, and a certificate that it has signed.
private struct Party {
    let authority: TrustedCAs
    let identity: TLSIdentity

    init(named names: String = "DNS:db1.example") throws {
        let files = try TestCertificates(host: names)
        defer { files.remove() }
        authority = .only(try Certificate.all(inFile: files.ca))
        identity = try TLSIdentity(certificateFile: files.certificate, keyFile: files.key)
    }

    func context(trusting trust: TLSContext.Trust) throws -> TLSContext {
        try TLSContext(identity, trusting: trust, from: .v12)
    }

    func line() throws -> Line {
        let mutual = try context(trusting: .signed(by: authority))
        return try Line(client: mutual, server: mutual)
    }
}

private func anonymous(trusting trust: TLSContext.Trust) throws -> TLSContext {
    try TLSContext(nil, trusting: trust, from: .v12)
}

@Suite struct TLSHandlerTests {
    @Test(arguments: 1...8 as ClosedRange<UInt64>) func bytesArriveWholeHoweverTheNetworkCutsThem(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let line = try Party().line()
        var written: [UInt8] = []
        var confirmed: [Int] = []
        for index in 0..<60 {
            let size = [0, 1, 100, 16_383, 16_384, 16_385, 70_000].randomElement(using: &random)!
            let bytes = (0..<size).map { UInt8(truncatingIfNeeded: $0 &* 31 &+ index) }
            written += bytes
            line.client.channel.write(ByteBuffer(bytes: bytes)).assumeIsolated().whenSuccess { confirmed.append(index) }
            guard index == 59 || Bool.random(using: &random) else { continue }
            line.client.channel.flush()
            try line.settle { bytes in
                let step = [1, 5, 1_400, 20_000, 1 << 20].randomElement(using: &random)!
                let size = max(step, bytes.count / 500)
                return stride(from: 0, to: bytes.count, by: size).map { bytes[$0...].prefix(size) }
            }
        }
        #expect(line.server.received == written && line.server.errors.isEmpty)
        #expect(confirmed == Array(0..<60))
    }

    @Test func aChangedBitNeverChangesWhatIsRead() throws {
        let party = try Party()
        var random = SplitMix64(seed: 7)
        let text = String(repeating: "secret ", count: 300)
        for _ in 0..<300 {
            let line = try party.line()
            line.client.send(text)
            var place = Int.random(in: 0..<3_500, using: &random)
            try line.settle { bytes in
                var bytes = bytes
                if bytes.indices.contains(place) { bytes[place] ^= 1 << UInt8.random(in: 0..<8, using: &random) }
                place -= bytes.count
                return [bytes[...]]
            }
            #expect(line.server.received.isEmpty || line.server.received == Array(text.utf8))
            #expect(line.server.errors.isEmpty || !line.server.channel.isActive, "a failure closes the channel")
        }
    }

    @Test func aClientSendsNothingToAServerThatItDoesNotBelieve() throws {
        let (own, other) = (try Party(named: "DNS:db1.example,DNS:*.db.example"), try Party(named: "IP:192.0.2.7"))
        // Its common name is "api".
        let named = try Party(named: "IP:192.0.2.99")
        let cases: [(server: Party, trust: TLSContext.Trust, host: String?, verificationError: String?)] = [
            (own, .anybody, nil, nil),
            (own, .signed(by: own.authority), "elsewhere.example", nil),
            (own, .signed(by: other.authority), nil, "is not trusted"),
            (own, .signed(by: .system()), nil, "is not trusted"),
            (own, .signedForHost(by: own.authority), "DB1.example.", nil),
            (own, .signedForHost(by: own.authority), "a.db.example", nil),
            (own, .signedForHost(by: own.authority), "a.b.db.example", "does not name a.b.db.example or 192.0.2.7"),
            (own, .signedForHost(by: own.authority), nil, "does not name 192.0.2.7"),
            (own, .signedForHost(by: other.authority), "db1.example", "is not trusted"),
            (other, .signedForHost(by: other.authority), nil, nil),
            (other, .signedForHost(by: other.authority), "db1.example", nil),
            (named, .signedForHost(by: named.authority), "api", "does not name api or"),
            (own, .judged { $0.count == 1 ? nil : "more than was given" }, nil, nil),
            (own, .judged { _ in "not this one" }, nil, "not this one"),
        ]
        for (index, (server, trust, host, verificationError)) in cases.enumerated() {
            let line = try Line(
                client: anonymous(trusting: trust), server: server.context(trusting: .anybody), host: host)
            var isSent: Bool?
            line.client.send("password").assumeIsolated().whenComplete { isSent = (try? $0.get()) != nil }
            try line.settle { bytes in
                #expect(!bytes.contains(Array("password".utf8)))
                return [bytes[...]]
            }
            #expect(isSent == (verificationError == nil), "case \(index): \(line.client.errors)")
            #expect(line.server.received == (verificationError == nil ? Array("password".utf8) : []), "case \(index)")
            if let verificationError {
                #expect(line.client.errors.joined().contains(verificationError), "\(line.client.errors)")
            }
        }
    }

    @Test func aServerReadsNothingFromAClientThatItDoesNotBelieve() throws {
        let (own, other) = (try Party(), try Party())
        let (member, stranger) = (try own.context(trusting: .anybody), try other.context(trusting: .anybody))
        let nobody = try anonymous(trusting: .anybody)
        let (closed, open) = (
            TLSContext.Trust.signed(by: own.authority), TLSContext.Trust.signedOrNone(by: own.authority)
        )
        for (index, (trust, client, isLetIn)) in [
            (closed, member, true), (closed, stranger, false), (closed, nobody, false),
            (open, member, true), (open, stranger, false), (open, nobody, true),
        ].enumerated() {
            let line = try Line(client: client, server: own.context(trusting: trust))
            line.client.send("hello")
            try line.settle()
            #expect(line.server.received.isEmpty != isLetIn && line.server.isEstablished == isLetIn, "case \(index)")
            #expect(line.client.errors.isEmpty == isLetIn, "case \(index): the client is told")
            let expected = isLetIn && client === member ? own.identity.certificate : nil
            #expect(line.server.tls.peerCertificate == expected, "case \(index)")
        }
    }

    @Test func aServerShowsACertificateWithSHA1AndTheClientDecides() throws {
        let files = try TestCertificates()
        defer { files.remove() }
        let signing = "openssl x509 -req -sha1 -in api.csr -CA ca.pem -CAkey ca.key -out api.pem"
        try Lab.run("sh", ["-c", "cd '\(files.folder)' && \(signing)"])
        let identity = try TLSIdentity(certificateFile: files.certificate, keyFile: files.key)
        let server = try TLSContext(identity, trusting: .anybody, from: .v12)
        for (trust, accepts) in [(TLSContext.Trust.anybody, true), (.signed(by: .path(files.ca)), false)] {
            let line = try Line(client: anonymous(trusting: trust), server: server)
            try line.settle()
            #expect(line.client.isEstablished == accepts, "\(line.client.errors)")
        }
    }

    @Test func plainTextIsNeverTakenForDecrypted() throws {
        let party = try Party()
        for isEstablished in [false, true] {
            let line = try party.line()
            if isEstablished { try line.settle() }
            line.server.hear("DROP TABLE orders".utf8)
            #expect(line.server.received.isEmpty && line.server.errors.count == 1 && !line.server.channel.isActive)
        }
    }

    @Test func aGoodbyeEndsTheConnectionAfterItsLastBytes() throws {
        let line = try Party().line()
        try line.settle()
        line.client.send("last")
        line.client.channel.close(promise: nil)
        #expect(!line.client.channel.isActive, "nothing waits for the other side")
        #expect(throws: ChannelError.self) { try line.client.send("more").wait() }
        try line.settle()
        #expect(line.server.received == Array("last".utf8) && line.server.errors.isEmpty)
        #expect(!line.server.channel.isActive)
    }

    @Test func aHalfClosedConnectionStillAnswers() throws {
        let line = try Party().line()
        try line.server.channel.setOption(.allowRemoteHalfClosure, value: true).wait()
        try line.settle()
        line.client.channel.close(promise: nil)
        try line.settle()
        line.server.channel.pipeline.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
        #expect(line.server.inputEnds == 1)
        try line.server.send("answer").wait()
        #expect(try line.server.sent().count > "answer".count)
    }

    @Test func anEndInTheHandshakeIsAnError() throws {
        let line = try Party().line()
        let write = line.client.send("early")
        line.client.channel.pipeline.fireChannelInactive()
        #expect(line.client.errors == ["\(TLSError.closedInHandshake)"])
        #expect(throws: TLSError.self) { try write.wait() }
    }
}
