import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Replication
import Testing

@testable import Galera

/// A standby site that is far behind finds out whether batches or parallel appliers are faster.
@NodeLoop @Suite struct ApplyModeTests {
    /// An applier whose rate depends on the mode. It is probed twice a second.
    private struct Applier {
        var rates: [ApplyModeSelector.Mode: Int]
        var backlog = 100_000_000
        var mayStartTrial = true
        var selector = ApplyModeSelector()
        private(set) var restarts: [Int] = []
        private var ticks = 0
        private var applied = LSN.zero

        init(batched: Int, parallel: Int) { rates = [.batched: batched, .parallel: parallel] }

        var now: ClusterCore.Instant { .zero + .milliseconds(500 * ticks) }

        mutating func run(seconds: Int) {
            for _ in 0..<seconds * 2 {
                let step = min(backlog, rates[selector.mode, default: 0] / 2)
                (ticks, applied, backlog) = (ticks + 1, applied + step, backlog - step)
                let reason = selector.observe(
                    applied: applied, committed: applied + backlog, at: now, mayStartTrial: mayStartTrial)
                guard reason != nil else { continue }
                restarts.append(ticks / 2)
                selector.channelStarted(at: now)
            }
        }
    }

    @Test func theFasterModeStaysUntilTheWorkloadChanges() {
        var applier = Applier(batched: 200, parallel: 400)
        applier.run(seconds: 60)
        #expect(applier.selector.mode == .parallel && applier.restarts == [11])
        applier.rates = [.batched: 5_000, .parallel: 600]
        applier.run(seconds: 60)
        #expect(applier.selector.mode == .batched && applier.restarts.count == 2)
    }

    @Test(arguments: [600, 5_400])
    func trialsThatLoseTakeLittleOfAnHour(parallel: Int) {
        var applier = Applier(batched: 5_000, parallel: parallel)
        applier.run(seconds: 3_600)
        let trials = stride(from: 0, to: applier.restarts.count, by: 2).map {
            applier.restarts[$0 + 1] - applier.restarts[$0]
        }
        #expect(applier.selector.mode == .batched && trials == Array(repeating: 7, count: 7))
    }

    @Test func aShortBacklogOrAStalledApplierStartsNoTrial() {
        var short = Applier(batched: 200, parallel: 400)
        short.backlog = 4_000
        var stalled = Applier(batched: 0, parallel: 400)
        short.run(seconds: 60)
        stalled.run(seconds: 60)
        #expect(short.restarts.isEmpty && stalled.restarts.isEmpty)
    }

    @Test func oneLongStatementStartsNoTrial() {
        var applier = Applier(batched: 5_000, parallel: 600)
        applier.backlog = 80_000
        for (rate, seconds) in [(5_000, 2), (0, 60), (5_000, 20)] {
            applier.rates[.batched] = rate
            applier.run(seconds: seconds)
        }
        #expect(applier.backlog == 0 && applier.restarts.isEmpty)
    }

    @Test func oneLongStatementDoesNotDecideATrial() {
        var applier = Applier(batched: 200, parallel: 400)
        for (rate, seconds) in [(400, 15), (0, 35), (400, 15)] {
            applier.rates[.parallel] = rate
            applier.run(seconds: seconds)
        }
        #expect(applier.selector.mode == .parallel && applier.restarts == [11])
    }

    @Test(arguments: [(0, ApplyModeSelector.Mode.batched), (1_200, .parallel)])
    func aTrialThatRunsOutOfBacklogIsJudgedByWhatItHasShown(rest: Int, winner: ApplyModeSelector.Mode) {
        var applier = Applier(batched: 200, parallel: 400)
        applier.run(seconds: 12)
        #expect(applier.selector.mode == .parallel)
        applier.backlog = rest
        applier.run(seconds: 10)
        #expect(applier.selector.mode == winner)
    }

    @Test func aSiteThatHasCaughtUpReturnsToBatchesAfterAWhile() {
        var applier = Applier(batched: 200, parallel: 400)
        applier.backlog = 20_000
        applier.run(seconds: 600)
        #expect(applier.backlog == 0 && applier.selector.mode == .parallel)
        applier.run(seconds: 600)
        #expect(applier.selector.mode == .batched && applier.restarts.count == 2)
    }

    @Test func aPromotionEndsATrialAndStartsNone() {
        var applier = Applier(batched: 5_000, parallel: 600)
        applier.run(seconds: 13)
        #expect(applier.selector.mode == .parallel)
        applier.mayStartTrial = false
        applier.run(seconds: 600)
        #expect(applier.selector.mode == .batched && applier.restarts.count == 2)
    }

    @Test func parallelAppliersThatHaveFailedAreNotTriedAgainSoon() {
        var applier = Applier(batched: 200, parallel: 400)
        applier.run(seconds: 30)
        applier.selector.returnToBatches(at: applier.now)
        applier.run(seconds: 900)
        #expect(applier.selector.mode == .batched)
    }

    @Test(arguments: [0, 16])
    func aSiteTriesOnlyTheParallelAppliersThatItsNodeHas(threads: Int) async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1])) { bridge, a, b in
            b.kill()
            // A batch takes 400 ms, and has room for one row.
            (b.nodes[0].channelDelay, b.nodes[0].options.writeSetRowsMax) = (.milliseconds(400), 2)
            b.nodes[0].options.parallelThreads = threads
            try b.start()
            try await bridge.settle()
            for id in 1...100 { try a.insert(id) }
            let relay = b.backend.site.consensus.relay
            let hasSwitched = try await bridge.clock.wait(upTo: .seconds(20)) { relay.batcher == nil }
            #expect(hasSwitched == (threads > 0))
            #expect(b.backend.applyingServers.isEmpty == hasSwitched)
            b.nodes[0].channelDelay = .milliseconds(2)
            try await bridge.expectRows(Array(1...100))
            #expect((relay.batcher == nil) == hasSwitched)
        }
    }
}
