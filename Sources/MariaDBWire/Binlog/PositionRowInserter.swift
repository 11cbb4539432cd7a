import ClusterCore
import NIOCore

/// Makes a position row the first row event of each transaction that a Galera site's replica channel gets.
/// (I26, decision 70)
///
/// The row has to come first. A node builds the GTID event of its write set at the first row event. If that is a
/// sequence's, or follows `CREATE TABLE`, the other nodes commit `gtid_slave_pos` early, or hang (MDEV-38260).
public struct PositionRowInserter: Sendable {
    /// What one replica connection has got of a GTID domain.
    private struct Progress: Sendable {
        var generation: UInt64
        /// The generations that may have rows.
        var unpruned: Set<UInt64>

        init(at sequence: UInt64) {
            generation = PositionRowEvents.generation(of: sequence)
            unpruned = [generation, max(generation, 1) - 1]
        }

        /// Keeps the previous generation too, because other appliers may still be inserting its rows.
        mutating func prune() -> [UInt64] {
            guard generation >= 2 else { return [] }
            let old: Set<UInt64> = unpruned.filter { $0 < generation - 1 }.union([generation - 2])
            unpruned.subtract(old)
            return old.sorted()
        }
    }

    private let rows: PositionRowEvents
    /// The agent's own transactions, which precede those of the log.
    private var preamble: [(gtid: GTID, events: ByteBuffer)] = []
    private var progress: [UInt32: Progress] = [:]

    /// - Parameters:
    ///   - stored: The position that the site's rows show; nil if it lacks their tables.
    ///   - held: What the site has applied. Where the rows show less, the preamble renews them.
    ///   - firstGTID: The GTID for the preamble's first transaction. The others get the following ones.
    ///   - timestamp: The present time, in seconds since 1970.
    public init(
        _ rows: PositionRowEvents, stored: GTIDPosition?, held: GTIDPosition, firstGTID: GTID, timestamp: UInt32
    ) {
        self.rows = rows
        if stored == nil {
            for statement in PositionRowEvents.definitions {
                addToPreamble(from: firstGTID, at: timestamp, flags: [.standalone, .ddl]) { header, events in
                    header.type = .query
                    // With this default schema, a replica's filters treat the statement as they treat the rows.
                    events.writeEvent(header, body: QueryEvent.body(statement, in: PositionRowEvents.positions.schema))
                }
            }
        }
        let stale: [GTID] = held.gtids.filter { stored?.covers($0) != true }
        if stale.isEmpty { return }
        addToPreamble(from: firstGTID, at: timestamp, flags: .transactional) { header, events in
            for gtid in stale {
                var progress: Progress = Progress(at: stored?[gtid.domain]?.sequence ?? gtid.sequence)
                progress.generation = PositionRowEvents.generation(of: gtid.sequence)
                rows.write(gtid, pruning: progress.prune(), like: header, to: &events)
            }
            header.type = .xid
            events.writeEvent(header, body: ByteBuffer(integer: UInt64(0)))
        }
    }

    private mutating func addToPreamble(
        from first: GTID, at timestamp: UInt32, flags: GTIDEvent.Flags,
        body: (inout BinlogEventHeader, inout ByteBuffer) -> Void
    ) {
        var gtid: GTID = first
        gtid.sequence += UInt64(preamble.count)
        var header = BinlogEventHeader(
            timestamp: timestamp, type: .gtid, serverID: gtid.server, logPosition: 0, flags: 0)
        var events: ByteBuffer = ByteBuffer()
        events.writeEvent(header, body: GTIDEvent.body(gtid, flags: flags))
        body(&header, &events)
        preamble.append((gtid, events))
    }

    /// The last transaction of the preamble; nil if the site's rows are current.
    public var endOfPreamble: GTID? { preamble.last?.gtid }

    /// Begins a replica connection, and returns the transactions of the preamble that the replica lacks.
    public mutating func begin(at position: GTIDPosition) -> [ByteBuffer] {
        for gtid in position.gtids { progress[gtid.domain] = Progress(at: gtid.sequence) }
        return preamble.filter { !position.covers($0.gtid) }.map(\.events)
    }

    /// Adds the position row to the next transaction, unless it is DDL, XA, or a change outside InnoDB.
    ///
    /// Whether a transaction also prunes depends only on its GTID and the previous one. A replica that reconnects in the
    /// middle of a transaction skips as many events as it has received, so their number must not change.
    ///
    /// - Parameter isWhole: False if the events are only the transaction's first fragment.
    public mutating func adding(to events: ByteBuffer, isWhole: Bool = true) -> ByteBuffer {
        var rest: ByteBuffer = events
        guard let first = rest.readEvent(), let head = GTIDEvent(header: first.header, body: first.body) else {
            return events
        }
        let gtid: GTID = head.gtid
        let generation: UInt64 = PositionRowEvents.generation(of: gtid.sequence)
        var domain: Progress = progress[gtid.domain] ?? Progress(at: gtid.sequence)
        defer { progress[gtid.domain] = domain }
        let entersGeneration: Bool = exchange(&domain.generation, with: generation) != generation
        let createSelect: CreateTableSelect? = CreateTableSelect(events)
        if let createSelect, !createSelect.hasRows { return createSelect.standalone }
        guard createSelect != nil || Self.canCarryRow(head, rest, isWhole: isWhole) else { return events }
        domain.unpruned.insert(generation)

        let pruned: [UInt64] = entersGeneration ? domain.prune() : []
        var output: ByteBuffer = ByteBufferAllocator().buffer(capacity: events.readableBytes + 512)
        if createSelect != nil || !pruned.isEmpty || Self.mustWaitForEarlier(head, rest, isWhole: isWhole) {
            // Not in parallel with earlier transactions. Nor flagged as DDL, which the node would copy into its write set.
            output.writeEvent(first.header, body: GTIDEvent.body(gtid, flags: .transactional))
        } else {
            output.writeImmutableBuffer(first.bytes)
        }
        createSelect?.writePause(to: &output)
        rows.write(gtid, pruning: pruned, like: first.header, to: &output)
        if let createSelect { createSelect.writeRepeatable(to: &output) } else { output.writeImmutableBuffer(rest) }
        return output
    }

    /// The flags alone do not tell: a transaction that uses a temporary table is not flagged as transactional.
    private static func canCarryRow(_ head: GTIDEvent, _ events: ByteBuffer, isWhole: Bool) -> Bool {
        guard head.flags.isDisjoint(with: [.standalone, .preparedXA, .completedXA]) else { return false }
        return head.isAtomic || !isWhole || contains(in: events) { $0.header.type == .xid || isSequence($0) }
    }

    /// Parallel appliers deadlock over a sequence's metadata lock. A later fragment may use one.
    private static func mustWaitForEarlier(_ head: GTIDEvent, _ events: ByteBuffer, isWhole: Bool) -> Bool {
        if !head.isAtomic { return true }
        if head.flags.isDisjoint(with: [.allowParallel, .groupCommit]) { return false }
        return !isWhole || contains(in: events, isSequence)
    }

    private static func isSequence(_ event: BinlogEvent) -> Bool {
        event.header.type == .tableMap
            && event.body.withUnsafeReadableBytes { RowImageLayout(tableMap: $0) }?.mayBeSequence == true
    }

    private static func contains(in events: ByteBuffer, _ matches: (BinlogEvent) -> Bool) -> Bool {
        var rest: ByteBuffer = events
        while let event = rest.readEvent() {
            if matches(event) { return true }
        }
        return false
    }
}
