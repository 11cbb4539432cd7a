import ClusterCore
import LabSupport
import MariaDBClient
import NIOCore
import Proxy
import Statements
import Testing

/// Two servers that do not replicate: what is at one of them only shows where a statement ran, and how often.
@Suite("The proxy between two leaders", .serialized) struct ProxyFailoverTests {
    private func withServers(
        _ body: @Sendable @escaping (_ server: MariaDBServer, _ other: MariaDBServer) async throws -> Void
    ) async throws {
        let server = try await SharedServer.server()
        try await ProxyFixture.makeAccounts(server)
        try await MariaDBServer.withServer(id: 16, options: SharedServer.options) { other in
            try await ProxyFixture.makeAccounts(other)
            try await body(server, other)
        }
    }

    /// Takes the client's connection to the leader away, and the leader from the proxy.
    private func loseLeader(
        _ server: MariaDBServer, _ fixture: ProxyFixture, _ client: SQLRunner, replica: MariaDBServer
    ) async throws {
        let id = try await client.query("SELECT CONNECTION_ID()").scalar ?? ""
        fixture.proxy.update(ProxyFixture.view(leader: nil, epoch: 0, replica: replica))
        try await server.sql("KILL \(id)")
        try await MariaDBServer.eventually("the session has lost the leader") {
            await fixture.proxy.counters().sessionsMoved == 1
        }
    }

