import ClusterCore
import Testing

@Suite struct BatchPacerTests {
    /// How long each batch waits, if its first transaction arrives `pause` after the batch before it was sent.
    private func delays(pause: Duration, delayMax: Duration = .milliseconds(100)) -> [Duration] {
        var pacer = BridgeBatchPacer(delayMax: delayMax)
        var now = Instant.zero
        return (0..<50).map { _ in
            now = now + pause
            let delay = pacer.delay(now: now)
            now = now + delay
            pacer.sent(now: now)
            return delay
        }
    }

    @Test func aQuietSiteNeverWaits() { #expect(delays(pause: .milliseconds(30)).allSatisfy { $0 == .zero }) }

    @Test func batchesFormAfterAShortBurst() {
        let delays = delays(pause: .zero)
        #expect(delays.prefix(4).allSatisfy { $0 == .zero })
        #expect(delays.dropFirst(4).allSatisfy { $0 >= .milliseconds(10) && $0 <= .milliseconds(20) })
    }

    @Test(arguments: [0, 3]) func theSettingIsAnUpperBound(milliseconds: Int) {
        #expect(delays(pause: .zero, delayMax: .milliseconds(milliseconds)).max() == .milliseconds(milliseconds))
    }
}
