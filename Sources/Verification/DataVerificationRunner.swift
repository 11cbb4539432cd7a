import APIModel
import ClusterCore
import DataTransfer
import Foundation
import Jobs
import Platform

/// A backend's implementation of `wolfscale verify`, which compares the primary's data with that of the other members.
@NodeLoop
package protocol DataVerificationBackend: AnyObject, Sendable {
    var verifier: DataVerificationRunner { get }
    func begin(_ request: DataVerificationRequest) throws(AdministrationError) -> DataVerificationStatus
}

extension DataVerificationBackend {
    package var status: DataVerificationStatus { verifier.status }
    package func cancel() -> DataVerificationStatus { verifier.cancel() }

    /// Adopts the status that the leader reports, so that its findings survive a change of leader.
    package func adopt(_ other: DataVerificationStatus?) {
        if let other, !verifier.isRunning { verifier.status = other }
    }
}

/// Runs one verification at a time, and collects its findings.
@NodeLoop
package final class DataVerificationRunner {
    package var status = DataVerificationStatus()
    package let job: Job
    /// Unlike the job's state, this is false as soon as the run is cancelled.
    package private(set) var isRunning = false
    /// Whether a run, even a cancelled one, may still hold snapshots or record findings.
    private var isBusy = false
    private var startCount: Int = 0
    private let clock: any NodeClock
    private let createdAt: Date

    /// The limit for each list of findings, because every report to the other members carries them.
    package static let listedMax = 50
    /// The fraction of time for which a scheduled verification works. It sleeps for the rest.
    package static let scheduledShare: Double = 0.03
    private static let keysMax = 100
    private static let pollInterval = Duration.milliseconds(10)
    /// How long scheduled verifications pause after a failure.
    private static let backoff = Backoff.fixed(.seconds(3_600))

    package init(jobs: JobRunner, clock: any NodeClock) {
        job = jobs.makeJob("verification", backoff: Self.backoff)
        self.clock = clock
        createdAt = clock.date
    }

    /// Whether a scheduled verification should start. Zero hours means never.
    package func isDue(everyHours hours: Int) -> Bool {
        guard hours > 0, job.isDue else { return false }
        let last = status.completeAt.flatMap { Date(iso8601: $0) } ?? createdAt
        return clock.date.timeIntervalSince(last) > Double(hours) * 3_600
    }

    /// Marks a verification that the previous leader left unfinished as failed. Only the leader calls this.
    package func failInheritedRun(because reason: @autoclosure () -> String? = nil) {
        guard !isRunning, status.table != nil else { return }
        status.table = nil
        status.failure = reason() ?? "the leader changed during the comparison; run `wolfscale verify` again"
    }

    /// Starts a verification with empty findings. One in progress is cancelled, and is waited for.
    ///
    /// - Parameters:
    ///   - id: That of an interrupted verification which this one continues.
    ///   - definitions: The initial value in the status, where nil means that definitions were not compared.
    package func start(
        id: String? = nil, definitions: [DataVerificationStatus.SchemaDifference]? = nil, _ work: @escaping Job.Work,
        onFailure: @escaping Job.FailureHandler
    ) {
        var fresh = DataVerificationStatus(
            table: "", finishedAt: status.finishedAt, completeAt: status.completeAt, differedAt: status.differedAt,
            definitions: definitions)
        startCount += 1
        fresh.id = id ?? "\(Int64(clock.date.timeIntervalSince1970 * 1_000))-\(startCount)"
        (status, isRunning) = (fresh, true)
        job.start { [self, fresh] in
            while isBusy { try await clock.sleep(for: Self.pollInterval) }
            try Task.checkCancellation()
            (status, isBusy) = (fresh, true)
            defer { isBusy = false }
            try await work()
            try Task.checkCancellation()
            job.reset()
            (status.table, isRunning) = (nil, false)
        } onFailure: { [self] error in
            (status.table, status.failure, isRunning) = (nil, job.failure, false)
            onFailure(error)
        }
    }

    func cancel() -> DataVerificationStatus {
        guard isRunning else { return status }
        job.cancel()
        (status.table, status.failure, isRunning) = (nil, "the comparison was stopped on request", false)
        return status
    }

    // MARK: Findings

    /// Records that something was not compared, and why.
    package func skip(_ text: String) {
        if !status.skipped.map(\.exact).contains(text.exact), status.skipped.count < Self.listedMax {
            status.skipped.append(text)
        }
    }

    package func record(_ definitions: [DataVerificationStatus.SchemaDifference]) {
        let all = (status.definitions ?? []) + definitions
        if all.count > Self.listedMax {
            skip(
                "more definitions differ than are listed; `wolfscale verify` lists the others once the listed ones are equal"
            )
        }
        status.definitions = Array(all.prefix(Self.listedMax))
    }

    /// Finds and records the rows that differ on member `id`, in ranges whose checksums differ.
    ///
    /// - Parameter mayVanish: Whether the rows may have become equal since. If no key is found, nothing is recorded then.
    package func recordRows(
        in ranges: [TableChecksumQueries.Range], of table: TableChecksumQueries, at id: String, endpoint: String? = nil,
        mayVanish: Bool,
        using comparison: some RowRangeComparison
    ) async throws {
        var keys: [String] = []
        for range in ranges {
            keys += try await comparison.locateDifferences(in: range, limit: Self.keysMax - keys.count)
        }
        if !keys.isEmpty || !mayVanish { recordDifference(in: table, at: id, endpoint: endpoint, keys: keys) }
    }

    /// - Parameter endpoint: The member's Galera node that differs, if it is not the one in use.
    package func recordDifference(
        in table: TableChecksumQueries, at id: String, endpoint: String? = nil, keys: [String] = []
    ) {
        let keys: [String] = (takeDifference(in: table, at: id, endpoint: endpoint)?.keys ?? []) + keys
        guard status.differences.count < Self.listedMax else {
            return skip(
                "more tables differ than are listed; `wolfscale verify` lists the others once the listed ones are equal"
            )
        }
        status.differences.append(
            .init(node: id, endpoint: endpoint, table: table.description, keys: Array(keys.prefix(Self.keysMax))))
    }

    package func recordRepair(of table: TableChecksumQueries, at id: String, endpoint: String?) {
        guard let difference = takeDifference(in: table, at: id, endpoint: endpoint) else { return }
        status.repaired = Array(((status.repaired ?? []) + [difference]).prefix(Self.listedMax))
    }

    package func takeDifference(in table: TableChecksumQueries, at id: String, endpoint: String?)
        -> DataVerificationStatus.RowDifference?
    {
        status.differences.firstIndex {
            $0.node == id && $0.endpoint == endpoint && $0.table.exact == table.description.exact
        }
        .map { status.differences.remove(at: $0) }
    }

    /// Returns the tables whose rows can be compared, and records the others as skipped.
    package func comparableTables(
        in found: TableChecksumQueries.ComparableTables, except differing: TablesWithSchemaDrift
    )
        -> [TableChecksumQueries]
    {
        for text in found.skipped { skip(text) }
        for table in found.tables where !differing.allows(table.name, in: table.schema) {
            skip("the rows of \(table.description), because its definition differs")
        }
        return found.tables.filter { differing.allows($0.name, in: $0.schema) }
    }

    /// The error for a requested table that cannot be compared.
    package nonisolated static func noTable(_ name: String, reason: String? = nil) -> AgentError {
        AgentError(reason ?? "there is no table \(name); write SCHEMA.TABLE")
    }
}

/// The tables whose definitions differ. Their rows are not compared: a checksum over a missing column would stop a
/// member's applier.
package struct TablesWithSchemaDrift {
    /// The differing objects, named as in ``SchemaAndGrantDefinitions``.
    package var names: Set<ExactText>
    /// False if the list of differences was truncated, so that no table is known to be safe.
    package var isExhaustive = true

    package init(names: Set<ExactText> = []) { self.names = names }

    package func allows(_ table: String, in schema: String) -> Bool {
        let object: String = SchemaAndGrantDefinitions.object(of: "table \(schema).\(table)")
        return isExhaustive && !names.contains(object.exact) && !names.contains("database \(schema)")
    }
}
