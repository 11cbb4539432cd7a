import ClusterCore
import MariaDBClient
import MariaDBWire
import NIOCore
import Statements
import Testing

@testable import Proxy

private func packet(_ error: MySQLErrorPacket) -> ByteBuffer {
    var payload = ByteBuffer()
    error.write(to: &payload)
    return payload
}

private let lost = BackendCloseReason.lost("the server closed the connection")

@Suite("A client's session without its channels") struct SessionStateMachineTests {
    @Test("Reads go to the replica, writes to the leader")
    func places() throws {
        var session = DrivenSession()
        #expect(try session.run("SELECT v FROM kv") == .replica)
        #expect(try session.run("INSERT INTO kv VALUES (1)") == .leader)
        #expect(try session.run("START TRANSACTION READ ONLY", then: [.autocommit, .inTransaction]) == .replica)
        #expect(session.machine.replica?.isInTransaction == true)
        guard case .finish(.error(let error)) = session.send("SELECT @x") else {
            Issue.record("a user variable is read in a transaction at the replica")
            return
        }
        #expect(error.code == 1792)
    }

    @Test(
        "Reads follow what the session has at the leader",
        arguments: [
            "SET @x = 1", "SELECT GET_LOCK('a', 1)", "CREATE TEMPORARY TABLE t (a INT)", "LOCK TABLES kv READ",
            "SET TRANSACTION READ ONLY", "SET timestamp = 5",
        ])
    func ties(statement: String) throws {
        var session = DrivenSession()
        #expect(try session.run(statement) == .leader)
        #expect(try session.run("SELECT v FROM kv") == .leader)
        #expect(try session.run("START TRANSACTION READ ONLY") == .leader)
    }

    @Test(
        "A developer can ask why a statement went where it did",
        arguments: [
            (["SELECT v FROM kv"], QueryRouteReason.reads), (["INSERT INTO kv VALUES (1)"], .writes),
            (["SELECT v FROM kv FOR UPDATE"], .needsLeader), (["SET @x = 1", "SELECT v FROM kv"], .sessionState),
            (["LOCK TABLES kv READ", "SELECT v FROM kv"], .tableLocks), (["SHOW TABLES"], .differs), ([], .nothing),
        ])
    func reasons(statements: [String], reason: QueryRouteReason) throws {
        var session = DrivenSession()
        for statement in statements { _ = try session.run(statement) }
        for _ in 1...2 {
            _ = session.send("show wolfscale route;")
            #expect(session.machine.current?.text.map { String(buffer: $0).contains(reason.rawValue) } == true)
            try session.succeed()
        }
    }

    @Test("A switchover waits for table locks, so their session is not held back")
    func locksDuringSwitchover() throws {
        var session = DrivenSession()
        #expect(try session.run("LOCK TABLES kv WRITE") == .leader)
        session.machine.servers.leaderEpoch = nil
        #expect(try session.run("INSERT INTO kv VALUES (1)") == .leader)
        #expect(try session.run("UNLOCK TABLES") == .leader)
    }

    /// A driver that sends KILL QUERY after a timeout must not make the server confirm what no other host has.
    @Test("Kills leave a commit alone that waits for its quorum")
    func softKills() {
        var session = DrivenSession()
        for (text, sent) in [
            ("KILL QUERY 7", "KILL SOFT QUERY 7"), ("kill hard connection 7", "kill SOFT connection 7"),
            ("KILL USER 'a'", "KILL SOFT USER 'a'"), ("KILL SOFT 7", "KILL SOFT 7"),
        ] {
            _ = session.send(text)
            #expect(session.machine.current?.text.map { String(buffer: $0) } == sent)
            session.machine.forgetCommand()
        }
    }

    @Test("A leader that has just become read-only is left before the command reaches it")
    func readOnlyLeader() throws {
        var session = DrivenSession()
        var packet = ByteBuffer()
        packet.writePacket(
            ByteBuffer(bytes: [MySQLCommandCode.query] + Array("INSERT INTO kv VALUES (1)".utf8)), sequence: 0)
        guard case .run(let step, .leader) = session.machine.begin(packet, isWhole: true) else {
            Issue.record("the connection got no settings")
            return
        }
        #expect(String(buffer: step.payload).contains("@@global.read_only"))
        let refusal = MySQLErrorPacket(
            code: 1231, sqlState: "42000", message: "Variable 'session_track_schema' can't be set")
        #expect(session.machine.answered(.error(refusal), at: .leader) == .pause)
        #expect(session.machine.leader == nil)
    }

