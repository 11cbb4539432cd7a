import APIModel
import Foundation
import Testing

@testable import Agent

@Suite struct JobHistoryTests {
    private func time(_ seconds: Int) -> Date { Date(timeIntervalSince1970: Double(seconds)) }

    private func resync(_ id: String, _ state: SiteDataReloadStatus.State, copied: UInt64 = 0) -> [JobStatus] {
        var status = SiteDataReloadStatus()
        status.id = id
        status.state = state
        status.resync = SiteResyncProgress()
        status.copiedBytes = copied
        status.totalBytes = 200
        return JobStatus(status).map { [$0] } ?? []
    }

    @Test func aJobIsListedOnceWithItsProgressAndItsTimes() {
        var history = JobHistory()
        let started: Bool = history.update(with: resync("1", .running), at: time(0))
        let progressed: Bool = history.update(with: resync("1", .running, copied: 80), at: time(5))
        #expect(started && !progressed)
        #expect(history.jobs.map(\.percent) == [40])
        for second in [9, 20] { history.update(with: resync("1", .finished), at: time(second)) }
        #expect(history.jobs.map(\.state) == [.finished])
        #expect(history.jobs.map(\.startedAt) == ["1970-01-01T00:00:00Z"])
        #expect(history.jobs.map(\.finishedAt) == ["1970-01-01T00:00:09Z"])
    }

    @Test func aRestartInterruptsAJobUntilItResumes() throws {
        let stored: String = """
            {"jobs": [{"kind": "resync", "id": "1", "member": "b", "state": "running", "detail": "",
            "started_at": "1970-01-01T00:00:00Z"}]}
            """
        var history = try JSONDecoder().decode(JobHistory.self, from: Data(stored.utf8))
        history.update(with: [], at: time(60))
        #expect(history.jobs.map(\.state) == [.interrupted])
        history.update(with: resync("1", .running), at: time(61))
        #expect(history.jobs.map(\.state) == [.running])
        #expect(history.jobs.map(\.startedAt) == ["1970-01-01T00:00:00Z"])
    }

    @Test func aFailedBackupIsNotTakenForTheLastGoodOne() {
        var history = JobHistory()
        var status = BackupStatus()
        let polls: [(copying: UInt64?, last: String?, failure: String?)] = [
            (3, nil, nil), (nil, "20261217-140500", nil), (1, "20261217-140500", nil),
            (nil, "20261217-140500", "no space"), (nil, "20261217-140500", "no space"),
        ]
        for poll in polls {
            status.copyingMB = poll.copying
            status.lastCopy = poll.last
            status.failure = poll.failure
            history.update(with: JobStatus.backups(status), at: time(0))
        }
        #expect(history.jobs.map(\.state) == [.finished, .failed])
        #expect(history.jobs.map(\.detail) == ["stored as 20261217-140500", "no space"])
    }

    @Test func aJobBetweenTwoPollsIsListedButAnInheritedOneIsNot() throws {
        var status = DataVerificationStatus(tables: 2)
        status.id = "1"
        status.finish(at: time(100), isComplete: true)
        let verification: JobStatus = try #require(JobStatus(status))
        var history = JobHistory()
        history.update(with: [verification], at: time(200))
        #expect(history.jobs.isEmpty)
        history.update(with: [verification], at: time(101))
        #expect(history.jobs.map(\.detail) == ["tables: 2, differences: 0"])
    }

    @Test func theOldestJobsAreDroppedUnlessTheyAreStillReported() {
        var history = JobHistory()
        let drill = JobStatus(kind: "drill", id: "old", state: .finished, detail: "")
        for number in 1...30 { history.update(with: [drill] + resync("\(number)", .finished), at: time(number)) }
        let expected: [String] = ["old"] + (22...30).map { "\($0)" }
        #expect(history.jobs.compactMap(\.id) == expected)
    }
}