    @Test("A write does not wait for a former leader that is silent")
    func silentLeader() async throws {
        try await withServers { server, other in
            for each in [server, other] { try await each.sql("CREATE OR REPLACE TABLE shop.silent (id INT)") }
            try await ProxyFixture.with(leader: server) {
                $0.formerLeaderWait = .minutes(30)
            } _: { fixture in
                // A direct connection, because the proxy would close it at the failover and release the lock.
                let holder = SQLRunner(ProxyFixture.direct(server), deadline: .seconds(180))
                let writer = SQLRunner(fixture.configuration, deadline: .seconds(180))
                defer { for client in [holder, writer] { client.close() } }
                try await holder.query("LOCK TABLES silent WRITE")
                let insert = "INSERT INTO silent VALUES (1)"
                async let failure = error { try await writer.query(insert) }
                try await MariaDBServer.eventually("the write waits") {
                    try await server.value(
                        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO = '\(insert)'") == "1"
                }
                var view = ProxyFixture.view(leader: other, epoch: 2)
                view.leader?.predecessorIsUnresponsive = true
                fixture.proxy.update(view)
                #expect(await failure?.kind == .lost)
                #expect(try await other.value("SELECT COUNT(*) FROM shop.silent") == "0")
            }
        }
    }

    @Test("Without a leader a replica answers SHOW, whatever the session has written")
    func showWithoutALeader() async throws {
        try await withServers { server, other in
            try await server.sql("CREATE OR REPLACE TABLE shop.sw (id INT)")
            try await other.sql("CREATE OR REPLACE TABLE shop.at_the_replica (id INT)")
            try await ProxyFixture.with(leader: server, replica: other) {
                $0.failoverWait = .minutes(30)
            } _: { fixture in
                let client = SQLRunner(fixture.configuration, deadline: .seconds(180))
                defer { client.close() }
                // Its answer has no room for the GTID.
                try await client.query("INSERT INTO sw VALUES (1) RETURNING id")
                try await loseLeader(server, fixture, client, replica: other)
                #expect(try await client.query("SHOW TABLES").rows == [["at_the_replica"]])
                // So does a new connection, which does not wait for a leader as long as a write does.
                let late = SQLRunner(fixture.configuration, deadline: .seconds(180))
                defer { late.close() }
                #expect(try await late.query("SHOW TABLES").rows == [["at_the_replica"]])
            }
        }
    }

    @Test("Reads see a temporary table that a procedure made, and user variables that a view uses")
    func readsOfTheSession() async throws {
        try await withServers { server, other in
            for each in [server, other] {
                try await each.sql(
                    """
                    CREATE OR REPLACE FUNCTION shop.rs_tenant() RETURNS INT DETERMINISTIC RETURN @tenant;
                    CREATE OR REPLACE VIEW shop.rs_view AS SELECT shop.rs_tenant() AS n;
                    CREATE OR REPLACE PROCEDURE shop.rs_make() CREATE TEMPORARY TABLE shop.rs_report (n INT)
                    """)
            }
            try await ProxyFixture.with(leader: server, replica: other) {
                $0.readConsistency = .eventual
            } _: { fixture in
                try await withSession(fixture.configuration) { session throws(SQLError) in
                    try session.query("SET @tenant = 7")
                    #expect(try session.query("SELECT n FROM rs_view").scalar == "7")
                }
                try await withSession(fixture.configuration) { session throws(SQLError) in
                    try session.query("CALL rs_make()")
                    #expect(try session.query("SELECT COUNT(*) FROM rs_report").scalar == "0")
                }
            }
        }
    }

    @Test("A session sees what a statement had committed before it failed")
    func committedAndFailed() async throws {
        try await withServers { server, other in
            for each in [server, other] {
                try await each.sql(
                    """
                    CREATE OR REPLACE TABLE shop.cf (id INT);
                    DELIMITER //
                    CREATE OR REPLACE PROCEDURE shop.cf_fail()
                        BEGIN INSERT INTO shop.cf VALUES (1); SIGNAL SQLSTATE '45000'; END//
                    """)
            }
            try await ProxyFixture.with(leader: server, replica: other) { fixture in
                try await withSession(fixture.configuration) { session throws(SQLError) in
                    let error = #expect(throws: SQLError.self) { try session.query("CALL cf_fail()") }
                    #expect(error?.sqlState == "45000")
                    // The replica never gets it, so the leader answers.
                    #expect(try session.query("SELECT id FROM cf").rows == [["1"]])
                }
            }
        }
    }

    @Test("Tables of a system schema are the leader's, also after USE")
    func systemSchema() async throws {
        try await withServers { server, other in
            try await ProxyFixture.with(leader: server, replica: other) {
                $0.readConsistency = .eventual
            } _: { fixture in
                try await withSession(fixture.configuration) { session throws(SQLError) in
                    try session.query("USE information_schema")
                    let id = try session.query(
                        "SELECT VARIABLE_VALUE FROM SESSION_VARIABLES WHERE VARIABLE_NAME = 'SERVER_ID'")
                    #expect(id.scalar == "7")
                }
            }
        }
    }

    @Test("The proxy's settings count beside other variables, and prepared")
    func settings() async throws {
        try await withServers { server, other in
            try await server.sql("CREATE OR REPLACE TABLE shop.se (id INT); INSERT INTO shop.se VALUES (7)")
            try await other.sql("CREATE OR REPLACE TABLE shop.se (id INT); INSERT INTO shop.se VALUES (16)")
            try await ProxyFixture.with(leader: server, replica: other) { fixture in
                for isPrepared in [false, true] {
                    try await withSession(fixture.configuration) { session throws(SQLError) in
                        #expect(try session.query("SELECT id FROM se").scalar == "16")
                        if isPrepared {
                            _ = try session.execute("SET @wolfscale_consistency = 'leader'", [])
                        } else {
                            try session.query("SET NAMES utf8mb4, @wolfscale_consistency = 'leader'")
                        }
                        #expect(try session.query("SELECT id FROM se").scalar == "7", "prepared: \(isPrepared)")
                        #expect(throws: SQLError.self) {
                            try session.query("SET NAMES utf8mb4, @wolfscale_consistency = 'most'")
                        }
                    }
                }
            }
        }
    }

