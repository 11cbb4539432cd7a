import NIOCore
import Testing

@testable import MariaDBWire

@Suite struct LoginTests {
    private let salt = Array(UInt8(1)...UInt8(20))

    /// Computed by MariaDB's PASSWORD().
    @Test func passwordsAreStoredAsTheServerDoes() {
        #expect(NativePassword.stored("password") == "*2470C0C06DEE42FD1618BB99005ADCA2EC9D1E19")
    }

    /// Computed with Python's hashlib from the definition.
    @Test func nativePasswordReply() {
        let reply = NativePassword.reply(password: "secret", salt: salt)
        let hex = reply.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
        #expect(hex == "b32bb3a583e1340c0a1108d58b1be49781ad8c2f")
        #expect(NativePassword.reply(password: "", salt: salt).isEmpty)
        #expect(NativePassword.verify(reply: reply, password: "secret", salt: salt))
        #expect(!NativePassword.verify(reply: reply, password: "Secret", salt: salt))
        #expect(!NativePassword.verify(reply: [], password: "secret", salt: salt))
    }

    /// The formula gave what MariaDB 11.8.9 sent for its own certificate. This value is computed with Python's hashlib.
    @Test func proofOfCertificate() {
        #expect(
            NativePassword.proof(stored: NativePassword.stored(passwordDigest: salt), salt: salt, certificate: salt)
                == "\u{1}009925BF42E2AB9E5DEA0C81557DBC6EC41E27C88EF99DAE2E9EF7A29CE66E6D")
    }

    @Test func greetingAndResponseComeBack() throws {
        let greeting = HandshakeV10(
            serverVersion: "5.5.5-10.11.19-MariaDB", connectionID: 77, salt: salt,
            capabilities: [.protocol41, .pluginAuthentication, .secureConnection], plugin: NativePassword.plugin)
        var bytes = ByteBuffer()
        greeting.write(to: &bytes)
        #expect(try HandshakeV10(bytes) == greeting)
        let response = HandshakeResponse(
            capabilities: [.protocol41, .secureConnection, .lengthEncodedAuthentication, .pluginAuthentication],
            user: "root", authentication: [1, 2, 3], plugin: "x")
        var reply = ByteBuffer()
        response.write(to: &reply)
        #expect(try HandshakeResponse(reply) == response)
        for whole in [bytes, reply] {
            for count in 0..<whole.readableBytes {
                let short = whole.getSlice(at: 0, length: count)!
                do throws(MySQLProtocolError) { _ = try HandshakeV10(short) } catch {}
                do throws(MySQLProtocolError) { _ = try HandshakeResponse(short) } catch {}
            }
        }
    }

    /// Our client against our server: directly, and after the server asked for another method.
    @Test(arguments: [("pw", true), ("", true), ("wrong", false)])
    func clientAndServerAgree(_ password: String, _ accepted: Bool) throws {
        let real = password == "wrong" ? "pw" : password
        var server = MySQLServerHandshake(
            MariaDBCredentials(user: "relay", password: real), serverVersion: "10.11.19-MariaDB", connectionID: 3)
        var client = MySQLClientHandshake(MariaDBCredentials(user: "relay", password: password))
        var greeting = ByteBuffer()
        server.greeting.write(to: &greeting)
        guard case .send(let response, let sequence) = try client.receive(MySQLPacket(sequence: 0, payload: greeting))
        else { return #expect(Bool(false)) }
        #expect(sequence == 1)
        let step = try server.receive(response)
        if accepted { #expect(step == .accepted) } else { #expect(step != .accepted) }

        // The same by a switch.
        var late = MySQLServerHandshake(
            MariaDBCredentials(user: "relay", password: real), serverVersion: "10.11.19-MariaDB", connectionID: 3)
        var other = ByteBuffer()
        HandshakeResponse(
            capabilities: [.protocol41, .secureConnection, .lengthEncodedAuthentication, .pluginAuthentication],
            user: "relay", authentication: [], plugin: "client_ed25519"
        ).write(to: &other)
        guard case .send(let request) = try late.receive(other),
            case .send(let reply, let next) = try client.receive(MySQLPacket(sequence: 2, payload: request))
        else { return #expect(Bool(false)) }
        #expect(next == 3)
        #expect((try late.receive(reply) == .accepted) == accepted)
        var ok = ByteBuffer()
        ok.writeImmutableBuffer(CannedOKAndEOFPackets.ok)
        #expect(try client.receive(MySQLPacket(sequence: 4, payload: ok)) == .loggedIn(connectionID: 3))
    }

    @Test func refusesMethodsItDoesNotSpeak() throws {
        var client = MySQLClientHandshake(MariaDBCredentials(user: "u", password: "p"))
        var greeting = ByteBuffer()
        MySQLServerHandshake(MariaDBCredentials(user: "u"), serverVersion: "10.11.19", connectionID: 1).greeting.write(
            to: &greeting)
        _ = try client.receive(MySQLPacket(sequence: 0, payload: greeting))
        for (plugin, code) in [("client_ed25519", BinlogClientError.Code.authenticationUnsupported)] {
            var request = ByteBuffer()
            AuthenticationSwitch(plugin: plugin, data: salt).write(to: &request)
            let error = #expect(throws: BinlogClientError.self) {
                try client.receive(MySQLPacket(sequence: 2, payload: request))
            }
            #expect(error?.code == code)
        }
        // The one byte that asks for the password format of MySQL 3.23.
        let old = #expect(throws: BinlogClientError.self) {
            try client.receive(MySQLPacket(sequence: 2, payload: ByteBuffer(bytes: [0xFE])))
        }
        #expect(old?.code == .protocolViolation)
    }

    @Test func serverErrorsComeBackAndAreNamed() throws {
        let texts: [(UInt16, String, BinlogClientError.Code)] = [
            (1236, "Could not find GTID state requested by slave in any binlog files. Probably …", .positionPurged),
            (
                1236, "Error: connecting slave requested to start from GTID 0-1-9, which is not in the master's binlog",
                .positionUnknown
            ),
            (
                1236, "… which is not in the master's binlog. … probably means that the slave has diverged …",
                .positionDiverged
            ),
            (1236, "log event entry exceeded max_allowed_packet; Increase max_allowed_packet on …", .eventTooLarge),
            (1236, "Binary log is not open", .binlogOff), (1595, "A slave with the same server_uuid", .replaced),
            (1227, "Access denied; you need (at least one of) the REPLICATION SLAVE privilege(s)", .privilegeMissing),
            (1317, "Query execution was interrupted", .serverError),
        ]
        for (number, text, code) in texts {
            var bytes = ByteBuffer()
            MySQLErrorPacket(code: number, sqlState: "HY000", message: text).write(to: &bytes)
            let error = try MySQLErrorPacket(bytes)
            #expect(error.message == text)
            #expect(BinlogClientError.replication(error).code == code)
            #expect(!BinlogClientError.replication(error).remedy.isEmpty)
        }
        #expect(try MySQLErrorPacket(ByteBuffer(bytes: [0xFF, 0x15, 0x04])).sqlState == "HY000")
        #expect(throws: MySQLProtocolError.self) { try MySQLErrorPacket(ByteBuffer(bytes: [0xFF, 0x15])) }
    }
}
