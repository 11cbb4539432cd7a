import Foundation
import LabSupport
import MariaDBClient
import NIOCore
import Proxy
import Testing

/// Logins that only the database can check.
@Suite("Logins that are passed on", .serialized) struct RelayedLoginTests {
    private func withServer(_ body: (MariaDBServer) async throws -> Void) async throws {
        let options = SharedServer.options + ["--plugin-load-add=auth_ed25519"]
        try await MariaDBServer.withServer(id: 17, options: options) { server in
            try await ProxyFixture.makeAccounts(server)
            try await server.sql(
                """
                CREATE USER ed@'%' IDENTIFIED VIA ed25519 USING PASSWORD('\(ProxyFixture.password)')
                    OR unix_socket AS '\(NSUserName())';
                GRANT ALL ON shop.* TO ed@'%'
                """)
            try await body(server)
        }
    }

    @Test("A client that does not answer the database's question loses its place")
    func silence() async throws {
        try await withServer { server in
            // The database itself is more patient than this test.
            try await server.sql("SET GLOBAL connect_timeout = 3600")
            try await ProxyFixture.with(leader: server) {
                $0.loginTimeout = .seconds(1)
            } _: { fixture in
                let client = try RawClient(port: fixture.port)
                // The question is no OK.
                await #expect(throws: LabError.self) { try await client.login(as: "ed") }
                try await MariaDBServer.eventually("its place is free") { fixture.proxy.connectionCount == 0 }
                withExtendedLifetime(client) {}
            }
        }
    }

    @Test("A wrong password is refused, although the database would let the proxy's own user in")
    func socketOfTheAgent() async throws {
        try await withServer { server in
            try await ProxyFixture.with(view: ProxyFixture.local(server)) { fixture in
                var configuration = fixture.configuration
                configuration.user = "ed"
                try await withSession(configuration) { session throws(SQLError) in try session.ping() }
                configuration.password = "wrong"
                let wrong = configuration
                await #expect(throws: SQLError.self) {
                    try await withSession(wrong) { session throws(SQLError) in try session.ping() }
                }
            }
        }
    }
}
