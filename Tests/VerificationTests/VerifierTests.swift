import APIModel
import ClusterCore
import ControlPlaneSupport
import Jobs
import Logging
import Platform
import Testing

@testable import DataTransfer
@testable import Verification

@NodeLoop @Suite struct VerifierTests {
    private let clock = VirtualClock()
    private let verifier: DataVerificationRunner
    private let table = TableChecksumQueries(schema: "shop", name: "orders", columns: ["id"], key: [])

    init() {
        verifier = DataVerificationRunner(jobs: JobRunner(clock: clock, logger: Logger(label: "test")), clock: clock)
    }

    private func start(_ work: @escaping Job.Work) { verifier.start(work) { _ in } }

    private var findings: DataVerificationStatus {
        var status: DataVerificationStatus = verifier.status
        status.id = nil
        return status
    }

    @Test func eachRunHasItsOwnID() async {
        start {}
        let first: String? = verifier.status.id
        start {}
        let second: String? = verifier.status.id
        await clock.run(for: .seconds(1))
        #expect(first != nil && second != first && verifier.status.id == second)
    }

    @Test func aFailurePausesScheduledRunsUntilOneSucceeds() async {
        start { throw AgentError("no server") }
        #expect(verifier.status.table == "")
        await clock.run(for: .seconds(60))
        #expect(findings == DataVerificationStatus(failure: "no server") && !verifier.job.isDue)
        start {}
        await clock.run(for: .seconds(1))
        #expect(findings == DataVerificationStatus() && verifier.job.isDue)
    }

    @Test(arguments: [false, true]) func cancellingEndsTheRunAtOnce(hasStarted: Bool) async {
        start { try await clock.sleep(for: .seconds(100)) }
        if hasStarted { await clock.run(for: .seconds(1)) }
        let status = verifier.cancel()
        #expect(status.table == nil && status.failure != nil && !verifier.isRunning)
        await clock.run(for: .seconds(1))
        #expect(verifier.status == status && verifier.job.isDue)
    }

    @Test func aNewRunWaitsForTheOldOneAndDropsItsFindings() async {
        start {
            // This cleanup ignores cancellation, like a request to another member.
            try await Task { try await clock.sleep(for: .seconds(2)) }.value
            verifier.skip("old")
        }
        await clock.run(for: .seconds(1))
        start { verifier.skip("new") }
        await clock.run(for: .seconds(2))
        #expect(findings == DataVerificationStatus(skipped: ["new"]))
    }

    /// A table with the keys 1 to 1,000, of which the `wrong` ones differ; nil if the other server is offline.
    private struct FakeComparison: RowRangeComparison {
        var partsPerRound = Int.max
        var wrong: [Int]?

        private func keys(_ range: TableChecksumQueries.Range) -> [Int] {
            let (low, high) = (range.after.flatMap { Int($0[0]) }, range.through.flatMap { Int($0[0]) })
            return Array((low ?? 0) + 1..<(high ?? 1_000) + 1)
        }

        func firstPart(of range: TableChecksumQueries.Range) -> TableChecksumQueries.Range {
            .init(after: range.after, through: keys(range).dropFirst(9).first.map { ["\($0)"] } ?? range.through)
        }

        func differing(among parts: [TableChecksumQueries.Range]) -> [TableChecksumQueries.Range]? {
            wrong.map { wrong in parts.filter { keys($0).contains(where: wrong.contains) } }
        }

        func differingRows(in parts: [TableChecksumQueries.Range]) -> [String]? {
            wrong.map { parts.flatMap(keys).filter($0.contains).map(String.init) }
        }
    }

    private func record(_ comparison: FakeComparison, in range: TableChecksumQueries.Range = .init()) async throws
        -> [[String]]
    {
        try await verifier.recordRows(in: [range], of: table, at: "b", mayVanish: true, using: comparison)
        return verifier.status.differences.map(\.keys)
    }

    @Test(arguments: [1, Int.max]) func differingRowsAreFoundUpToALimit(partsPerRound: Int) async throws {
        #expect(try await record(.init(partsPerRound: partsPerRound, wrong: [])).isEmpty)
        let wrong = [1, 10, 11, 1_000]
        #expect(try await record(.init(partsPerRound: partsPerRound, wrong: wrong)) == [wrong.map(String.init)])
        #expect(try await record(.init(partsPerRound: partsPerRound, wrong: Array(20...200))).map(\.count) == [100])
    }

    @Test func theRangeIsReportedIfTheMemberStopsAnswering() async throws {
        #expect(try await record(.init(), in: .init(after: ["5"], through: ["50"])) == [["5…50"]])
    }

    @Test func tablesWithDifferingDefinitionsAreSkipped() {
        let found = TableChecksumQueries.ComparableTables(tables: [table])
        #expect(verifier.comparableTables(in: found, except: .init()) == [table])
        #expect(verifier.comparableTables(in: found, except: .init(names: ["table shop.orders"])).isEmpty)
        #expect(verifier.status.skipped.count == 1)
    }

    @Test func theWalkAdaptsItsRangesAndCoversEachTable() {
        var walk = TableRangeIterator([table, table], rows: 4, limits: 3...6, target: .seconds(1))
        walk.advance(past: .init(through: ["4"]), took: .zero)
        #expect(walk.rows == 6 && walk.remainder == .init(after: ["4"]))
        walk.advance(past: walk.remainder, took: .seconds(2))
        #expect(walk.rows == 3 && walk.remainder == .init() && walk.table != nil)
        let shrunk = [walk.shrink(), walk.shrink()]
        walk.advance(past: walk.remainder, took: .zero)
        #expect(shrunk == [true, false] && walk.table == nil)
    }
}
