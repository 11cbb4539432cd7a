import NIOCore
import Testing

@testable import MariaDBWire

@Suite struct TLSLoginTests {
    private let credentials = MariaDBCredentials(user: "relay", password: "pw")

    private func begin(clientUsesTLS: Bool, serverRequiresTLS: Bool) throws -> (
        MySQLServerHandshake, MySQLClientHandshake.Step
    ) {
        let server = MySQLServerHandshake(
            credentials, serverVersion: "10.11.19", connectionID: 1, requiresTLS: serverRequiresTLS)
        var client = MySQLClientHandshake(credentials, usesTLS: clientUsesTLS)
        var greeting = ByteBuffer()
        server.greeting.write(to: &greeting)
        return (server, try client.receive(MySQLPacket(sequence: 0, payload: greeting)))
    }

    @Test func onlyTheRequestForTLSPrecedesTheHandshake() throws {
        var (server, step) = try begin(clientUsesTLS: true, serverRequiresTLS: true)
        guard case .encrypt(let request, let response, 1) = step else { throw MySQLProtocolError.unexpected("\(step)") }
        #expect(request.readableBytes == 32)
        var plain = server
        #expect(try plain.receive(response) != .accepted, "a login that only claims TLS")
        #expect(try server.receive(request) == .encrypt)
        #expect(try server.receive(response) == .accepted)
    }

    @Test func theRelayRefusesALoginInPlainText() throws {
        var (server, step) = try begin(clientUsesTLS: false, serverRequiresTLS: true)
        guard case .send(let response, _) = step, case .refused(let error) = try server.receive(response) else {
            throw MySQLProtocolError.unexpected("\(step)")
        }
        #expect(error.code == 3159)
    }

    @Test func theCaptureDoesNotFallBackToPlainText() {
        let error = #expect(throws: BinlogClientError.self) { try begin(clientUsesTLS: true, serverRequiresTLS: false) }
        #expect(error?.code == .tlsFailed)
    }
}
