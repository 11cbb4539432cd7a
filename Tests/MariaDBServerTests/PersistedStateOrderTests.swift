import ClusterCore
import ControlPlaneSupport
import Dispatch
import Platform
import Replication
import Testing

@testable import MariaDBServer

@Suite struct PersistedStateOrderTests {
    @Test func aStalledDiskBlocksNothingAndKeepsTheOrderOfWrites() async throws {
        try await TestCluster.with(TestCluster.voters(1)) { cluster in
            let history = cluster.nodes[0].history
            let disk = DispatchSemaphore(value: 0)
            history.later { _ in disk.wait() }
            let records = PersistedDatabaseState(cluster.nodes[0].environment)
            history.record("test", "it happened")
            records.saveProgress(applied: LSN(9), crashSafePosition: try #require(GTIDPosition("0-1-9")), mark: nil)
            #expect(history.recent.map(\.reason) == ["it happened"])
            #expect(try history.store.events(last: 1).isEmpty && history.store.loadApplied().lsn == .zero)
            disk.signal()
            // The old position must not be written after the replacement.
            await records.replaced(holding: GTIDPosition())
            #expect(await history.events(last: 1).map(\.reason) == ["it happened"])
            #expect(try history.store.loadApplied() == AppliedPosition())
        }
    }

}
