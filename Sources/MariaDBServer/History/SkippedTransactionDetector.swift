import ClusterCore
import MariaDBWire
import Platform
import Probes
import ReplicatedLog
import Replication

/// Finds transactions that the replica channel was told to skip.
///
/// `sql_slave_skip_counter`, `gtid_slave_pos` and replication filters leave no trace but a gap in the server's binlog.
/// The agent searches for one if anyone else has started the channel, or `gtid_slave_pos` is ahead of the binlog.
@NodeLoop
final class SkippedTransactionDetector: DatabaseComponent {
    let database: LocalDatabase
    /// Nil while the database does not follow, and where the agent cannot read the binary log.
    var channelMark: ChannelMark?

    /// A mark that is older is replaced, so that little of the binary log must be searched.
    private static let markAgeMax = Duration.seconds(30)

    init(_ database: LocalDatabase) {
        self.database = database
        channelMark = database.records.channelMark
    }

    /// Sets the mark after the agent has started the channel. Throws if the channel started beyond a gap.
    ///
    /// - Parameter starts: How many START SLAVE statements the agent has run since `before`.
    func channelStarted(at place: BinlogPlace?, from before: DatabaseObservation, starts: UInt64) async throws {
        guard let place else { return channelMark = nil }
        var mark = ChannelMark(place: place, before, at: clock.now)
        // If somebody else has started the channel as well, the next look at the database finds it out.
        mark.starts += starts
        // Somebody may have set `gtid_slave_pos` since the inspection. The next one then looks at what the binary log lacks.
        if !before.isAllLogged {
            var early = mark
            early.applied = before.binlogPosition
            if let skipped = try await gap(since: early, through: before.slavePosition, withRows: true) {
                early.isSuspect = true
                channelMark = early
                throw ControlError.wrongState("somebody made its replica channel skip transactions, \(skipped) first")
            }
        }
        channelMark = mark
    }

    /// To be asked before a look at the database, for ``moveMark(to:_:)`` after it. Nil while the mark is good enough.
    func placeForMark() async -> BinlogPlace? {
        guard let mark = channelMark, clock.now - mark.madeAt > Self.markAgeMax else { return nil }
        return await server.binlog?.end()
    }

    func moveMark(to place: BinlogPlace?, _ seen: DatabaseObservation) {
        guard let place, let mark = channelMark, !mark.isSuspect, mark.starts == seen.channelStarts,
            seen.isAllLogged
        else { return }
        channelMark = ChannelMark(place: place, seen, at: clock.now)
    }

    /// Whether somebody else has started the replica channel.
    func channelWasStarted(_ seen: DatabaseObservation) -> Bool {
        channelMark.map { !$0.isSuspect && seen.channelStarts > $0.starts } ?? false
    }

    /// The first transaction that the replica channel has skipped. The channel is stopped if it may have skipped any.
    func skippedTransaction() async throws -> GTID? {
        let control = try requireControl()
        guard let mark = channelMark else { return nil }
        let seen = try await control.observe()
        let isStarted = channelWasStarted(seen)
        // A server that was restarted counts from zero.
        let isUnknown = mark.isSuspect || seen.channelStarts < mark.starts
        // Somebody may also have set `gtid_slave_pos` after STOP SLAVE, and left it to the agent to start the channel.
        guard isStarted || isUnknown || !seen.isAllLogged else { return nil }
        _ = try await control.stopApplying()
        return try await gap(since: mark, through: control.observe().slavePosition, withRows: !isStarted)
    }

    /// Stops the channel of a replica that has logged statements of its own, and finds the first transaction that it skipped.
    ///
    /// A local statement takes the next sequence number. The leader's transaction with that number then fails, but the
    /// parallel applier still commits the rest of its commit group.
    func transactionDisplacedByLocalWrite() async throws -> GTID? {
        guard let mark = channelMark else { return nil }
        let control = try requireControl()
        let held = try await control.stopApplying()
        let seen = try await control.observe()
        // `gtid_slave_pos` may lack the rest of that group.
        let applied = try await readLog { log in try held.gtids.filter { try log.contains($0) } }
        let end = GTIDPosition(applied + seen.slavePosition.gtids)
        return try await gap(since: mark, through: end, withRows: !channelWasStarted(seen))
    }

    private func gap(since mark: ChannelMark, through applied: GTIDPosition, withRows: Bool) async throws -> GTID? {
        guard let held = await server.binlog?.transactions(since: mark.place) else { return nil }
        return try await readLog { log in
            // `gtid_slave_pos` may also name a transaction that is yet to come. Looked for first: the log may get it at any moment.
            if let unknown = try applied.gtids.first(where: { try !log.contains($0) }) { return unknown }
            return try log.firstTransaction(after: mark.applied, through: applied, missingIn: held, withRows: withRows)
        }
    }

}

extension DatabaseObservation {
    /// Whether the binary log ends no earlier than what the replica channel claims to have applied.
    fileprivate var isAllLogged: Bool { binlogPosition.covers(slavePosition) }
}

extension Log {
    /// The first whole transaction behind `start`, and not behind `end`, that is not in `held`. Nil also when the log no longer reaches back
    /// to `start`.
    ///
    /// - Parameter withRows: whether to pass over transactions that a replica may run without a trace in its binary log.
    func firstTransaction(
        after start: GTIDPosition, through end: GTIDPosition, missingIn held: Set<GTID>, withRows: Bool = false
    ) throws(WALError) -> GTID? {
        var next: LSN
        do throws(WALError) { next = try self.start(for: start) } catch {
            if case .positionPurged = error { return nil }
            throw error
        }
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
                        if withRows, try mayLeaveNoTrace(gtid) { continue }
                        return gtid
                    }
                }
            }
            next = last.next
        }
    }

    private func mayLeaveNoTrace(_ gtid: GTID) throws(WALError) -> Bool {
        guard let lsn = try locate(gtid),
            let entry = try read(from: lsn, bytesMax: 1).first?.entries().first(where: { $0.gtid == gtid })
        else { return false }
        return entry.kind == .transaction && StatementTransaction.isWhole(entry.body)
    }
}
