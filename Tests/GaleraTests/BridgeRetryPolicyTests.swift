import ClusterCore
import Testing

@testable import Galera

@Suite struct BridgeRetryPolicyTests {
    @Test func pausesAreShortForSomeSecondsAndThenLong() {
        var attempts = BridgeRetryPolicy()
        let searching = BridgeRoleState.following(.searching(reason: "no node"))
        for _ in 0..<BridgeRetryPolicy.shortPausesMax {
            let pause = attempts.pause(in: searching)
            #expect(pause == BridgeRetryPolicy.shortPause)
        }
        let pause = attempts.pause(in: searching)
        #expect(pause == BridgeRetryPolicy.longPause)
    }

    /// After so many of them the site is fenced: they are a clock.
    @Test func waitingForALeaderKeepsItsPace() {
        var attempts = BridgeRetryPolicy()
        let (waiting, searching) = (
            attempts.pause(in: .waiting), attempts.pause(in: .following(.searching(reason: "")))
        )
        #expect(waiting == BridgeRetryPolicy.longPause && searching == BridgeRetryPolicy.shortPause)
    }

    @Test func aReasonIsNewOnce() {
        var attempts = BridgeRetryPolicy()
        let news = ["refused", "refused", "still in the cluster", "refused"].map { attempts.failed($0) }
        #expect(news == [true, false, true, true])
    }
}
