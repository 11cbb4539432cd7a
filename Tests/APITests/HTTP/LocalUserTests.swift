import Glibc
import NIOCore
import NIOPosix
import Testing

@testable import API

@Suite struct LocalUserTests {
    @Test func theKernelKnowsWhoseConnectionItIs() async throws {
        let group = MultiThreadedEventLoopGroup.singleton
        let accepted = group.next().makePromise(of: (any Channel).self)
        let server = try await ServerBootstrap(group: group).childChannelOption(.allowRemoteHalfClosure, value: true)
            .childChannelInitializer { channel in channel.eventLoop.makeCompletedFuture { accepted.succeed(channel) } }
            .bind(host: "127.0.0.1", port: 0).get()
        defer { server.close(promise: nil) }
        let client = try await ClientBootstrap(group: group).connect(to: #require(server.localAddress)).get()
        let channel = try await accepted.futureResult.get()
        defer { channel.close(promise: nil) }
        #expect(await SocketPeerUser(of: channel) == SocketPeerUser(uid: geteuid()))
        try await client.close()
        #expect(SocketPeerUser(uid: 0).name == "root")
    }

    @Test func webServersAreKnownByTheProgramsOfTheirUser() {
        let host = ReverseProxyDetector(programs: [
            0: ["nginx"], 33: ["nginx", "php-fpm8.2"], 99: ["haproxy"], 1_000: ["curl"],
        ])
        func passesOn(_ user: uid_t?, closes: Bool) -> Bool {
            host.isProxy(as: user.map { SocketPeerUser(uid: $0) }, closes: closes)
        }
        #expect(passesOn(99, closes: false) && passesOn(33, closes: true) && passesOn(nil, closes: false))
        #expect(!passesOn(33, closes: false), "PHP beside nginx")
        #expect(!passesOn(0, closes: true) && !passesOn(1_000, closes: true))
        #expect(!ReverseProxyDetector(programs: [1_000: ["curl"]]).isProxy(as: nil, closes: true))
    }
}
