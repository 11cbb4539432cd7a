import Foundation
import Glibc
import LabSupport
import MariaDBClient
import Synchronization
import Testing

@Suite("SQL threads: deadlines, abandonment, hygiene") struct SQLPoolTests {
    /// For calls whose deadline is not tested.
    private static let patience = Duration.seconds(180)

    /// What calls know of one another.
    private final class Phase: Sendable {
        let begun = Atomic(0)
        let isRefused = Atomic(false)
    }

    @Test("Calls run in parallel up to the size, the rest wait their turn")
    func parallel() async throws {
        let pool = SQLPool(try await SharedServer.schema("pool_parallel"), size: 3, deadline: Self.patience)
        defer { pool.close() }
        let phase = Phase()
        let ids = try await withThrowingTaskGroup(of: UInt.self) { group in
            for _ in 0..<50 {
                group.addTask {
                    try await pool.run { session throws(SQLError) in
                        // The first three are under way together.
                        phase.begun.wrappingAdd(1, ordering: .relaxed)
                        while phase.begun.load(ordering: .relaxed) < 3 { try session.query("DO SLEEP(0.01)") }
                        return session.threadID
                    }
                }
            }
            return try await group.reduce(into: Set<UInt>()) { $0.insert($1) }
        }
        #expect(ids.count == 3)
    }

    @Test func anIdleSessionLogsOutWhenItsRunnerIsClosed() async throws {
        try await MariaDBServer.withServer(id: 1, options: ["--skip-ssl"]) { server in
            for _ in 0..<20 {
                let runner = SQLRunner(server.login(), deadline: Self.patience)
                try await runner.query("DO 1")
                runner.close()
            }
            let aborted = try await withSession(server.login()) { session throws(SQLError) in
                while try session.query("SHOW PROCESSLIST").rows.count > 1 { try session.query("DO SLEEP(0.01)") }
                return try session.query("SHOW GLOBAL STATUS LIKE 'Aborted_clients'").rows.first?[1]
            }
            #expect(aborted == "0")
        }
    }

    @Test("A caller leaves at its deadline; the session stays out until the server answers, then goes back")
    func deadline() async throws {
        let configuration = try await SharedServer.schema("pool_deadline")
        let pool = SQLPool(configuration, size: 1, deadline: Self.patience)
        defer { pool.close() }
        let gatekeeper = SQLPool(configuration, size: 1, deadline: Self.patience)
        defer { gatekeeper.close() }
        try await gatekeeper.run { session throws(SQLError) in try session.query("SELECT GET_LOCK('pool_deadline', 0)")
        }
        let first = try await pool.run { session throws(SQLError) in session.threadID }
        let late = await lateError(of: "SELECT GET_LOCK('pool_deadline', 600)", on: pool)
        #expect(late?.kind == .timeout && late?.isOutcomeUnknown == true)
        let busy = await error {
            try await pool.run(deadline: .milliseconds(50)) { _ throws(SQLError) in Issue.record("ran too late") }
        }
        #expect(busy?.kind == .busy && busy?.isOutcomeUnknown == false)
        #expect(pool.busyCount == 1)
        try await gatekeeper.run { session throws(SQLError) in try session.query("DO RELEASE_LOCK('pool_deadline')") }
        #expect(try await pool.run { session throws(SQLError) in session.threadID } == first)
    }

    @Test("The queue is bounded")
    func queueBound() async throws {
        let pool = SQLPool(
            try await SharedServer.schema("pool_queue"), size: 1, queueMax: 2, deadline: Self.patience)
        defer { pool.close() }
        let phase = Phase()
        let kinds = await withTaskGroup(of: SQLError.Kind?.self) { group in
            for _ in 0..<8 {
                group.addTask {
                    let kind = await error {
                        _ = try await pool.run { session throws(SQLError) in
                            // None ends before one was refused.
                            while !phase.isRefused.load(ordering: .relaxed) { try session.query("DO SLEEP(0.01)") }
                        }
                    }?.kind
                    if kind == .busy { phase.isRefused.store(true, ordering: .relaxed) }
                    return kind
                }
            }
            return await group.reduce(into: [SQLError.Kind?]()) { $0.append($1) }
        }
        #expect(kinds.contains(.busy))
        #expect(kinds.filter { $0 == nil }.count >= 2)
        #expect(kinds.allSatisfy { $0 == nil || $0 == .busy })
    }

