import LabSupport
import MariaDBClient
import Reconciler
import Testing

@testable import DataTransfer
@testable import Galera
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

    @Test func namesSurviveTheServersCharacterSetAndPadding() async throws {
        let options = [
            "--skip-character-set-client-handshake", "--character-set-server=latin1",
            "--sql-mode=PAD_CHAR_TO_FULL_LENGTH",
        ]
        try await MariaDBServer.withServer(id: 1, options: options) { server in
            let enabled = try await BlockingThread.run("test") { [login = server.login()] in
                let session = try SQLSession(login)
                try session.query("CREATE DATABASE `日本`")
                try session.query("CREATE EVENT `日本`.e ON SCHEDULE EVERY 1 DAY DISABLE DO DO 1")
                _ = try EventSchedulerControl.enableEvents(session) { _, _ in true }
                return try session.query("SELECT HEX(RTRIM(db)) FROM mysql.event WHERE status = 'ENABLED'").scalar
            }
            #expect(enabled == "E697A5E69CAC")
        }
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
