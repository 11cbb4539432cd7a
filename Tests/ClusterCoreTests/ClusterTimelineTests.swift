import ClusterCore
import Testing

@Suite struct ClusterTimelineTests {
    private func contact(_ seconds: Double, _ reason: String? = nil) -> ClusterTimeline.MemberLiveness {
        ClusterTimeline.MemberLiveness(member: "db2", silence: .seconds(seconds), reason: reason)
    }

    @Test func aFailureIsToldOnceWithItsTimes() {
        var story = ClusterTimeline()
        #expect(story.observe([contact(0.4)], nowMs: 1_000).isEmpty)
        let lost = story.observe([contact(3, "connection refused")], nowMs: 10_000)
        #expect(lost.map(\.text) == ["db2 stopped answering (connection refused)"] && lost[0].atMs == 7_000)
        #expect(story.observe([contact(4)], nowMs: 11_000).isEmpty)
        #expect(
            story.recordLeader("db3", after: "db2", .lostMember, waited: .milliseconds(640), nowMs: 7_700).map(\.text)
                == ["db3 leads, because db2 was lost; writes waited 0.6 s"])
        let back = story.observe([contact(0.1)], nowMs: 160_000)
        #expect(back.map(\.text) == ["db2 answers again, after 2 m 33 s"])
        #expect(story.lines.map(\.kind) == [.lost, .leads, .back])
        #expect(
            story.recordLeader("db2", after: "db3", .handover, waited: .milliseconds(41), nowMs: 170_000).map(\.text)
                == ["db2 leads, because db3 handed over; writes waited 41 ms"])
        #expect(
            story.recordLeader("db2", after: "db2", .lostDatabase, waited: .seconds(3), nowMs: 180_000).map(\.text)
                == ["db2 leads, because its database was lost; writes waited 3.0 s"])
    }

    /// The next leader goes on where the last one ended, whatever it heard of first.
    @Test func allMembersTellTheSame() {
        var first = ClusterTimeline()
        _ = first.observe([contact(3)], nowMs: 10_000)
        var second = ClusterTimeline()
        #expect(second.add(first.lines) == first.lines)
        #expect(second.add(first.lines).isEmpty)
        #expect(second.observe([contact(60)], nowMs: 67_000).isEmpty)
        for second in 1...60 {
            _ = first.recordLeader("host\(second)", after: nil, .lostMember, waited: nil, nowMs: Int64(second) * 20_000)
        }
        #expect(first.lines.count == ClusterTimeline.linesMax)
        #expect(first.observe([contact(3_600)], nowMs: 3_607_000).isEmpty, "db2 is still known to be lost")
    }

    @Test func aTroubleThatLastsIsToldOnceWithItsEnd() {
        var story = ClusterTimeline()
        #expect(story.observe("db2", trouble: ("its disk is full", .seconds(1)), nowMs: 11_000).isEmpty)
        for second: Int64 in 3...9 {
            _ = story.observe("db2", trouble: ("its disk is full", .seconds(second)), nowMs: 10_000 + second * 1_000)
        }
        for _ in 1...2 { _ = story.observe("db2", trouble: nil, nowMs: 20_000) }
        #expect(story.lines.map(\.text) == ["db2: its disk is full", "db2 works again, after 10.0 s"])
    }

    @Test func aMemberThatComesBackAsTheLeaderIsBack() {
        var story = ClusterTimeline()
        _ = story.observe([contact(3)], nowMs: 10_000)
        _ = story.recordLeader("db2", after: "db3", .lostMember, waited: nil, nowMs: 20_000)
        // By a clock that is late.
        for second: Int64 in 21...23 { _ = story.observe([contact(4)], nowMs: second * 1_000) }
        #expect(story.lines.map(\.kind) == [.lost, .back, .leads, .lost])
    }
}
