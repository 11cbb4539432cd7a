import ClusterCore
import MariaDBWire
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Finds transactions that the replica channel was told to skip.
///
/// `sql_slave_skip_counter`, `gtid_slave_pos` and replication filters leave no trace but a gap in the server's binlog.
/// The agent searches for one if anyone else has started the channel, or `gtid_slave_pos` is ahead of the binlog.
@NodeLoop
final class SkippedTransactionDetector: UsesLocalDatabase {
    let database: LocalDatabase
    /// The latest replica checkpoint; nil unless the database follows and the agent can read its binlog.
    var replicaCheckpoint: GapFreeReplicaCheckpoint?

    /// An older checkpoint is replaced, so that a search for gaps reads little of the binlog.
    private static let checkpointAgeMax = Duration.seconds(30)

    init(_ database: LocalDatabase) {
        self.database = database
        replicaCheckpoint = database.records.replicaCheckpoint
    }

    /// Sets the checkpoint after the agent has started the replica channel. Throws if the channel started beyond a gap.
    ///
    /// - Parameter starts: How many START SLAVE statements the agent has run since `before`.
    func channelStarted(at place: BinlogCoordinates?, from before: DatabaseObservation, starts: UInt64) async throws {
        guard let place else { return replicaCheckpoint = nil }
        var mark = GapFreeReplicaCheckpoint(place: place, before, at: clock.now)
        // Count only the agent's own START SLAVE statements, so that the next poll detects anyone else's.
        mark.starts += starts
        // `gtid_slave_pos` may have been advanced since the inspection. A suspect checkpoint makes the next inspection
        // search the binlog for the gap.
        if !before.isAllLogged {
            var early = mark
            early.applied = GTIDState(before.binlogPosition.gtids)
            if let skipped = try await gap(since: early, through: before.slavePosition, ignoringUnlogged: true) {
                early.isSuspect = true
                replicaCheckpoint = early
                throw ServerControlError.wrongState(
                    "somebody made its replica channel skip transactions, \(skipped) first")
            }
        }
        replicaCheckpoint = mark
    }

    /// The binlog coordinates for a new checkpoint; nil while the current one is recent. Call it before polling the
    /// server, and ``advanceCheckpoint(to:_:)`` afterwards.
    func coordinatesForCheckpoint() async -> BinlogCoordinates? {
        guard let mark = replicaCheckpoint, clock.now - mark.madeAt > Self.checkpointAgeMax else { return nil }
        return await server.binlog?.end()
    }

    func advanceCheckpoint(to place: BinlogCoordinates?, _ seen: DatabaseObservation) {
        guard let place, let mark = replicaCheckpoint, !mark.isSuspect, mark.starts == seen.channelStarts,
            seen.isAllLogged
        else { return }
        replicaCheckpoint = GapFreeReplicaCheckpoint(place: place, seen, at: clock.now)
    }

    /// Whether anyone but the agent has started the replica channel since the checkpoint.
    func channelWasStarted(_ seen: DatabaseObservation) -> Bool {
        replicaCheckpoint.map { !$0.isSuspect && seen.channelStarts > $0.starts } ?? false
    }

    /// The first transaction that the replica channel has skipped. The channel is stopped if it may have skipped any.
    func skippedTransaction() async throws -> GTID? {
        let control = try requireControl()
        guard let mark = replicaCheckpoint else { return nil }
        let seen = try await control.observe()
        let isStarted = channelWasStarted(seen)
        // A restart resets the server's count of START SLAVE statements.
        let isUnknown = mark.isSuspect || seen.channelStarts < mark.starts
        // Somebody may also have set `gtid_slave_pos` after STOP SLAVE, and left it to the agent to start the channel.
        guard isStarted || isUnknown || !seen.isAllLogged else { return nil }
        _ = try await control.stopApplying()
        return try await gap(since: mark, through: control.observe().slavePosition, ignoringUnlogged: !isStarted)
    }

    /// Stops the channel of a replica that has logged statements of its own, and finds the first transaction that it
    /// skipped.
    ///
    /// A local statement takes the next sequence number. The leader's transaction with that number then fails, but the
    /// parallel applier still commits the rest of its commit group.
    func transactionDisplacedByLocalWrite() async throws -> GTID? {
        guard let mark = replicaCheckpoint else { return nil }
        let control = try requireControl()
        let held = try await control.stopApplying()
        let seen = try await control.observe()
        // `gtid_slave_pos` may lack the rest of the failed commit group, so add the GTIDs from the binlog.
        let applied = try await readLog { log in try held.gtids.filter { try log.contains($0) } }
        let end = GTIDPosition(applied + seen.slavePosition.gtids)
        return try await gap(since: mark, through: end, ignoringUnlogged: !channelWasStarted(seen))
    }

    private func gap(since mark: GapFreeReplicaCheckpoint, through applied: GTIDPosition, ignoringUnlogged: Bool)
        async throws
        -> GTID?
    {
        guard let held = await server.binlog?.transactions(since: mark.place) else { return nil }
        return try await readLog { log in
            // `gtid_slave_pos` may have been set to a future transaction. Check that first, because the log may receive
            // it at any moment.
            if let unknown = try applied.gtids.first(where: { try !log.contains($0) }) { return unknown }
            return try log.firstTransaction(
                after: mark.applied.position, through: applied, missingIn: held, ignoringUnlogged: ignoringUnlogged)
        }
    }
}

extension DatabaseObservation {
    /// Whether the binary log ends no earlier than what the replica channel claims to have applied.
    fileprivate var isAllLogged: Bool { binlogPosition.covers(slavePosition) }
}

extension Log {
    /// The first complete transaction after `start` and through `end` that is missing from `held`. Nil also if `start`
    /// has been purged from the log.
    ///
    /// - Parameter ignoringUnlogged: Ignores transactions that a replica may apply without writing to its binlog.
    func firstTransaction(
        after start: GTIDPosition, through end: GTIDPosition, missingIn held: Set<GTID>, ignoringUnlogged: Bool = false
    ) throws(WALError) -> GTID? {
        guard case .success(var next) = try retainedStart(for: start) else { return nil }
        while true {
            let headers = try headers(from: next, limit: 256)
            guard let last = headers.last?.last else { return nil }
            for header in headers {
                switch header.kind {
                case .noOp, .membership, .fragmentFirst, .fragmentMiddle: continue
                case .transactions, .fragmentLast: break
                }
                for range in header.gtidRanges {
                    for sequence in range.first...range.last {
                        let gtid = GTID(domain: range.domain, server: range.server, sequence: sequence)
                        guard !start.covers(gtid), end.covers(gtid), !held.contains(gtid) else { continue }
                        if ignoringUnlogged, try mayBeUnlogged(gtid) { continue }
                        return gtid
                    }
                }
            }
            next = last.next
        }
    }

    private func mayBeUnlogged(_ gtid: GTID) throws(WALError) -> Bool {
        guard let entry = try lastEntry(of: gtid) else { return false }
        return entry.kind == .transaction && StatementBasedTransaction.isWhole(entry.body)
    }
}
