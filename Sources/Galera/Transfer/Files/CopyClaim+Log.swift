import ClusterCore
import DataTransfer
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

extension CopyClaim {
    /// Reads the claim of a copy that ends with the entry `end`. Blocks.
    ///
    /// - Parameter held: Transactions that are not compared. Writes outside the log may have changed their rows since.
    init(bridge: String, endingAt end: LSN, in log: Log, committed: LSN, after held: GTIDPosition) throws {
        let position: GTIDPosition = try log.state(through: end).position
        var next: LoggedTransaction?
        if end < committed, let batch = try log.read(from: end.next, bytesMax: 1).first {
            next = try batch.entries().dropFirst(Int(end.next - batch.first)).first.flatMap(
                LoggedTransaction.init(endedBy:))
        }
        var entries: ReverseLogEntries = ReverseLogEntries(log, from: end)
        try self.init(bridge: bridge, next: next) {
            while let entry = try entries.next() {
                // The batch may continue after `end`.
                guard let transaction = LoggedTransaction(endedBy: entry), position.covers(transaction.gtid) else {
                    continue
                }
                return held.covers(transaction.gtid) ? nil : transaction
            }
            return nil
        }
    }
}

extension GaleraSiteComponent {
    /// The claim of a copy that ends with the entry `end`.
    ///
    /// - Parameter held: What the copied node had when the copy began.
    func claim(endingAt end: LSN, of origin: CopyClaim.Origin, after held: GTIDPosition) async throws -> CopyClaim {
        let skipped: GTIDPosition = GTIDPosition(held.gtids + cluster.membership.galeraKnown.gtids)
        var claim: CopyClaim = try await readLog { [bridge = identity.clusterID, committed = cluster.committed] in
            try CopyClaim(bridge: bridge, endingAt: end, in: $0, committed: committed, after: skipped)
        }
        claim.origin = origin
        return claim
    }

    /// Waits until the log has all transactions of a copy at `position`, and returns the last one's entry.
    func awaitLastEntry(ofCopyAt position: GTIDPosition) async throws -> LSN {
        var committed: LSN
        var isInLog: Bool
        // The capture may have a backlog, so the wait ends only if the log stops growing.
        repeat {
            committed = cluster.committed
            isInLog = try await clock.wait(upTo: .seconds(120), pollingEvery: .milliseconds(100)) {
                try await site.position(through: cluster.committed).covers(position.restricted(to: site.domains))
            }
        } while !isInLog && cluster.committed > committed && site.isSource
        guard isInLog else {
            throw DataTransferError(
                "timed out waiting until the log has all writes in the copy; see `wolfscale status`")
        }
        return try await readLog { [committed = cluster.committed] in
            min(try $0.start(for: position).previous, committed)
        }
    }
}

extension CopyClaim.Origin {
    /// - Parameter seen: An observation of the node from before the request for the copy.
    init(_ seen: GaleraObservation) { self.init(stateID: seen.stateID, domain: seen.domain, seqno: seen.lastCommitted) }
}
