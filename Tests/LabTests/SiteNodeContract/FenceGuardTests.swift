import Galera
import LabSupport
import MariaDBClient
import NIOPosix
import Platform
import Probes
import Testing

/// The statement that keeps a real node fenced must end as soon as the agent makes the node writable.
@NodeLoop @Suite(.needs(.loopDevices)) struct FenceGuardTests {
    private let clock = SystemClock()
    private let guards = """
        SELECT ID FROM information_schema.PROCESSLIST WHERE INFO LIKE '%wolfscale fence%' AND ID <> CONNECTION_ID()
        """

    /// A switchover that fails makes the site writable again right after the fence, while the guards are starting.
    @Test func aGuardThatIsStillStartingDoesNotFenceAWritableNode() async throws {
        try await RealContractCluster.with("a", domain: 1, size: 1) { cluster in
            let node = cluster.connect(to: 0)
            defer { node.close() }
            for round in 0..<400 {
                try await node.fence()
                // The rounds meet the guard at each moment of its start.
                try await clock.sleep(for: .microseconds(round % 40 * 100))
                try await node.makeWritable(runsEvents: false, requiresLease: false)
                let hasEnded = try await clock.wait(upTo: .seconds(30), pollingEvery: .milliseconds(2)) {
                    try cluster.execute(guards, at: 0).rows.isEmpty
                }
                try #require(hasEnded, "a guard is left in round \(round)")
                #expect(try await !node.probe().isReadOnly, "round \(round)")
            }
        }
    }

    /// The stall that such a KILL causes is too rare to provoke. So this statement poses as a guard that is
    /// overdue to wake up, and the server's count of statements shows whether the agent has waited for it.
    @Test func aGuardIsNotKilledAsItWakesUp() async throws {
        try await RealContractCluster.with("a", domain: 1, size: 1) { cluster in
            let node = cluster.connect(to: 0)
            defer { node.close() }
            let sleeper = Task {
                try await NIOThreadPool.singleton.runIfActive {
                    try cluster.execute("DO 'wolfscale fence 0', SLEEP(600)", at: 0)
                }
            }
            let isDue = try await clock.wait(upTo: .seconds(30)) {
                try !cluster.execute(guards + " AND TIME_MS > 50", at: 0).rows.isEmpty
            }
            try #require(isDue)
            func pauses() throws -> Int? {
                try cluster.execute("SHOW GLOBAL STATUS LIKE 'Com_do'", at: 0).rows[0][1].flatMap { Int($0) }
            }
            let before = try #require(try pauses())
            try await node.makeWritable(runsEvents: false, requiresLease: false)
            #expect(try pauses() == before + 1)
            await #expect(throws: SQLError.self, "it was killed") { try await sleeper.value }
        }
    }
}