    @Test("SHOW WARNINGS is about a PREPARE that has warned, and else about the statement before it")
    func warningsOfPrepare() throws {
        for hasWarned in [true, false] {
            var session = DrivenSession()
            #expect(try session.run("SELECT v FROM kv") == .replica)
            #expect(try session.run("INSERT INTO kv VALUES (1)") == .leader)
            var packet = ByteBuffer()
            packet.writePacket(
                ByteBuffer(bytes: [MySQLCommandCode.prepare] + Array("SELECT v FROM kv".utf8)), sequence: 0)
            _ = session.settle(session.machine.begin(packet, isWhole: true))
            #expect(session.machine.current?.role == .replica)
            session.machine.current?.hasPreparedWithWarnings = hasWarned
            _ = session.machine.prepared(1, parameters: 0)
            session.machine.completed(failed: false)
            let asked: BackendRole = hasWarned ? .replica : .leader
            #expect(try session.run("SHOW WARNINGS") == asked)
        }
    }

    @Test("A prepared write in a READ ONLY transaction at the replica is refused, and not prepared again and again")
    func preparedWriteAtTheReplica() throws {
        func packet(_ bytes: [UInt8]) -> ByteBuffer {
            var packet = ByteBuffer()
            packet.writePacket(ByteBuffer(bytes: bytes), sequence: 0)
            return packet
        }
        var session = DrivenSession()
        let text = Array("REPLACE INTO kv VALUES (1, 2)".utf8)
        _ = session.settle(session.machine.begin(packet([MySQLCommandCode.prepare] + text), isWhole: true))
        let id = UInt8(session.machine.prepared(1, parameters: 0))
        session.machine.completed(failed: false)
        #expect(try session.run("START TRANSACTION READ ONLY", then: [.autocommit, .inTransaction]) == .replica)
        var action = session.machine.begin(
            packet([MySQLCommandCode.execute, id, 0, 0, 0, 0, 1, 0, 0, 0]), isWhole: true)
        var attempts = 0
        while case .run(let step, let place) = action, attempts < 5 {
            guard case .prepare = step.purpose else {
                action = session.machine.answered(.value("0"), at: place)
                continue
            }
            attempts += 1
            let refusal = MySQLErrorPacket(code: 1792, sqlState: "25006", message: "READ ONLY")
            action = session.machine.answered(.error(refusal), at: place)
        }
        #expect(attempts == 1)
        guard case .finish(.error(let error)) = action else {
            Issue.record("the client gets \(action)")
            return
        }
        #expect(error.code == 1792)
    }

    @Test("SHOW WARNINGS asks the database that ran the last statement")
    func warnings() throws {
        var session = DrivenSession()
        #expect(try session.run("SELECT v FROM kv") == .replica)
        #expect(try session.run("SHOW WARNINGS") == .replica)
        #expect(try session.run("DELETE FROM kv") == .leader)
        #expect(try session.run("SHOW WARNINGS") == .leader)
    }

    @Test("Each connection is given the settings that it lacks, once")
    func settings() throws {
        var session = DrivenSession()
        #expect(try session.run("SET NAMES utf8mb4, autocommit = 1") == .leader)
        session.steps = []
        #expect(try session.run("SELECT v FROM kv") == .replica)
        #expect(session.steps.contains("SET NAMES utf8mb4, autocommit = 1"))
        #expect(session.steps.last?.hasSuffix(",autocommit=1,tx_read_only=1") == true, "it keeps its own modes")
        session.steps = []
        #expect(try session.run("SELECT v FROM kv") == .replica)
        #expect(session.steps.isEmpty)
    }

    // MARK: Causal reads

    @Test("Every replica is waited for until it has the session's writes")
    func causalReads() throws {
        var session = DrivenSession()
        session.machine.reads.position = try #require(GTIDPosition("0-1-5"))
        for _ in 0..<2 {
            session.steps = []
            #expect(try session.run("SELECT v FROM kv") == .replica)
            #expect(session.steps.first == "SELECT MASTER_GTID_WAIT('0-1-5',0.5)")
            session.steps = []
            #expect(try session.run("SELECT v FROM kv") == .replica)
            #expect(session.steps.isEmpty)
            #expect(session.machine.lost(.replica, lost) == .wait)
        }
    }

