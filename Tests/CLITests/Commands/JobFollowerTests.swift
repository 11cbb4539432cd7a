import APIModel
import ClusterCore
import Platform
import Testing

@testable import CLI

@Suite struct JobFollowerTests {
    private static let outage: CLIError = CLIError("no agent answers")

    /// Follows scripted answers, in which nil is an outage. The last answer repeats.
    private func follow<Answer, Outcome>(
        _ script: [Answer?], outageMax: Duration = .seconds(600),
        _ assess: (Answer) throws -> JobFollower.Progress<Outcome>
    ) async -> (outcome: Outcome?, error: String, lines: [String]) {
        var rest: [Answer?] = script
        var lines: [String] = []
        let follower: JobFollower = JobFollower(interval: .zero, outageMax: outageMax) { lines.append($0) }
        do {
            let outcome: Outcome = try await follower.follow(
                poll: {
                    guard let answer = rest.count > 1 ? rest.removeFirst() : rest[0] else { throw Self.outage }
                    return answer
                }, assess: assess)
            return (outcome, "", lines)
        } catch { return (nil, "\(error)", lines) }
    }

    private func reload(_ state: SiteDataReloadStatus.State, _ id: String?, _ step: String = "") -> SiteDataReloadStatus
    {
        var status: SiteDataReloadStatus = SiteDataReloadStatus()
        status.state = state
        status.id = id
        status.step = step
        return status
    }

    @Test func aJobIsFollowedThroughARestartOfTheAgent() async {
        let started: SiteDataReloadStatus = reload(.running, "1", "copying")
        let script: [SiteDataReloadStatus?] = [
            started, started, nil, nil, reload(.none, nil), reload(.running, "1", "checking"), reload(.finished, "1"),
        ]
        let result = await follow(script) { try SiteTransferReport.progress(of: started, in: $0) }
        #expect(result.outcome == reload(.finished, "1"))
        #expect(result.lines == ["copying", "waiting: no agent answers", "checking"])
    }

    @Test func aReloadThatDidNotFinishIsNoSuccess() async {
        var abandoned: SiteDataReloadStatus = reload(.failed, "1")
        abandoned.abandoned = true
        abandoned.failure = "a reload was abandoned, because this site has taken over"
        let endings: [(SiteDataReloadStatus?, String)] = [
            (nil, "no agent answers"), (reload(.none, nil), "was restarted"),
            (reload(.finished, "2"), "another reload"),
            (abandoned, "abandoned, because"), (reload(.failed, "1"), "the copy failed"),
        ]
        for (ending, reason) in endings {
            let result = await follow([ending], outageMax: .milliseconds(5)) {
                try SiteTransferReport.progress(of: reload(.running, "1"), in: $0)
            }
            #expect(result.error.contains(reason), "\(result)")
        }
    }

    @Test func anAgentOfAnEarlierReleaseIsFollowedUntilItRestarts() async {
        let started: SiteDataReloadStatus = reload(.running, nil)
        let finished: SiteDataReloadStatus = reload(.finished, nil)
        #expect(
            await follow([started, finished]) { try SiteTransferReport.progress(of: started, in: $0) }.outcome != nil)
        let restarted = await follow([reload(.none, nil), finished]) {
            try SiteTransferReport.progress(of: started, in: $0)
        }
        #expect(restarted.error.contains("was restarted"))
    }

    @Test func aComparisonEndsOnlyWithItsOwnResult() async {
        func status(_ id: String?, table: String? = nil, at time: String?, failure: String? = nil)
            -> DataVerificationStatus
        {
            var status: DataVerificationStatus = DataVerificationStatus(
                table: table, finishedAt: time, failure: failure)
            status.id = id
            return status
        }
        let started: DataVerificationStatus = status("2", table: "", at: "earlier")
        func result(_ script: [DataVerificationStatus?], outageMax: Duration) async -> DataVerificationStatus? {
            var run: VerificationRun = VerificationRun(started: started)
            return await follow(script, outageMax: outageMax) { try run.progress(in: $0) }.outcome
        }
        let own: DataVerificationStatus = status("2", at: "now")
        #expect(await result([status("1", at: "earlier", failure: "old"), own], outageMax: .seconds(600)) == own)
        #expect(await result([started, status("3", at: "now")], outageMax: .seconds(600)) == nil)
        #expect(await result([started, DataVerificationStatus()], outageMax: .zero) == nil)
    }

    @Test func aRebuildThatARestartHasEndedIsNoSuccess() throws {
        var member: MemberStatus = MemberStatus(
            Member(id: "db2", number: NodeNumber(2), role: .voter, address: "a:1"), state: .active)
        var run: RebuildCommand.Run = RebuildCommand.Run(node: "db2", previous: "earlier", hasBegun: true)
        for time in [nil, "earlier"] {
            member.copiedAt = time
            #expect(try run.progress(of: member, after: .zero) != .ended(member))
        }
        member.copiedAt = "now"
        #expect(try run.progress(of: member, after: .zero) == .ended(member))
    }

    @Test func aLaterDrillIsNotTakenForTheOneThatWasEnded() {
        var own: DrillStatus = DrillStatus()
        own.startedAt = "2027-01-04T14:05:00Z"
        var later: DrillStatus = DrillStatus()
        later.startedAt = "2027-01-04T15:05:00Z"
        later.state = .finished
        #expect(throws: CLIError.self) { try DrillCommand.progress(of: own, in: later) { $0.state == .finished } }
    }
}
