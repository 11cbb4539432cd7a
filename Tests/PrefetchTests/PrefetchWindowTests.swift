import ClusterCore
import Testing

@testable import Prefetch

@Suite struct PrefetchWindowTests {
    private func gtid(_ sequence: UInt64) -> GTID { GTID(domain: 1, server: 1, sequence: sequence) }

    private func sample(at sequence: UInt64, changedRows: Int) -> ApplierSample {
        ApplierSample(position: GTIDPosition([gtid(sequence)]), changedRows: changedRows)
    }

    /// Transactions 1 to 3, each with 100 rows of two pages.
    private func filled(rowsInFlight: Int = 0) -> PrefetchWindow {
        var window = PrefetchWindow(sample(at: 0, changedRows: 5_000), rowsInFlight: rowsInFlight)
        for row in 0..<300 where window.appendRow(of: gtid(UInt64(row / 100 + 1))) { window.appendLookups(pages: 2) }
        return window
    }

    @Test func theWindowSlidesInsideATransactionAndAtEachCommit() {
        var window = filled()
        #expect(window.isFull(pagesMax: 600) && !window.isFull(pagesMax: 601))
        #expect(window.advance(to: sample(at: 0, changedRows: 5_000)) == .init(isMoving: false, pages: 0))
        #expect(window.advance(to: sample(at: 0, changedRows: 5_040)) == .init(isMoving: true, pages: 80))
        #expect(window.advance(to: sample(at: 2, changedRows: 5_230)) == .init(isMoving: true, pages: 380))
        #expect((window.appliedRows, window.pagesAhead) == (230, 140))
    }

    @Test func rowsThatTheApplierHasPassedNeedNoLookup() { #expect(filled(rowsInFlight: 250).pagesAhead == 100) }

    @Test func aCommitCorrectsForRowsThatOtherSessionsChanged() {
        var window = filled()
        _ = window.advance(to: sample(at: 0, changedRows: 1_000_000))
        _ = window.advance(to: sample(at: 1, changedRows: 1_000_010))
        #expect(window.appliedRows == 110)
        let isAhead = window.appendRow(of: gtid(4))
        #expect(isAhead)
    }

    @Test func aLongTransactionWhoseRowsAreCountedTwiceIsCalibrated() {
        var window = filled()
        for step in 1...8 { _ = window.advance(to: sample(at: 0, changedRows: 5_000 + 10 * step)) }
        #expect(!window.needsCalibration)
        _ = window.advance(to: sample(at: 0, changedRows: 9_000))
        #expect(window.needsCalibration && window.appliedRows == 4_000)
        window.calibrate(rowsInFlight: 2_000)
        _ = window.advance(to: sample(at: 0, changedRows: 9_100))
        #expect(!window.needsCalibration && window.appliedRows == 2_050)
    }

    @Test func rowsWithoutLookupsFillTheWindowToo() {
        var window = PrefetchWindow(sample(at: 0, changedRows: 0), rowsInFlight: 0)
        for _ in 0..<20_000 { _ = window.appendRow(of: gtid(1)) }
        #expect(window.isFull(pagesMax: 512))
    }
}

@Suite struct PrefetchPacingTests {
    private func run(
        _ pacing: inout PrefetchPacing, seconds: Int, pagesPerSecond: Int, diskShare: Double, missRatio: Double = 1,
        hasQueue: Bool = false
    ) {
        let name = IndexLookup.Name(table: TableName(schema: "s", name: "t"), index: "PRIMARY", purpose: .row)
        let outcome = PrefetchOutcome(
            lookup: IndexLookup(name, columns: [], positions: []), lookups: 16, pages: 16, seconds: diskShare / 20,
            pagesRead: Int(16 * missRatio))
        for _ in 0..<seconds * 20 {
            pacing.record(
                .init(isMoving: pagesPerSecond > 0, pages: pagesPerSecond / 20),
                PrefetchReport(outcomes: [outcome], hasQueue: hasQueue), readersMax: 16, elapsed: .milliseconds(50))
        }
    }

    @Test func theWindowFollowsTheApplierAndFitsTheBufferPool() {
        var (large, small) = (PrefetchPacing(oldPages: 1_000_000), PrefetchPacing(oldPages: 800))
        #expect((large.windowPages, small.windowPages) == (1_024, 200))
        run(&large, seconds: 3, pagesPerSecond: 10_000, diskShare: 8)
        run(&small, seconds: 3, pagesPerSecond: 10_000, diskShare: 8)
        #expect((4_900...5_000).contains(large.windowPages) && small.windowPages == 200)
        #expect(large.pollInterval > .milliseconds(60) && small.pollInterval == .milliseconds(25))
        run(&small, seconds: 20, pagesPerSecond: 10_000, diskShare: 8, missRatio: 0.5)
        #expect((390...400).contains(small.windowPages))
    }

    @Test func readersAreAddedWhileLookupsQueueAndRemovedAfterwards() {
        var pacing = PrefetchPacing(oldPages: 10_000)
        run(&pacing, seconds: 1, pagesPerSecond: 2_000, diskShare: 2, hasQueue: true)
        #expect(pacing.readers == 16)
        run(&pacing, seconds: 10, pagesPerSecond: 200, diskShare: 0.2)
        #expect(pacing.readers == 1 && !pacing.isUseless)
    }

    @Test func prefetchingEndsWhenTheDataIsInMemoryButNotWhileTheApplierIsBlocked() {
        var pacing = PrefetchPacing(oldPages: 10_000)
        run(&pacing, seconds: 60, pagesPerSecond: 0, diskShare: 0)
        #expect(pacing.isIdle && !pacing.isUseless && pacing.pollInterval == .milliseconds(100))
        run(&pacing, seconds: 1, pagesPerSecond: 9_000, diskShare: 0.01)
        #expect(pacing.isUseless && !pacing.hasHelped)
    }

    @Test func waitingForAProcessorDoesNotCountAsWaitingForTheDisk() {
        func seconds(_ statistics: String) -> Double {
            let name = IndexLookup.Name(table: TableName(schema: "s", name: "t"), index: "PRIMARY", purpose: .row)
            var outcome = PrefetchOutcome(lookup: IndexLookup(name, columns: [], positions: []), lookups: 16, pages: 16)
            outcome.read(analysis: #"{"query_block": {"r_total_time_ms": 50.1, "table": {\#(statistics)}}}"#)
            return (outcome.diskSeconds * 1_000).rounded() / 1_000
        }
        #expect(seconds(#""r_engine_stats": {"pages_accessed": 48}"#) == 0)
        #expect(seconds(#""r_engine_stats": {"pages_accessed": 48, "pages_read_time_ms": 16}"#) == 0.016)
        // An older server reports only the whole time.
        #expect(seconds("") == 0.05)
    }

    @Test(arguments: [(100, 0, 0, 25), (84, 16, 0, 25), (3, 0, 0, 0), (100, 0, 20, 2), (100, 0, 16, 0)])
    func mostConnectionsAreLeftToOthers(free: Int, own: Int, accountMax: Int, spare: Int) {
        let sample = ApplierSample(freeConnections: free, accountConnectionsMax: accountMax)
        #expect(sample.connectionsToSpare(ownReaders: own) == spare)
    }
}
