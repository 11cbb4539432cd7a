import MariaDBWire
import NIOCore
import Testing

@testable import Proxy

/// A session whose databases do at once whatever the proxy asks of them.
struct DrivenSession {
    var machine: ProxySessionMachine
    /// The proxy's own statements, in order.
    var steps: [String] = []

    init(leaderEpoch: UInt64? = 1, hasReplica: Bool = true) {
        machine = ProxySessionMachine(ProxyConfiguration(host: "127.0.0.1", port: 0, number: 1))
        machine.servers = BackendAvailability(leaderEpoch: leaderEpoch, hasReplica: hasReplica)
        machine.phase = .connecting
        _ = settle(machine.next())
    }

    /// Sends a statement, as far as that is possible now.
    mutating func send(_ text: String) -> ProxySessionMachine.Action {
        var packet = ByteBuffer()
        packet.writePacket(ByteBuffer(bytes: [MySQLCommandCode.query] + Array(text.utf8)), sequence: 0)
        return settle(machine.begin(packet, isWhole: true))
    }

    /// Sends a statement that succeeds.
    ///
    /// - Returns: where it ran; nil when it did not.
    mutating func run(_ text: String, then flags: ServerStatusFlags = .autocommit) throws -> BackendRole? {
        guard case .send(_, let place) = send(text) else { return nil }
        try succeed(flags)
        return place
    }

    mutating func succeed(_ flags: ServerStatusFlags = .autocommit) throws {
        var payload = ByteBuffer(bytes: [0, 0, 0])
        payload.writeInteger(flags.rawValue, endianness: .little)
        payload.writeInteger(UInt16(0))
        machine.applyStatus(try #require(payload.withUnsafeReadableBytes { OKOrEOFPacket($0) }))
        machine.completed(failed: false)
    }

    mutating func settle(_ first: ProxySessionMachine.Action) -> ProxySessionMachine.Action {
        var action = first
        while true {
            switch action {
            case .connect(let place):
                machine.loggedIn(place, flags: .autocommit, [])
                action = machine.next()
            case .run(let step, let place):
                steps.append(String(buffer: step.payload).dropFirst().description)
                action = machine.answered(.value("0"), at: place)
            case .closeStatement: action = machine.next()
            case .wait, .awaitLeader, .pause, .send, .kill, .changeUser, .finish, .refuse, .end: return action
            }
        }
    }
}
