import Foundation
import Testing

@testable import Galera

@Suite struct CaptureLagEstimateTests {
    private let start: Date = Date(timeIntervalSince1970: 1_000_000)

    @Test func idleTimeIsNoLag() {
        var watermark = CaptureLagEstimate(time: start)
        #expect(watermark.advance(isCaughtUp: true, lastCaptured: start, now: start + 3_600) == 0)
        #expect(watermark.advance(isCaughtUp: false, lastCaptured: start, now: start + 3_601) == 1)
    }

    @Test func theLagGrowsDuringAPauseAndShrinksWithTheBacklog() {
        var watermark = CaptureLagEstimate(time: start)
        #expect(watermark.advance(isCaughtUp: false, lastCaptured: nil, now: start + 900) == 900)
        #expect(watermark.advance(isCaughtUp: false, lastCaptured: start + 800, now: start + 1_000) == 200)
    }

    @Test func aTimestampInTheFutureHidesNoLag() {
        var watermark = CaptureLagEstimate(time: start)
        #expect(watermark.advance(isCaughtUp: false, lastCaptured: start + 86_400, now: start + 900) == 900)
    }
}
