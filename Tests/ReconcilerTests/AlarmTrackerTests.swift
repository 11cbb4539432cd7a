import APIModel
import ClusterCore
import Testing

@testable import Reconciler

@Suite struct AlarmTrackerTests {
    private static func alarm(_ reason: String = "") -> HookEvent.Alarm {
        HookEvent.Alarm(member: "db1", code: .diskFull, reason: reason)
    }

    /// Each character is one second, with `x` for a problem. The result has `+` for a beginning and `-` for an end.
    private func events(_ seconds: String, active: [HookEvent.Alarm] = []) -> String {
        var tracker = AlarmTracker(active: active)
        return seconds.enumerated().map { second, mark in
            let problems = mark == "x" ? [Self.alarm("\(second)"), Self.alarm("another")] : []
            let (began, ended) = tracker.update(problems, now: Instant.zero + .seconds(second))
            return began.isEmpty && ended.isEmpty ? "." : (began.map { _ in "+" } + ended.map { _ in "-" }).joined()
        }.joined()
    }

    @Test func aPassingProblemRaisesNoAlarm() { #expect(events("xxxx.xxxx.") == "..........") }

    @Test func aLastingProblemBeginsAndEndsOnceWhateverItsText() {
        #expect(events("xxxxxx..xx.......") == ".....+.........-.")
    }

    @Test func anAlarmFromBeforeARestartEnds() { #expect(events("......", active: [Self.alarm()]) == ".....-") }
}