    @Test("KILL goes to the server at which the victim is, and leaves the killer's transaction alone")
    func killAtTheReplica() async throws {
        try await withServers { server, other in
            for each in [server, other] { try await each.sql("CREATE OR REPLACE TABLE shop.kr (id INT)") }
            try await ProxyFixture.with(leader: server, replica: other) {
                $0.readConsistency = .eventual
            } _: { fixture in
                let holder = SQLRunner(ProxyFixture.direct(other), deadline: .seconds(180))
                let victim = SQLRunner(fixture.configuration, deadline: .seconds(180))
                let killer = SQLRunner(fixture.configuration, deadline: .seconds(180))
                defer {
                    for each in [holder, victim, killer] { each.close() }
                }
                try await holder.query("LOCK TABLES kr WRITE")
                let id = try await victim.run { session throws(SQLError) in session.threadID }
                async let read = victim.query("SELECT id FROM kr")
                try await MariaDBServer.eventually("the read waits at the replica") {
                    try await other.value(
                        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO = 'SELECT id FROM kr'") == "1"
                }
                try await killer.run { session throws(SQLError) in
                    try session.query("BEGIN")
                    try session.query("INSERT INTO kr VALUES (1)")
                    try session.query("KILL QUERY \(id)")
                    #expect(session.isInTransaction)
                    try session.query("ROLLBACK")
                }
                do {
                    _ = try await read
                    Issue.record("it was not killed")
                } catch let error as SQLError { #expect(error.errno == 1317) }
                #expect(try await server.value("SELECT COUNT(*) FROM shop.kr") == "0")
            }
        }
    }

    @Test("A SELECT that writes through a view is not done again at the next leader", arguments: [false, true])
    func writingView(hasReplica: Bool) async throws {
        try await withServers { server, other in
            for each in [server, other] {
                try await each.sql(
                    """
                    CREATE OR REPLACE TABLE shop.wv (id INT);
                    DELIMITER //
                    CREATE OR REPLACE FUNCTION shop.wv_next() RETURNS INT DETERMINISTIC MODIFIES SQL DATA
                        BEGIN INSERT INTO shop.wv VALUES (1); RETURN 1; END//
                    DELIMITER ;
                    CREATE OR REPLACE VIEW shop.wv_ticket AS SELECT shop.wv_next() AS n
                    """)
            }
            try await ProxyFixture.with(leader: server, replica: hasReplica ? other : nil) { fixture in
                let holder = SQLRunner(ProxyFixture.direct(server), deadline: .seconds(180))
                let client = SQLRunner(fixture.configuration, deadline: .seconds(180))
                defer {
                    holder.close()
                    client.close()
                }
                try await holder.query("LOCK TABLES wv WRITE")
                async let ticket = client.query("SELECT n FROM wv_ticket")
                try await MariaDBServer.eventually("the leader is asked and waits") {
                    try await server.value(
                        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO = 'SELECT n FROM wv_ticket'"
                    ) == "1"
                }
                fixture.proxy.update(ProxyFixture.view(leader: other, epoch: 2))
                do {
                    _ = try await ticket
                    Issue.record("it was done again")
                } catch let error as SQLError { #expect(error.kind == .lost) }
                #expect(try await other.value("SELECT COUNT(*) FROM shop.wv") == "0")
                // The session that comes next may write.
                try await client.query("INSERT INTO wv VALUES (2)")
            }
        }
    }

    @Test("After a read that was asked again the session writes as before")
    func writeAfterARepeatedRead() async throws {
        try await withServers { server, other in
            for each in [server, other] { try await each.sql("CREATE OR REPLACE TABLE shop.rr (id INT)") }
            try await ProxyFixture.with(leader: server) { fixture in
                let holder = SQLRunner(ProxyFixture.direct(server), deadline: .seconds(180))
                let client = SQLRunner(fixture.configuration, deadline: .seconds(180))
                defer {
                    holder.close()
                    client.close()
                }
                try await holder.query("LOCK TABLES rr WRITE")
                async let read = client.query("SELECT id FROM rr")
                try await MariaDBServer.eventually("the read waits") {
                    try await server.value(
                        "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO = 'SELECT id FROM rr'") == "1"
                }
                fixture.proxy.update(ProxyFixture.view(leader: other, epoch: 2))
                #expect(try await read.rows.isEmpty)
                try await client.query("INSERT INTO rr VALUES (1)")
                #expect(try await client.query("SELECT @@tx_read_only").scalar == "0")
            }
        }
    }

    @Test("With autocommit off, a session between transactions goes on at the next leader")
    func idleWithoutAutocommit() async throws {
        try await withServers { server, other in
            for each in [server, other] { try await each.sql("CREATE OR REPLACE TABLE shop.ia (id INT)") }
            try await ProxyFixture.with(leader: server) { fixture in
                let client = SQLRunner(fixture.configuration, deadline: .seconds(180))
                defer { client.close() }
                try await client.query("SET autocommit = 0")
                // In one call: between calls, the pool undoes what is open.
                try await client.run { session throws(SQLError) in
                    try session.query("INSERT INTO ia VALUES (1)")
                    try session.query("COMMIT")
                }
                try await loseLeader(server, fixture, client, replica: other)
                fixture.proxy.update(ProxyFixture.view(leader: other, epoch: 2))
                #expect(try await client.query("SELECT @@autocommit, @@server_id").rows == [["0", "16"]])
                try await client.query("INSERT INTO ia VALUES (2)")
                #expect(try await other.value("SELECT COUNT(*) FROM shop.ia") == "0")
                try await client.run { session throws(SQLError) in
                    try session.query("INSERT INTO ia VALUES (3)")
                    try session.query("COMMIT")
                }
                #expect(try await other.value("SELECT COUNT(*) FROM shop.ia") == "1")
            }
        }
    }

    @Test("A session whose user variables are lost does not write, since a trigger may use them")
    func triggerWithUserVariables() async throws {
        try await withServers { server, other in
            try await other.sql("CREATE OR REPLACE TABLE shop.tu (id INT)")
            try await ProxyFixture.with(leader: server) { fixture in
                let client = SQLRunner(fixture.configuration, deadline: .seconds(180))
                defer { client.close() }
                try await client.query("SET @user_id = 5")
                try await loseLeader(server, fixture, client, replica: other)
                fixture.proxy.update(ProxyFixture.view(leader: other, epoch: 2))
                #expect(try await client.query("SELECT 1").scalar == "1")
                let error = await #expect(throws: SQLError.self) { try await client.query("INSERT INTO tu VALUES (1)") }
                #expect(error?.kind == .lost)
            }
        }
    }

    @Test("LAST_INSERT_ID() of a leader that is lost is not 0 at the next one: the session ends")
    func lastInsertID() async throws {
        try await withServers { server, other in
            try await server.sql("CREATE OR REPLACE TABLE shop.lo (id INT AUTO_INCREMENT PRIMARY KEY)")
            try await other.sql("CREATE OR REPLACE TABLE shop.lo (id INT AUTO_INCREMENT PRIMARY KEY)")
            try await other.sql("CREATE OR REPLACE TABLE shop.li (order_id INT)")
            try await ProxyFixture.with(leader: server) { fixture in
                let client = SQLRunner(fixture.configuration, deadline: .seconds(180))
                defer { client.close() }
                try await client.query("INSERT INTO lo VALUES ()")
                try await loseLeader(server, fixture, client, replica: other)
                fixture.proxy.update(ProxyFixture.view(leader: other, epoch: 2))
                let error = await #expect(throws: SQLError.self) {
                    try await client.query("INSERT INTO li VALUES (LAST_INSERT_ID())")
                }
                #expect(error?.kind == .lost)
                #expect(try await other.value("SELECT COUNT(*) FROM shop.li") == "0")
            }
        }
    }

    @Test("autocommit switched off without a leader holds at the next one, and no longer than the client wants")
    func autocommitWithoutALeader() async throws {
        try await withServers { server, other in
            for each in [server, other] { try await each.sql("CREATE OR REPLACE TABLE shop.ac (id INT)") }
            for text in ["SET autocommit = 0", "SET @@autocommit = 0"] {
                try await other.sql("TRUNCATE shop.ac")
                try await ProxyFixture.with(leader: server, replica: other) {
                    $0.readConsistency = .eventual
                } _: { fixture in
                    let client = SQLRunner(fixture.configuration, deadline: .seconds(180))
                    defer { client.close() }
                    try await loseLeader(server, fixture, client, replica: other)
                    try await client.query(text)
                    fixture.proxy.update(ProxyFixture.view(leader: server, epoch: 2, replica: other))
                    #expect(try await client.query("SELECT @@autocommit, @@server_id").rows == [["0", "7"]], "\(text)")
                    try await client.query("INSERT INTO ac VALUES (1)")
                    try await client.query("COMMIT")
                    try await client.query("SET autocommit = 1")
                    #expect(try await client.query("SELECT id FROM ac").rows.isEmpty)
                    try await other.sql("INSERT INTO shop.ac VALUES (5)")
                    #expect(try await client.query("SELECT id FROM ac").rows == [["5"]], "\(text)")
                    try await client.query("INSERT INTO ac VALUES (2)")
                }
            }
        }
    }
}
