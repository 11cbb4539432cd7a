import ClusterCore
import MariaDBWire
import NIOCore
import Testing

@testable import Proxy

@Suite struct DurabilityTests {
    private static let open: ServerStatusFlags = [.autocommit, .inTransaction]

    private func remoteSession() -> DrivenSession {
        var session = DrivenSession(hasReplica: false)
        session.machine.servers.offersRemoteDurability = true
        #expect(session.send("SET @wolfscale_durability = 'remote'") == .finish(.ok))
        return session
    }

    @Test func onlyStatementsThatMayCommitWait() throws {
        var session = remoteSession()
        let gtid = GTID(domain: 1, server: 101, sequence: 7)
        #expect(try session.wait(after: "SELECT 1") == nil)
        #expect(try session.wait(after: "BEGIN", Self.open) == nil)
        #expect(try session.wait(after: "DELETE FROM t", Self.open) == nil)
        #expect(try session.wait(after: "ROLLBACK") == nil)
        #expect(try session.wait(after: "DELETE FROM t", reporting: gtid) == .commit(gtid))
        #expect(try session.wait(after: "CALL p()", reporting: gtid) == .nodePosition)
        #expect(session.send("SET @wolfscale_durability = 'local'") == .finish(.ok))
        #expect(try session.wait(after: "DELETE FROM t", reporting: gtid) == nil)
    }

    @Test func aCommitWithoutAGTIDWaitsForTheNodesPosition() throws {
        var session = remoteSession()
        #expect(try session.wait(after: "DELETE FROM t") == .nodePosition)
        #expect(try session.wait(after: "COMMIT") == .nodePosition)
        #expect(try session.wait(after: "BEGIN", Self.open) == nil)
        #expect(try session.wait(after: "BEGIN", Self.open) == .nodePosition)
        #expect(try session.wait(after: "COMMIT AND CHAIN", Self.open) == .nodePosition)
        #expect(try session.wait(after: "SET autocommit = 1") == .nodePosition)
    }

    @Test(arguments: ["'quorum'", "@other", "1", "?", "LOWER('REMOTE')", "'remote'"])
    func aValueThatCannotBeHonouredIsRefused(value: String) {
        var session = DrivenSession()
        session.machine.servers.offersRemoteDurability = value != "'remote'"
        guard case .finish(.error(let error)) = session.send("SET @wolfscale_durability = \(value)") else {
            Issue.record("the value was accepted")
            return
        }
        #expect(error.code == 1231 && session.machine.settings.durability == .local)
    }
}

extension DrivenSession {
    /// Runs a statement, and returns what its OK packet waits for.
    fileprivate mutating func wait(
        after text: String, _ flags: ServerStatusFlags = .autocommit, reporting gtid: GTID? = nil
    ) throws -> RemoteWaitTarget? {
        _ = send(text)
        var payload = ByteBuffer(bytes: [0, 0, 0])
        payload.writeInteger(UInt32(flags.rawValue), endianness: .little)
        machine.reads.unpublishedCommit = gtid.map { SessionCommitGTID(gtid: $0) }
        machine.applyStatus(try #require(payload.withUnsafeReadableBytes { OKOrEOFPacket($0) }))
        defer { machine.completed(failed: false) }
        return machine.current?.remoteWait
    }
}
