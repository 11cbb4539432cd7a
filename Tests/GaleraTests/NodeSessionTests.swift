import LabSupport
import MariaDBClient
import Testing

@testable import DataTransfer
@testable import Platform

/// The sessions that a bridge opens at a node, on a real server.
@Suite struct NodeSessionTests {
    @Test func aFailedLoginLeavesThePacketLimitAsItWas() async throws {
        let options = ["--sql-mode=ORACLE,EMPTY_STRING_IS_NULL"]
        try await MariaDBServer.withServer(id: 1, options: options) { server in
            let login = server.login()
            try await BlockingThread.run("test") {
                try Self.openLargeSessions(login)
            }
        }
    }

    private static func openLargeSessions(_ login: SQLConfiguration) throws {
        let observer = try SQLSession(login)
        try observer.query("SET GLOBAL max_allowed_packet = 1048576")
        let large = try MaxAllowedPacketConnector.open(login)
        #expect(try large.query("SELECT @@session.max_allowed_packet").scalar == "1073741824")
        #expect(try observer.query("SELECT @@global.max_allowed_packet").scalar == "1048576")
        var failing = login
        failing.initStatements = ["SET nonsense = 1"]
        #expect(throws: SQLError.self) { try MaxAllowedPacketConnector.open(failing) }
        #expect(try observer.query("SELECT @@global.max_allowed_packet").scalar == "1048576")
    }

    @Test func requiredTLSDoesNotFallBackToPlainText() async throws {
        try await MariaDBServer.withServer(id: 1, options: ["--skip-ssl"]) { server in
            let login = SQLConfiguration(
                address: .tcp(host: "127.0.0.1", port: server.port), user: "root", tls: .init(verifiesServer: false))
            let failure = await error { try await withSession(login) { _ in } }
            #expect(failure?.errno == 2026, "\(String(describing: failure))")
        }
    }
}
