import Foundation
import Galera
import LabSupport
import MariaDBClient
import Platform
import Probes
import Testing

/// The lease and the fence of a real node need no more than a commit does.
@NodeLoop @Suite(.needs(.loopDevices)) struct LeaseStatementTests {
    private let clock: SystemClock = SystemClock()

    /// A `tmpdir` that is missing fails the same queries as one that is full.
    @Test func aNodeWithoutATmpdirIsProbedLeasedOpenedAndFenced() async throws {
        let tmpdir: String = try Lab.makeFolder("tmpdir")
        defer { try? FileManager.default.removeItem(atPath: tmpdir) }
        // Some releases refuse named locks to a session with streaming replication.
        let options: [String] = ["tmpdir=\(tmpdir)", "wsrep_trx_fragment_size=100000"]
        try await RealContractCluster.with("a", domain: 1, size: 1, options: options) { cluster in
            try FileManager.default.removeItem(atPath: tmpdir)
            #expect(throws: SQLError.self) {
                try cluster.execute("SELECT 1 FROM information_schema.PROCESSLIST", at: 0)
            }
            try cluster.execute("SET GLOBAL tmp_table_size = 0", at: 0)
            let first: any SiteNode = cluster.connect(to: 0)
            let restarted: any SiteNode = cluster.connect(to: 0)
            defer { for node in [first, restarted] { node.close() } }

            _ = try await first.startedReadOnly()
            try await first.fence()
            try await awaitThreads(1, of: "fence", cluster)
            #expect(try await !first.guardFence())

            try await startLease(of: .seconds(600), at: first)
            try await first.makeWritable(runsEvents: false, requiresLease: true)
            try await awaitThreads(0, of: "fence", cluster)
            let older: [String] = try await awaitThreads(1, of: "lease", cluster)
            first.close()
            try await startLease(of: .seconds(600), at: restarted)
            let lease: [String] = try await awaitThreads(1, of: "lease", otherThan: older, cluster)
            #expect(try await !restarted.probe().isReadOnly)
            try await cluster.cause(.insert(1), at: 0)

            // A statement that was killed must not pass for a lease.
            try cluster.execute("KILL \(lease[0])", at: 0)
            let limit: ContinuousClock.Instant = .now + .seconds(30)
            while (try? await restarted.makeWritable(runsEvents: false, requiresLease: true)) != nil {
                try #require(.now < limit, "the node is still made writable")
            }

            try await startLease(of: .seconds(600), at: restarted)
            try await restarted.makeWritable(runsEvents: false, requiresLease: true)
            try await startLease(of: .seconds(4), at: restarted)
            restarted.close()
            try await awaitThreads(1, of: "fence", cluster)
            await #expect(throws: SQLError.self) { try await cluster.cause(.insert(2), at: 0) }
        }
    }

    private func startLease(of duration: Duration, at node: any SiteNode) async throws {
        try await node.start(LeaseTimer(issuedAt: node.readClock(), duration: duration))
    }

    /// Waits until the node runs that many guards or lease statements, and returns their connection ids.
    @discardableResult
    private func awaitThreads(
        _ count: Int, of kind: String, otherThan older: [String] = [], _ cluster: RealContractCluster
    ) async throws -> [String] {
        var ids: [String] = []
        let isReached: Bool = try await clock.wait(upTo: .seconds(30)) {
            ids = try cluster.execute("SHOW PROCESSLIST", at: 0).dictionaries
                .filter { $0["Info"]?.contains("wolfscale \(kind)") == true }.compactMap { $0["Id"] }
            return ids.count == count && !ids.contains(where: older.contains)
        }
        try #require(isReached, "\(ids.count) \(kind) statements are running")
        return ids
    }
}
