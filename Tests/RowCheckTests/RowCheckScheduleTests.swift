import ClusterCore
import Testing

@testable import RowCheck

@Suite struct RowCheckScheduleTests {
    /// A server that applies entries of 1 KB at a steady rate, and checks 10,000 of them in a second.
    private struct Server {
        var schedule = RowCheckSchedule()
        var now = Instant.zero
        var applied: UInt64 = 0
        var busy = Duration.zero
        /// How often each entry was read.
        var reads: [UInt64: Int] = [:]
        /// How long the next round is stalled.
        var stall = Duration.zero

        mutating func run(seconds: Int, rate: UInt64, hasBacklog: Bool = false) {
            for _ in 0..<seconds {
                now = now + .seconds(1)
                applied += rate
                guard let round = schedule.nextRound(at: now, applied: LSN(applied), hasBacklog: hasBacklog) else {
                    continue
                }
                var coverage = RowCheckSchedule.Coverage(applied: LSN(applied))
                var time = Duration.milliseconds(2) + exchange(&stall, with: .zero)
                if case .routine(let first, let bytesMax, _) = round {
                    let count = min(LSN(applied).next - first, UInt64(max(bytesMax / 1_000, 1)))
                    coverage.entries = LSN(applied - count + 1)...LSN(applied)
                    coverage.bytes = Int(count) * 1_000
                    time += .microseconds(100) * Int(count)
                    for entry in applied - count + 1...applied { reads[entry, default: 0] += 1 }
                }
                busy += time
                schedule.record(coverage, of: round, from: now, to: now + time)
            }
        }
    }

    @Test func underLightLoadEveryEntryIsReadAtOnceAndAgainLater() {
        var server = Server()
        server.run(seconds: 1, rate: 0)
        server.run(seconds: 100, rate: 100)
        #expect((1...server.applied).allSatisfy { server.reads[$0] != nil })
        server.run(seconds: 45, rate: 0)
        #expect((1...server.applied).allSatisfy { server.reads[$0, default: 0] >= 2 })
        #expect(server.schedule.share == 1)

        let busy = server.busy
        server.run(seconds: 100, rate: 0)
        #expect(server.busy == busy, "an idle server gets no queries")
        #expect(server.schedule.share == nil)
    }

    @Test(arguments: [true, false])
    func underHeavyLoadASampleIsReadWithinTheBudget(hasBacklog: Bool) {
        var server = Server()
        server.run(seconds: 10, rate: 20_000, hasBacklog: hasBacklog)
        server.busy = .zero
        server.run(seconds: 300, rate: 20_000, hasBacklog: hasBacklog)
        #expect(server.busy < .seconds(3) && server.busy > .seconds(1))
        #expect((0.001...0.01).contains(server.schedule.share ?? 0))

        server.run(seconds: 20, rate: 100)
        let before = server.applied
        server.run(seconds: 20, rate: 100)
        #expect((before + 1...server.applied).allSatisfy { server.reads[$0] != nil }, "every entry is read again")
    }

    @Test func aStalledRoundLeavesNoLaterEntryOfAQuietServerUnread() {
        var server = Server()
        server.run(seconds: 1, rate: 0)
        server.stall = .seconds(20)
        server.run(seconds: 3, rate: 20, hasBacklog: true)
        server.run(seconds: 10, rate: 20)
        #expect((1...server.applied).allSatisfy { server.reads[$0] != nil })
    }

    @Test func aBurstOnAQuietServerIsReadInFull() {
        var server = Server()
        server.run(seconds: 30, rate: 10)
        server.run(seconds: 1, rate: 3_000)
        #expect(server.schedule.share == 1)
    }

    @Test func aBreakAsksForAWindowThatReachesBackToTheLastCheckedEntry() {
        var server = Server()
        #expect(server.schedule.nextRound(at: .zero, applied: LSN(0), hasBacklog: true) == .window(lastChecked: nil))
        server.run(seconds: 5, rate: 10)
        server.schedule.noteBreak()
        #expect(
            server.schedule.nextRound(at: server.now, applied: LSN(900), hasBacklog: true)
                == .window(lastChecked: LSN(50)))
    }
}
