import ClusterCore
import NIOCore
import NIOPosix
import Testing

@testable import Proxy

@Suite("Dead TCP connections") struct TCPKeepaliveTests {
    /// Linux gives up after a quarter of an hour by default.
    @Test("A connection to a database ends when its host is silent for seconds")
    func silence() async throws {
        let group = MultiThreadedEventLoopGroup.singleton
        let server = try await ServerBootstrap(group: group).bind(host: "127.0.0.1", port: 0).get()
        let address = BackendAddress.tcp(host: "127.0.0.1", port: try #require(server.localAddress?.port))
        let channel = try await DirectBackendDialler().connect(to: address, on: group.next()) {
            $0.eventLoop.makeSucceededVoidFuture()
        }.get()
        let (userTimeout, keepIdle) = (NIOBSDSocket.Option(rawValue: 18), NIOBSDSocket.Option(rawValue: 4))
        #expect(try await channel.getOption(.tcpOption(userTimeout)).get() == 8_000)
        #expect(try await channel.getOption(.tcpOption(keepIdle)).get() == 5)
        try await channel.close()
        try await server.close()
    }
}
