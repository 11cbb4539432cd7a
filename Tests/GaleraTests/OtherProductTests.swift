import Config
import NIOCore
import NIOPosix
import Testing
import WANLink

@testable import Galera

/// Answers as a MySQL server does: it accepts any login, and knows none of MariaDB's session variables.
private final class MySQLImitation: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer
    private let comment: String

    init(comment: String) { self.comment = comment }

    func channelActive(context: ChannelHandlerContext) {
        let capabilities: [UInt8] = [0x01, 0x82, 45, 2, 0, 0x08, 0, 21]
        let tail = Array("123456789012\0mysql_native_password\0".utf8)
        let head = Array("\n8.4.3\0\u{1}\0\0\012345678\0".utf8)
        send([head + capabilities + [UInt8](repeating: 0, count: 10) + tail], from: 0, context)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let packet = Array(unwrapInboundIn(data).readableBytesView)
        let text = String(decoding: packet.dropFirst(4), as: UTF8.self)
        func texts(_ values: [String]) -> [UInt8] { values.flatMap { [UInt8($0.utf8.count)] + $0.utf8 } }
        var answer: [[UInt8]] = [[0, 0, 0, 2, 0, 0, 0]]
        if text.contains("idle_transaction_timeout") {
            answer = [[0xFF, 0xA9, 0x04] + "#HY000Unknown system variable 'idle_transaction_timeout'".utf8]
        } else if text.contains("@@version_comment") {
            let column = texts(["def", "", "", "", "c", ""]) + [12, 45, 0, 0, 1, 0, 0, 253, 0, 0, 0, 0, 0]
            let end: [UInt8] = [0xFE, 0, 0, 2, 0]
            answer = [[3], column, column, column, end, texts(["0", "8.4.3", comment]), end]
        }
        send(answer, from: packet[3] + 1, context)
    }

    private func send(_ payloads: [[UInt8]], from sequence: UInt8, _ context: ChannelHandlerContext) {
        var packets = ByteBuffer()
        for (index, payload) in payloads.enumerated() {
            packets.writeBytes([UInt8(payload.count), 0, 0, sequence + UInt8(index)])
            packets.writeBytes(payload)
        }
        context.channel.writeAndFlush(packets, promise: nil)
    }
}

@Suite struct OtherProductTests {
    @Test(arguments: [("MySQL Community Server - GPL", "MySQL"), ("Percona XtraDB Cluster (GPL)", "Percona Server")])
    func aServerThatIsNotMariaDBIsRefusedByName(comment: String, product: String) async throws {
        let server = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { $0.pipeline.addHandler(MySQLImitation(comment: comment)) }
            .bind(host: "127.0.0.1", port: 0).get()
        defer { server.close(promise: nil) }
        let address = PeerAddress(host: "127.0.0.1", port: try #require(server.localAddress?.port))
        let login = try SQLLogin(user: "root", password: "", encryptedAs: Configuration())
        let error = #expect(throws: (any Error).self) {
            try BridgeCheckReport(from: address, login: login, number: nil)
        }
        #expect("\(try #require(error))".contains("is \(product) 8.4.3, and WolfScale works only with MariaDB"))
    }
}
