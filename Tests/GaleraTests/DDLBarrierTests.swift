import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Testing

/// An overloaded standby node misses its probes, and would hang if rows overtook its DDL. (decision 64)
@NodeLoop @Suite struct DDLBarrierTests {
    enum Ending: CaseIterable { case answers, leavesTheCluster, staysSilent }

    @Test(arguments: Ending.allCases) func rowsWaitForASilentNodeAfterDDL(ending: Ending) async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 3])) { bridge, a, b in
            let holder = try #require(b.nodeInUse)
            let silent = try #require(b.nodes.first { $0 !== holder })
            silent.isCutOffFromAgent = true
            try a.nodes[0].commit(ModelWriteSet(statement: "CREATE INDEX v ON shop.t (v)"))
            try await bridge.commit(1, at: a)
            try await bridge.clock.sleep(for: .seconds(20))
            #expect(holder.rows[1] == nil)

            switch ending {
            case .answers: silent.isCutOffFromAgent = false
            case .leavesTheCluster: silent.kill()
            case .staysSilent: break
            }
            try await bridge.wait("the row is applied", within: .seconds(ending == .staysSilent ? 45 : 15)) {
                holder.rows[1] != nil
            }
        }
    }
}