    @Test("An open transaction is rolled back before the session goes back")
    func hygiene() async throws {
        let pool = SQLPool(try await SharedServer.schema("pool_hygiene"), size: 1, deadline: Self.patience)
        defer { pool.close() }
        try await pool.run { session throws(SQLError) in
            try session.query("CREATE TABLE t (id INT PRIMARY KEY) ENGINE=InnoDB")
            try session.query("BEGIN")
            try session.query("INSERT INTO t VALUES (1)")
        }
        #expect(try await pool.run { session throws(SQLError) in try session.query("SELECT * FROM t").rows } == [])
    }

    @Test("A session that the server ended while idle is replaced without an error")
    func reconnects() async throws {
        let configuration = try await SharedServer.schema("pool_reconnect")
        let pool = SQLPool(configuration, size: 1, deadline: Self.patience)
        defer { pool.close() }
        let first = try await pool.run { session throws(SQLError) in session.threadID }
        let server = try await SharedServer.server()
        try await server.sql("KILL \(first)")
        try await MariaDBServer.eventually("the server has ended it") {
            try await server.value("SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE ID = \(first)") == "0"
        }
        let second = try await pool.run { session throws(SQLError) in
            try session.query("SELECT 1")
            return session.threadID
        }
        #expect(second != first)
        pool.reset()
        let third = try await pool.run { session throws(SQLError) in session.threadID }
        #expect(third != second)
    }

    @Test("Cancellation lets the caller go")
    func cancellation() async throws {
        let pool = SQLPool(try await SharedServer.schema("pool_cancel"), size: 1)
        defer { pool.close(interrupting: true) }
        let task = Task {
            await error {
                _ = try await pool.run(deadline: Self.patience) { session throws(SQLError) in
                    try session.query("SELECT SLEEP(120)")
                }
            }
        }
        while pool.busyCount == 0 { await Task.yield() }
        task.cancel()
        let kind = await task.value?.kind
        #expect(kind == .cancelled || kind == .closed)
    }

    @Test("Against a stopped server calls time out; abandon starts afresh and later calls succeed")
    func stoppedServer() async throws {
        try await MariaDBServer.withServer(id: 8, options: []) { server in
            let configuration = SQLConfiguration(
                address: .unix(server.socket), user: "root", connectTimeout: .seconds(1))
            let runner = SQLRunner(configuration, deadline: .milliseconds(200))
            defer { runner.close() }
            try await expectAnswer(runner)
            let pid = try #require(server.pid)
            Lab.send(SIGSTOP, to: pid)
            defer { kill(pid, SIGCONT) }
            for _ in 0..<3 {
                let stuck = await error { try await runner.query("SELECT 1") }
                // Where a call is stuck depends on how soon its thread gets to run.
                #expect([.timeout, .connect, .busy].contains(stuck?.kind), "\(String(describing: stuck))")
                runner.abandon()
            }
            let connecting = await error { try await runner.query("SELECT 1", deadline: Self.patience) }
            #expect(connecting?.kind == .connect)
            kill(pid, SIGCONT)
            try await expectAnswer(runner)
        }
    }

    /// A second for a connection, as this runner has, can be too little on a busy machine.
    private func expectAnswer(_ runner: SQLRunner) async throws {
        try await MariaDBServer.eventually("the server answers") {
            await error { try await runner.query("SELECT 1", deadline: Self.patience) } == nil
        }
    }

    @Test("Cutting a session off does not release a commit that waits for its quorum")
    func heldCommit() async throws {
        try await MariaDBServer.withServer(id: 9) { server in
            let pool = SQLPool(server.login(), size: 2, deadline: Self.patience)
            defer { pool.close(interrupting: true) }
            try await pool.run { session throws(SQLError) in
                try session.query("CREATE DATABASE d")
                try session.query("CREATE TABLE d.t (id INT PRIMARY KEY) ENGINE=InnoDB")
                try session.query("SET GLOBAL rpl_semi_sync_master_enabled=ON")
            }
            let late = await lateError(of: "INSERT INTO d.t VALUES (1)", on: pool)
            #expect(late?.kind == .timeout)
            try await MariaDBServer.eventually("the commit waits for its quorum") {
                try await server.status("Rpl_semi_sync_master_wait_sessions") == 1
            }
            pool.reset(interrupting: true)
            try await MariaDBServer.eventually("the thread is free again") { pool.busyCount == 0 }
            let waiting = try await server.status("Rpl_semi_sync_master_wait_sessions")
            #expect(waiting == 1)
            #expect(try await server.status("Rpl_semi_sync_master_no_tx") == 0)
            #expect(try await server.sql("SELECT * FROM d.t") == [])
        }
    }
}
