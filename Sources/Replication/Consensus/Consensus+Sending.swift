import ClusterCore
import Logging
import NIOCore
import NIOPosix
import Platform
import ReplicatedLog
import WANLink

/// Sends log entries to peers. The receiver's credit limits what is in flight; the rest of a backlog stays on disk.
extension Consensus {
    /// The most that one append message carries, unless a single batch is larger.
    nonisolated private static let messageBytesMax = 256 << 10

    func pumpAll() { for member in raft.membership.members { pump(member.number) } }

    /// Sends a peer its missing entries while the link has capacity, from the cache or from disk.
    package func pump(_ peer: NodeNumber) {
        while admits(peer), !isReading(for: peer), network.bulkCapacity(to: peer) > 0,
            let next = replica.nextAppend(to: peer, bytesMax: Self.messageBytesMax)
        {
            switch next {
            case .send(let request, let batches): if !send(request, batches, to: peer) { return }
            case .read(let request): read(request, for: peer)
            }
        }
    }

    /// Restarts replication to a peer after a reconnect, because entries in flight may be lost.
    package func connected(_ peer: NodeNumber) {
        gate?.connected(peer)
        // A bridge's only voter waits for this report before it sends Raft messages.
        if cluster.membership.isBridge { peers.sendReport(to: peer) }
        handle(.connectionReset(to: peer))
        pump(peer)
    }

    private func isReading(for peer: NodeNumber) -> Bool { feeds[peer]?.isReading ?? false }

    /// Returns false if the link or Raft rejected the message; the caller then stops sending.
    private func send(_ request: AppendEntriesPlan, _ batches: [LogBatch], to peer: NodeNumber) -> Bool {
        let message = RaftMessageCodec.encodeAppend(request, batches: batches.map { sendable($0).bytes })
        guard network.sendBulk(message, to: peer), replica.sent(request, batches, to: peer) else { return false }
        feeds[peer, default: PeerReplicationProgress()].sent(batches)
        return true
    }

    /// With `link.compression = "lz4"`, compresses a batch that is stored uncompressed.
    private func sendable(_ batch: LogBatch) -> LogBatch {
        guard compressesForLinks, batch.header.codec == .none else { return batch }
        do { return try batch.recoded(.lz4) } catch {
            logger.error(
                """
                cannot read a batch of the log, so it cannot be sent to other members. Check this host's disk, and run \
                `wolfscale wal inspect`
                """, metadata: ["lsn": "\(batch.first)", "error": "\(error)"])
            return batch
        }
    }

    private func read(_ request: AppendEntriesPlan, for peer: NodeNumber) {
        feeds[peer, default: PeerReplicationProgress()].isReading = true
        let log = log
        let from = request.prev.lsn.next
        threads.runIfActive(eventLoop: NodeLoop.eventLoop) {
            request.carried(of: try log.read(from: from, bytesMax: Self.messageBytesMax))
        }.whenComplete { [weak self] result in
            NodeLoop.assumeIsolated { self?.didRead(result, for: request, peer: peer) }
        }
    }

    private func didRead(_ result: Result<[LogBatch], any Error>, for request: AppendEntriesPlan, peer: NodeNumber) {
        precondition(isReading(for: peer), "two reads of the log were in flight for member \(peer)")
        feeds[peer]?.isReading = false
        switch result {
        case .success(let batches):
            if !replica.isWanted(request, by: peer) || send(request, batches, to: peer) { pump(peer) }
        case .failure(let error):
            logger.error(
                """
                cannot read the log for another member, which cannot catch up from this node. Check this host's disk, \
                and run `wolfscale wal inspect`
                """, metadata: ["peer": "\(peer)", "error": "\(error)"])
        }
    }
}

/// The progress and traffic of log replication to one peer.
package struct PeerReplicationProgress {
    /// Whether a read from disk is in flight.
    var isReading = false
    /// The last entry sent in this leader's term.
    private(set) var highest = LSN.zero
    /// The bytes of batches that were sent more than once.
    package private(set) var resentBytes: UInt64 = 0

    mutating func sent(_ batches: [LogBatch]) {
        for batch in batches {
            if batch.last <= highest { resentBytes += UInt64(batch.bytes.readableBytes) }
            highest = max(highest, batch.last)
        }
    }

    /// Resets the high-water mark, because entries sent in an earlier term may have been overwritten.
    mutating func beginTerm() { highest = .zero }
}
