import APIModel
import ClusterCore
import Foundation
import MariaDBClient
import MariaDBWire
import NIOCore
import Platform
import Replication

/// The primary's part of `wolfscale orphans apply`: receives a member's orphans in chunks, and applies them.
@NodeLoop
package final class OrphanApplyReceiver {
    /// The state of one `wolfscale orphans apply` between its chunks.
    private final class ApplyRun: @unchecked Sendable {  // `applier` is used only on the runner's thread
        let id: String
        let runner: SQLRunner
        var applier: OrphanApplier
        var splitter = BinlogTransactionSplitter()
        var offset = 0
        var expiry: ScheduledTimer?

        init(_ chunk: OrphanBinlogChunk, login: SQLConfiguration) {
            id = chunk.job
            runner = SQLRunner(login, deadline: OrphanApplyReceiver.chunkTimeMax, name: "orphans")
            applier = OrphanApplier(isDryRun: chunk.isDryRun)
        }
    }

    private let clock: any NodeClock
    /// The `orphans apply` commands in progress, by the ID of the sending member.
    private var jobs: [String: ApplyRun] = [:]

    /// The timeout for applying one chunk is long, because a chunk may complete a very large transaction.
    nonisolated static let chunkTimeMax = Duration.seconds(3_600)
    private static let idleMax = Duration.seconds(120)
    /// Limits the row data in an answer, which must fit into a link frame even if JSON escapes every character.
    private static let displayedBytesMax = 200 << 10

    package init(clock: any NodeClock) { self.clock = clock }

    /// - Parameter login: The login to the writable database; nil if this member has none.
    package func answer(_ request: OrphanApplyRequest, from member: String, login: SQLConfiguration?) async
        -> PeerAnswer
    {
        guard let login else { return .tryLater(reason: "its database takes no writes at the moment") }
        do {
            switch request {
            case .apply(let chunk): return .orphans(.outcomes(try await apply(chunk, from: member, login)))
            case .findApplied(let digests):
                let runner = SQLRunner(login, deadline: .seconds(10), name: "orphans")
                defer { runner.close() }
                let found = try await runner.run { session throws(SQLError) in
                    try AppliedOrphansTable.applied.find(digests, session)
                }
                return .orphans(.applied(digests: found))
            }
        } catch { return .tryLater(reason: "\(error)") }
    }

    private func apply(
        _ chunk: OrphanBinlogChunk, from member: String, _ login: SQLConfiguration
    ) async throws -> [OrphanApplyOutcome] {
        // Remove the run from `jobs` while it applies a chunk, so that no second chunk can run concurrently.
        let previous = jobs.removeValue(forKey: member)
        previous?.expiry?.cancel()
        guard let job = chunk.offset == 0 ? ApplyRun(chunk, login: login) : previous, job.id == chunk.job,
            job.offset == chunk.offset
        else {
            throw AgentError(
                """
                the transfer was interrupted; run `wolfscale orphans apply` again, which skips what is applied \
                already
                """
            )
        }
        job.offset += chunk.events.count
        let transactions = try job.splitter.append(chunk.events.withUnsafeBytes { ByteBuffer(bytes: $0) })
        var outcomes = try await job.runner.run { session throws(SQLError) in
            try job.applier.apply(transactions, session)
        }
        jobs[member] = job
        job.expiry = clock.schedule(at: clock.now + Self.idleMax) { [weak self] in self?.jobs[member] = nil }
        var size = 0
        for index in outcomes.indices {
            size += outcomes[index].change?.size ?? 0
            if size > Self.displayedBytesMax { outcomes[index].change = nil }
        }
        return outcomes
    }

    package func stop() {
        for job in jobs.values { job.expiry?.cancel() }
        jobs = [:]
    }
}
