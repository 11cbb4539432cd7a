import ClusterCore
import MariaDBWire
import NIOPosix
import Platform
import Probes
import ReplicatedLog
import Replication

/// The replica channel at a moment when nobody but the agent had started it: the database had everything through `applied`.
package struct ChannelMark: Equatable, Sendable {
    /// ``DatabaseObservation/channelStarts``
    var starts: UInt64
    var applied: GTIDPosition
    /// The binary log holds all later transactions from here on.
    var place: BinlogPlace
    var madeAt = ContinuousClock.now
    /// Transactions behind it may have been skipped, whatever the database says: it was made in an earlier run of the agent, or before the
    /// channel began in the wrong place.
    var isSuspect = false

    /// - Parameter seen: the database as it was after somebody asked for `place`. A transaction before `place` may have been in the binary
    ///   log only, because the server logs first and commits then.
    init(place: BinlogPlace, _ seen: DatabaseObservation) {
        (starts, applied, self.place) = (seen.channelStarts, seen.position, place)
    }
}

extension ChannelMark: Codable {
    private enum CodingKeys: CodingKey { case applied, place }

    package init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: CodingKeys.self)
        let text = try container.decode(String.self, forKey: .applied)
        guard let position = GTIDPosition(text) else {
            throw DecodingError.dataCorruptedError(forKey: .applied, in: container, debugDescription: text)
        }
        (starts, applied, isSuspect) = (0, position, true)
        place = try container.decode(BinlogPlace.self, forKey: .place)
    }

    package func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: CodingKeys.self)
        try container.encode(applied.description, forKey: .applied)
        try container.encode(place, forKey: .place)
    }
}

/// Finds transactions that somebody told the replica channel to skip. `sql_slave_skip_counter`, `gtid_slave_pos` and replication filters
/// leave no other trace than a gap in the server's binary log. The agent looks for one when somebody else has started the channel, or the
/// database claims to have applied what its binary log lacks.
extension DatabaseDriver {
    /// A mark that is older is replaced, so that little of the binary log must be searched.
    private static let markAgeMax = Duration.seconds(30)

    func follow() async throws {
        // Asked before: what is applied from now on lies behind it.
        let place = await server.binlogEnd()
        let (control, log) = (try requireControl(), cluster.log)
        let before = try await control.removeChannel()
        // A local write since the inspection has the sequence number of the leader's next transaction. Starting after it would skip that one.
        let local = try await threads.runIfActive { try before.binlogState.gtids.first { try !log.contains($0) } }
        if let local { throw ControlError.wrongState("somebody wrote to it directly (transaction \(local))") }
        delegate?.databaseHasRemoteTables(try await control.remoteTables())
        let starts = try await control.follow(
            from: before, serverID: UInt32(settings.number.rawValue), relayPort: settings.relayPort,
            user: settings.relayCredentials.user, password: settings.relayCredentials.password)
        guard let place else { return channelMark = nil }
        var mark = ChannelMark(place: place, before)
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
        guard let mark = channelMark, ContinuousClock.now - mark.madeAt > Self.markAgeMax else { return nil }
        return await server.binlogEnd()
    }

    func moveMark(to place: BinlogPlace?, _ seen: DatabaseObservation) {
        guard let place, let mark = channelMark, !mark.isSuspect, mark.starts == seen.channelStarts,
            seen.isAllLogged
        else { return }
        channelMark = ChannelMark(place: place, seen)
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
        let (control, log) = (try requireControl(), cluster.log)
        let held = try await control.stopApplying()
        let seen = try await control.observe()
        // `gtid_slave_pos` may lack the rest of that group.
        let applied = try await threads.runIfActive { try held.gtids.filter { try log.contains($0) } }
        let end = GTIDPosition(applied + seen.slavePosition.gtids)
        return try await gap(since: mark, through: end, withRows: !channelWasStarted(seen))
    }

    private func gap(since mark: ChannelMark, through applied: GTIDPosition, withRows: Bool) async throws -> GTID? {
        guard let held = await server.transactions(since: mark.place) else { return nil }
        let log = cluster.log
        return try await threads.runIfActive {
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
        return entry.kind == .transaction && StatementBasedTransaction.isWhole(entry.body)
    }
}
