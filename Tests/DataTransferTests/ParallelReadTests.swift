import LabSupport
import MariaDBClient
import Platform
import Synchronization
import Testing

@testable import DataTransfer

@Suite struct ParallelReadTests {
    @Test func sessionsShareOneSnapshotWhileClientsCommit() async throws {
        let login: SQLConfiguration = try await SharedServer.schema("shared_snapshot")
        try await BlockingThread.run("test") {
            let sessions: [SQLSession] = try (0..<4).map { _ in try SQLSession(login) }
            try sessions[0].query("CREATE TABLE t (id INT PRIMARY KEY, n INT) SELECT 1 AS id, 0 AS n")
            let writer: SQLSession = try SQLSession(login)
            let writing: OneShotThread<Void> = OneShotThread("test") {
                while true { try writer.query("UPDATE t SET n = n + 1") }
            }
            var values: Set<String?> = []
            var mostSessions: Int = 0
            while values.count < 100, !writing.isFinished() {
                let seen: [String?] = try SharedSnapshot.begin(in: sessions).map {
                    try sessions[$0].query("SELECT n FROM t").scalar
                }
                #expect(Set(seen).count == 1, "\(seen)")
                values.insert(seen[0])
                mostSessions = max(mostSessions, seen.count)
            }
            writer.interrupt()
            #expect(values.count == 100 && mostSessions == 4)
        }
    }

    @Test func aServerWithManyRunningStatementsIsBusy() async throws {
        try await MariaDBServer.withServer(id: 1, options: []) { server in
            try await BlockingThread.run("test") {
                let (session, load): (SQLSession, NodeLoadCheck) = (
                    try SQLSession(server.login()), NodeLoadCheck(ownSessions: 1)
                )
                #expect(try !load.isHigh(session))
                try session.query("DO GET_LOCK('busy', 0)")
                for _ in 0...NodeLoadCheck.threadsRunningMax {
                    OneShotThread("test") { _ = try SQLSession(server.login()).query("DO GET_LOCK('busy', 600)") }
                }
                try Lab.eventually("the server is busy") { try load.isHigh(session) }
            }
        }
    }

    @Test(arguments: [false, true])
    func onlyTheFirstWorkerWorksWhileTheOthersMayNot(mayWork: Bool) async throws {
        try await BlockingThread.run("test") {
            let queue: ParallelQueue<Int> = ParallelQueue()
            let done: Mutex<[Int: Int]> = Mutex([:])
            queue.append([1, 2, 3])
            queue.complete()
            try queue.run(workers: 3, mayWork: { _ in mayWork }, interrupt: {}) { item, worker in
                done.withLock { $0[item] = worker }
                if mayWork { try Lab.eventually("all three are in flight") { done.withLock { $0.count >= 3 } } }
                if item == 3 { queue.prepend([4]) }
            }
            let workers: [Int: Int] = done.withLock { $0 }
            #expect(workers.count == 4 && Set(workers.values).count == (mayWork ? 3 : 1))
        }
    }
}