    @Test("The leader answers a read that the replica is too far behind for")
    func lateReplica() throws {
        var session = DrivenSession()
        #expect(try session.run("SELECT v FROM kv") == .replica)
        session.machine.reads.position = try #require(GTIDPosition("0-1-5"))
        var packet = ByteBuffer()
        packet.writePacket(ByteBuffer(string: "\u{3}SELECT v FROM kv"), sequence: 0)
        guard case .run(let step, at: .replica) = session.machine.begin(packet, isWhole: true),
            step.purpose == .awaitPosition(session.machine.reads.position, isOwn: true)
        else {
            Issue.record("the replica is not waited for")
            return
        }
        guard case .send(_, to: .leader) = session.settle(session.machine.answered(.value("-1"), at: .replica)) else {
            Issue.record("the read does not go to the leader")
            return
        }
    }

    @Test("What a replica could not do is not sent to a replica again", arguments: [1, nil] as [UInt64?])
    func refusedByAReplica(leaderEpoch: UInt64?) throws {
        var session = DrivenSession()
        session.machine.servers.leaderEpoch = leaderEpoch
        guard case .send(_, to: .replica) = session.send("SELECT v FROM view_that_writes") else {
            Issue.record("the replica is not asked")
            return
        }
        let error = MySQLErrorPacket(
            code: 1792, sqlState: "25006", message: "Cannot execute statement in a READ ONLY transaction")
        let refused = session.machine.refused(packet(error))
        switch session.settle(try #require(refused)) {
        case .send(_, let place): #expect(leaderEpoch != nil && place == .leader)
        case let action: #expect(leaderEpoch == nil && action == .awaitLeader)
        }
    }

    @Test("A replica refuses a write in a READ ONLY transaction with the error of a single server")
    func writeInReadOnlyTransaction() throws {
        var session = DrivenSession()
        let flags: ServerStatusFlags = [.autocommit, .inTransaction]
        #expect(try session.run("START TRANSACTION READ ONLY", then: flags) == .replica)
        guard case .send(_, to: .replica) = session.send("DELETE FROM kv") else {
            Issue.record("the write does not go to the transaction")
            return
        }
        let error = MySQLErrorPacket(code: 1290, sqlState: "HY000", message: "running with the --read-only option")
        let message = "Cannot execute statement in a READ ONLY transaction"
        #expect(session.machine.refused(packet(error)) == .finish(.error(1792, "25006", message)))
        #expect(try session.run("SELECT v FROM kv", then: flags) == .replica)
    }

    // MARK: Lost connections

    @Test("A read is asked again at the next leader, which must not write for it")
    func repeatedRead() throws {
        var session = DrivenSession(hasReplica: false)
        _ = session.send("SELECT v FROM kv")
        #expect(session.machine.lost(.leader, lost) == .pause)
        session.machine.retry.isPaused = false
        guard case .send = session.settle(session.machine.next()) else {
            Issue.record("the read is not repeated")
            return
        }
        #expect(session.steps.last == "SET SESSION tx_read_only=1")
        try session.succeed()
        #expect(try session.run("DELETE FROM kv") == .leader)
        #expect(session.steps.contains("SET SESSION tx_read_only=DEFAULT"))
    }

    @Test("A write is prepared again at the next leader, on a connection that can write")
    func repeatedPrepare() throws {
        var session = DrivenSession()
        var packet = ByteBuffer()
        packet.writePacket(ByteBuffer(bytes: [MySQLCommandCode.prepare] + Array("DELETE FROM kv".utf8)), sequence: 0)
        _ = session.settle(session.machine.begin(packet, isWhole: true))
        #expect(session.machine.lost(.leader, lost) == .pause)
        session.machine.retry.isPaused = false
        guard case .send(_, to: .leader) = session.settle(session.machine.next()) else {
            Issue.record("the statement is not prepared again")
            return
        }
        #expect(!session.steps.contains("SET SESSION tx_read_only=1"))
    }

    @Test("A server that says goodbye to the proxy's own statement does not end the session")
    func goodbye() throws {
        var session = DrivenSession(hasReplica: false)
        var packet = ByteBuffer()
        packet.writePacket(ByteBuffer(string: "\u{3}DELETE FROM kv"), sequence: 0)
        guard case .run = session.machine.begin(packet, isWhole: true) else {
            Issue.record("the connection is not set up")
            return
        }
        let error = MySQLErrorPacket(code: 1927, sqlState: "70100", message: "Connection was killed")
        #expect(session.machine.answered(.error(error), at: .leader) == .wait)
        #expect(session.machine.lost(.leader, lost) == .pause)
    }

    @Test("A write whose outcome is unknown ends the session")
    func unknownOutcome() {
        var session = DrivenSession()
        _ = session.send("DELETE FROM kv")
        #expect(session.machine.lost(.leader, lost) == .end)
    }

