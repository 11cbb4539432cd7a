import APIModel
import ClusterCore
import Foundation
import MariaDBWire
import NIOCore
import NIOPosix
import Platform
import ReplicatedLog
import Replication

/// Sends an export to the leader's agent, which applies it. It needs no other connection than the agents' link.
@NodeLoop
package struct OrphanTransactionSender {
    private let environment: NodeEnvironment
    private let folder: OrphanExportFolder

    private nonisolated static let chunkBytesMax = 256 << 10
    private nonisolated static let chunkTransactionsMax = 200
    private static let listedMax = 1_000
    private static let listedBytesMax = 4 << 20

    package init(_ folder: OrphanExportFolder, _ environment: NodeEnvironment) {
        self.folder = folder
        self.environment = environment
    }

    private struct TransactionBatch: Sendable {
        var events = ByteBuffer()
        /// The outcomes of transactions that were decided locally, and are not sent.
        var outcomes: [OrphanApplyOutcome] = []
        var isLast = false
    }

    package func apply(isDryRun: Bool) async throws -> OrphanResolutionReport {
        let (threads, log) = (environment.threads, environment.cluster.log)
        let (manifest, reader) = try await threads.runIfActive { [folder] in
            (try folder.manifest(), try folder.reader())
        }
        var report = OrphanResolutionReport(name: folder.name, dryRun: isDryRun)
        var chunk = OrphanBinlogChunk(job: UUID().uuidString, isDryRun: isDryRun)
        var listedBytes = 0
        while true {
            try Task.checkCancellation()
            var batch = try await threads.runIfActive {
                // An earlier release did not record which of the exported transactions the cluster has.
                try Self.read(reader) { try manifest.shared == nil && log.contains($0) }
            }
            var outcomes: [OrphanApplyOutcome] = []
            while let bytes = batch.events.readBytes(length: min(Self.chunkBytesMax, batch.events.readableBytes)),
                !bytes.isEmpty
            {
                chunk.events = Data(bytes)
                guard case .outcomes(let answered)? = try await ask(.apply(chunk)) else {
                    throw AgentError("the primary's agent runs an earlier release; upgrade it first")
                }
                outcomes += answered
                chunk.offset += bytes.count
            }
            for outcome in outcomes + batch.outcomes { Self.add(outcome, to: &report, &listedBytes) }
            if batch.isLast { return report }
        }
    }

    /// The digests of the orphans that the primary has applied.
    package func findApplied() async throws -> Set<String> {
        let threads = environment.threads
        let reader = try await threads.runIfActive { [folder] in try folder.reader() }
        var applied: Set<String> = []
        while true {
            let digests = try await threads.runIfActive {
                var digests: [String] = []
                while digests.count < 5_000, let events = try reader.next() {
                    digests.append(DecodedBinlogTransaction(events).digest)
                }
                return digests
            }
            guard !digests.isEmpty, case .applied(let found)? = try await ask(.findApplied(digests: digests)) else {
                return applied
            }
            applied.formUnion(found)
        }
    }

    private nonisolated static func read(_ reader: OrphanBinlogReader, isLogged: (GTID) throws -> Bool) throws
        -> TransactionBatch
    {
        var batch = TransactionBatch()
        for _ in 0..<chunkTransactionsMax where batch.events.readableBytes < chunkBytesMax {
            guard let events = try reader.next() else {
                batch.isLast = true
                break
            }
            let transaction = DecodedBinlogTransaction(events)
            guard transaction.isRelevant else { continue }
            if let gtid = transaction.gtid, try isLogged(gtid) {
                batch.outcomes.append(OrphanApplyOutcome(gtid: transaction.name, result: .alreadyApplied))
            } else if transaction.problem != nil {
                // Do not send an undecodable transaction: it may lack its last event, so the receiver could not find
                // its end.
                batch.outcomes.append(
                    OrphanApplyOutcome(gtid: transaction.name, result: .unsupported, reason: transaction.obstacle))
            } else {
                batch.events.writeImmutableBuffer(events)
            }
        }
        return batch
    }

    private static func add(
        _ outcome: OrphanApplyOutcome, to report: inout OrphanResolutionReport, _ listedBytes: inout Int
    ) {
        switch outcome.result {
        case .applied: return report.applied += 1
        case .alreadyApplied: return report.alreadyApplied += 1
        case .conflict: report.conflicts += 1
        case .unsupported: report.unsupported += 1
        }
        listedBytes += outcome.change?.size ?? 0
        if report.unapplied.count < listedMax, listedBytes < listedBytesMax { report.unapplied.append(outcome) }
    }

    /// - Returns: nil when the leader's release does not know the request.
    private func ask(_ transfer: OrphanApplyRequest) async throws -> OrphanApplyRequest.Answer? {
        let leader = environment.cluster.leaderMember?.id ?? "the leader"
        let request = PeerRequest.orphans(id: environment.identity.nodeID, transfer)
        switch try await environment.peers.askLeader(request, within: OrphanApplyReceiver.chunkTimeMax).get() {
        case .orphans(let answer): return answer
        case let answer where answer.isRefusal(.unknownRequest): return nil
        case .refused(let reason), .tryLater(let reason):
            throw AgentError(
                "\(leader) answers: \(reason)".addingRemedy(
                    "Check the primary with `wolfscale status`, and run the command again"))
        case .welcome, .done, .askLeader, .certificate, .baseline, .checks, .accounts, .session, .recovery, .formation,
            .addresses, .summary, .invitation:
            throw AgentError("\(leader) sent an unexpected answer; run the same release on both hosts")
        }
    }
}
