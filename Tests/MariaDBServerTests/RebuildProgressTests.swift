import APIModel
import ClusterCore
import Testing

@testable import MariaDBServer

@Suite struct RebuildProgressTests {
    @Test func theRateIsThatOfTheLastSeconds() {
        func after(_ seconds: Int) -> Instant { .zero + .seconds(seconds) }
        var progress = RebuildProgress(donor: "db1")
        progress.begin(2_000_000)
        for second in 0...30 { progress.copied(UInt64(second) * 40_000, at: after(second)) }
        #expect(progress.record(at: after(30)).bytesPerSecond == 40_000)
        #expect(progress.record(at: after(30)).secondsLeft == 20)
        // The donor slows down.
        for second in 31...60 { progress.copied(1_200_000 + UInt64(second - 30) * 1_000, at: after(second)) }
        #expect(progress.record(at: after(60)).bytesPerSecond == 1_000)
        #expect(progress.record(at: after(60)).secondsLeft == 770)
    }
}
