import MariaDBWire
import NIOCore
import Statements
import Testing

@testable import Proxy

/// Drivers and pools send pings, resets and `autocommit = 0` by themselves.
@Suite("What drivers do by themselves") struct DriverHabitsTests {
    private func command(_ command: UInt8) -> ByteBuffer {
        var packet = ByteBuffer()
        packet.writePacket(ByteBuffer(bytes: [command]), sequence: 0)
        return packet
    }

    @Test("A ping reaches the database where the session has something to lose")
    func pings() throws {
        var session = DrivenSession()
        #expect(try session.run("SELECT v FROM kv") == .replica)
        #expect(session.machine.begin(command(MySQLCommandCode.ping), isWhole: true) == .finish(.ok))
        #expect(try session.run("SELECT GET_LOCK('a', 1)") == .leader)
        #expect(
            session.settle(session.machine.begin(command(MySQLCommandCode.ping), isWhole: true))
                == .send(command(MySQLCommandCode.ping), to: .leader))
    }

    @Test("A pool that makes the same settings at each checkout resets no connection to a replica")
    func resets() throws {
        var session = DrivenSession()
        for isFirst in [true, false] {
            session.steps = []
            #expect(try session.run("SET NAMES utf8mb4") == .leader)
            session.steps = []
            #expect(try session.run("SELECT v FROM kv") == .replica)
            #expect(session.steps.isEmpty != isFirst, "\(session.steps)")
            guard
                case .send(_, to: .leader) = session.settle(
                    session.machine.begin(command(MySQLCommandCode.resetConnection), isWhole: true))
            else {
                Issue.record("the reset does not reach the leader")
                return
            }
            try session.succeed()
        }
        #expect(try session.run("SELECT v FROM kv") == .replica)
        #expect(session.steps.first == "", "without these settings it is reset")
        for _ in 0..<2 {
            _ = session.settle(session.machine.begin(command(MySQLCommandCode.resetConnection), isWhole: true))
            try session.succeed()
            session.steps = []
            #expect(try session.run("SELECT v FROM kv") == .replica)
            #expect(session.steps.isEmpty, "\(session.steps)")
        }
    }

    @Test("Without autocommit, reads before the first write go to a replica if each has a snapshot of its own")
    func mayReadOnReplicaBeforeWrite() throws {
        var session = DrivenSession()
        #expect(try session.run("SET autocommit = 0", then: []) == .leader)
        #expect(try session.run("SELECT v FROM kv", then: .inTransaction) == .leader)
        #expect(try session.run("COMMIT", then: []) == .leader)
        session.machine.defaultIsolation = "READ-COMMITTED"
        #expect(try session.run("SELECT v FROM kv") == .replica)
        #expect(session.machine.flags == .inTransaction)
        #expect(session.send("COMMIT") == .finish(.ok))
        #expect(session.machine.flags == [])
        #expect(try session.run("DELETE FROM kv", then: .inTransaction) == .leader)
        #expect(try session.run("SELECT v FROM kv", then: .inTransaction) == .leader)
        #expect(try session.run("COMMIT", then: []) == .leader)
        #expect(try session.run("SELECT v FROM kv") == .replica)
    }

    @Test("The end of a READ ONLY transaction at a replica is told as that")
    func commitWithoutAutocommit() throws {
        var session = DrivenSession()
        #expect(try session.run("START TRANSACTION READ ONLY", then: [.autocommit, .inTransaction]) == .replica)
        #expect(try session.run("SET autocommit = 0", then: .inTransaction) == .replica)
        #expect(try session.run("COMMIT", then: []) == .replica)
        #expect(session.machine.flags == [])
    }
}