    @Test(
        "What a lost leader held decides whether the session goes on",
        arguments: [
            ("SET wait_timeout = 5", ProxySessionMachine.Action.wait), ("SET @x = 1", .wait),
            ("SELECT GET_LOCK('a', 1)", .end),
            ("CREATE TEMPORARY TABLE t (a INT)", .end), ("SET @@wait_timeout = 5", .end),
            ("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE", .end),
        ])
    func held(statement: String, outcome: ProxySessionMachine.Action) throws {
        var session = DrivenSession()
        #expect(try session.run(statement) == .leader)
        #expect(session.machine.lost(.leader, lost) == outcome)
    }

    @Test("A failed CALL does not tie a session to the leader")
    func failedCall() throws {
        var session = DrivenSession()
        _ = session.send("CALL p()")
        session.machine.completed(failed: true)
        #expect(try session.run("SELECT v FROM kv") == .replica)
        #expect(session.steps.contains("SET SESSION session_track_schema=1"))
        #expect(session.machine.lost(.leader, lost) == .wait)
    }

    @Test("A leader that hands over is asked for what it has not told, so that the session can go on")
    func askedInTime() throws {
        var session = DrivenSession(hasReplica: false)
        #expect(try session.run("CALL p()") == .leader)
        session.machine.servers.leaderEpoch = nil
        #expect(session.settle(session.machine.serversChanged(offersReplica: false)) == .wait)
        #expect(session.steps.last == UntrackedSessionState.temporaryTablesQuery.text)
        #expect(session.machine.lost(.leader, lost) == .wait)
    }

    @Test("What a driver sets with the tracking outlives the leader", arguments: [true, false])
    func askedAfterTracking(handsOver: Bool) throws {
        var session = DrivenSession(hasReplica: false)
        #expect(try session.run("SET session_track_schema=1, sql_mode='ANSI_QUOTES'") == .leader)
        if handsOver {
            session.machine.servers.leaderEpoch = nil
            #expect(session.settle(session.machine.serversChanged(offersReplica: false)) == .wait)
        } else {
            #expect(try session.run("SELECT v FROM kv") == .leader)
        }
        #expect(session.machine.lost(.leader, lost) == .wait)
    }

    @Test("A statement that uses what was lost ends the session; others go on")
    func lostVariables() throws {
        var session = DrivenSession()
        #expect(try session.run("SET @x = 1") == .leader)
        #expect(session.machine.lost(.leader, lost) == .wait)
        #expect(try session.run("SELECT v FROM kv") == .replica)
        #expect(session.send("SELECT @x") == .end)
    }

    @Test(
        "An open transaction ends the session with its server, wherever that is",
        arguments: [BackendRole.leader, .replica])
    func lostTransaction(place: BackendRole) throws {
        var session = DrivenSession()
        let begin = place == .leader ? "BEGIN" : "START TRANSACTION READ ONLY"
        #expect(try session.run(begin, then: [.autocommit, .inTransaction]) == place)
        #expect(session.machine.lost(place, lost) == .end)
    }

    @Test("A write that a former leader refuses is done by the next one")
    func refusedWrite() throws {
        var session = DrivenSession()
        _ = session.send("DELETE FROM kv")
        let error = MySQLErrorPacket(code: 1290, sqlState: "HY000", message: "running with the --read-only option")
        #expect(session.machine.refused(packet(error)) == .pause)
        session.machine.retry.isPaused = false
        session.machine.servers.leaderEpoch = 2
        guard case .send(_, to: .leader) = session.settle(session.machine.next()) else {
            Issue.record("the write is not repeated")
            return
        }
        #expect(session.machine.leader?.epoch == 2)
    }

    @Test(
        "A leader that can't be reached is waited for as long as one that is missing", arguments: [1, nil] as [UInt64?])
    func boundedWait(leaderEpoch: UInt64?) throws {
        var session = DrivenSession()
        #expect(session.machine.lost(.leader, lost) == .wait)
        session.machine.servers.leaderEpoch = leaderEpoch
        var packet = ByteBuffer()
        packet.writePacket(ByteBuffer(string: "\u{3}DELETE FROM kv"), sequence: 0)
        let action = session.machine.begin(packet, isWhole: true)
        #expect(action == (leaderEpoch == nil ? .awaitLeader : .connect(.leader)))
        session.machine.retry.hasTimedOut = true
        let next =
            leaderEpoch == nil ? session.machine.next() : session.machine.lost(.leader, .cannotConnect("refused"))
        #expect(next == .finish(.noLeader))
    }
}
