import APIModel
import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Reconciler
import Replication
import Testing

@testable import Galera

@NodeLoop
@Suite struct FailoverCounterTests {
    @Test(arguments: [false, true]) func noNodeIsWritableBeforeTheCountersHaveMoved(hasWitness: Bool) async throws {
        try await ModelBridge.with(ModelBridge.Layout(hasWitness: hasWitness)) { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.expectRows([1])
            for agent in bridge.agents where agent !== b { agent.kill() }
            try await bridge.clock.sleep(for: .seconds(15))
            var request = SwitchoverRequest(force: true)
            request.raiseCounters = true
            try await bridge.switchOver(request, at: b)
            try await bridge.wait("b takes writes") { b.nodes.allSatisfy(\.takesClientWrites) }
            #expect(b.backend.raisedCounters.raised.count == 1 && b.backend.raisedCounters.skipped.isEmpty)
        }
    }

    @Test func aPlannedSwitchoverLeavesTheCounters() async throws {
        try await ModelBridge.with { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.switchOver(SwitchoverRequest(), at: b)
            try await bridge.settle()
            #expect(b.backend.raisedCounters == RaisedCounters())
        }
    }

    @Test func aGapNeverExhaustsAColumn() {
        func gap(_ type: String, next: UInt64 = 1) -> UInt64? {
            CounterStatements.limit(ofType: type).flatMap { CounterStatements.gap(left: $0 - next) }
        }
        #expect(gap("bigint(20) unsigned") == 1_000_000 && gap("int(11)") == 1_000_000)
        #expect(gap("int(11)", next: 2_137_483_647) == 100_000 && gap("int(11)", next: 2_147_483_000) == nil)
        #expect(gap("mediumint(9)") == 83_886)
        #expect(gap("smallint(5) unsigned") == nil && gap("tinyint(4)") == nil && gap("double") == nil)
    }
}
