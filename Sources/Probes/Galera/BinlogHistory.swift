import ClusterCore
import Foundation
import MariaDBClient
import Synchronization

/// A start of the server, as its binary logs show it.
public struct BinlogRestart: Sendable, Hashable, Codable {
    /// How the server's previous run ended.
    public enum Cause: String, Sendable, Codable {
        case cleanStop, crash
        /// There is no earlier file, as after a state transfer or a purge.
        case unknown
    }

    /// The number of the first file that the server wrote after this start.
    public var file: Int
    /// What the earlier files hold.
    public var state: GTIDState
    public var cause: Cause

    public init(file: Int, state: GTIDState, cause: Cause) {
        (self.file, self.state, self.cause) = (file, state, cause)
    }
}

/// A place in a node's binary logs.
public struct NodeBinlogOffset: Sendable, Hashable, Comparable {
    public var name: String
    public var offset: UInt64

    public init(name: String, offset: UInt64) { (self.name, self.offset) = (name, offset) }

    /// The number at the end of the file's name.
    public var file: Int { Int(name.split(separator: ".").last ?? "") ?? 0 }

    public static func < (left: Self, right: Self) -> Bool { (left.file, left.offset) < (right.file, right.offset) }
}

/// The GTID sequence number that a node has given to a Galera seqno.
public struct NumberedSeqno: Sendable, Hashable, Codable {
    public var seqno: UInt64
    public var sequence: UInt64

    public init(seqno: UInt64, sequence: UInt64) { (self.seqno, self.sequence) = (seqno, sequence) }
}

/// `wsrep_start_position`: the state that InnoDB had recovered when a node started.
public struct RecoveredPosition: Sendable, Hashable {
    /// The UUID of the cluster to which ``seqno`` belongs.
    public var stateID: String
    public var seqno: UInt64
    /// The GTID counter; 0 if the recovery has lost it.
    public var sequence: UInt64

    public init(stateID: String, seqno: UInt64, sequence: UInt64) {
        (self.stateID, self.seqno, self.sequence) = (stateID, seqno, sequence)
    }

    /// Parses `UUID:SEQNO[,GTID]`. Nil for the default, whose seqno is -1.
    init?(_ text: String) {
        let fields = text.split { $0 == ":" || $0 == "," }
        guard fields.count >= 2, let seqno = UInt64(fields[1]) else { return nil }
        self.init(stateID: String(fields[0]), seqno: seqno, sequence: fields.last.flatMap { GTID($0) }?.sequence ?? 0)
    }
}

/// Finds the restarts in one node's binary logs. It reads the head of each file once in each run of the server.
public final class BinlogHistoryReader: Sendable {
    private struct Cache {
        var nodeID: String = ""
        /// The newest file that was read.
        var file: Int = 0
        var restarts: [BinlogRestart] = []

        /// Whether `RESET MASTER` has replaced files that were read.
        func isOutdated(by seen: GaleraObservation) -> Bool {
            if file > seen.binlogEnd.file { return true }
            guard let first = restarts.first, let start = seen.binlogStart else { return false }
            return first.file == seen.oldestBinlogFile && first.state.isEmpty != start.isEmpty
        }
    }

    private let cache: Mutex<Cache> = Mutex(Cache())

    /// The size of a Stop event with its checksum.
    private static let stopEventBytes: UInt64 = 23
    private static let sampledEventsMax: Int = 64

    public init() {}

    /// The restarts, oldest first. This blocks. If it is interrupted, the next call continues where it stopped.
    public func restarts(of seen: GaleraObservation, _ session: SQLSession) throws(SQLError) -> [BinlogRestart] {
        var known = cache.withLock { $0 }
        if known.nodeID != seen.nodeID || known.isOutdated(by: seen) { known = Cache(nodeID: seen.nodeID) }
        guard known.file < seen.binlogEnd.file else { return known.restarts }
        let ends = try session.query("SHOW BINARY LOGS").rows.map(NodeBinlogOffset.init(row:))
        for (index, end) in ends.enumerated() where end.file > known.file {
            if let state = try Self.stateAtRestart(in: end.name, session) {
                let cause: BinlogRestart.Cause =
                    if index == 0 { .unknown } else if try Self.stopsCleanly(at: ends[index - 1], session) {
                        .cleanStop
                    } else { .crash }
                known.restarts.append(BinlogRestart(file: end.file, state: state, cause: cause))
            }
            known.file = end.file
            cache.withLock { $0 = known }
        }
        return known.restarts
    }

    /// Nil if a rotation opened the file. Its first checkpoint event then names an earlier file.
    private static func stateAtRestart(in name: String, _ session: SQLSession) throws(SQLError) -> GTIDState? {
        // An event after the head may be torn, and would fail the statement. Encryption adds one event to the head.
        for count in 3...4 {
            let head = try events(at: NodeBinlogOffset(name: name, offset: 4), limit: count, session)
            guard let checkpoint = head.first(where: { $0.type == "Binlog_checkpoint" }) else { continue }
            guard checkpoint.info == name, let list = head.first(where: { $0.type == "Gtid_list" }) else { return nil }
            return GTIDState(list.info.trimmingCharacters(in: CharacterSet(charactersIn: "[] ")))
        }
        return nil
    }

    private static func stopsCleanly(at end: NodeBinlogOffset, _ session: SQLSession) throws(SQLError) -> Bool {
        guard end.offset > stopEventBytes else { return false }
        let last = NodeBinlogOffset(name: end.name, offset: end.offset - stopEventBytes)
        return try events(at: last, limit: 1, session).first?.type == "Stop"
    }

    /// The first transaction of `domain` after `start` that has a seqno; nil if none follows closely. This blocks.
    public static func sample(after start: NodeBinlogOffset, in domain: UInt32, _ session: SQLSession)
        throws(SQLError) -> NumberedSeqno?
    {
        var gtid: GTID?
        for event in try events(at: start, limit: sampledEventsMax, session) where ["Gtid", "Xid"].contains(event.type)
        {
            let words = event.info.split { $0 == " " || $0 == "=" }
            if event.type == "Gtid" {
                gtid = words.compactMap { GTID($0) }.first
            } else if let gtid, gtid.domain == domain, let seqno = words.compactMap({ UInt64($0) }).first {
                return NumberedSeqno(seqno: seqno, sequence: gtid.sequence)
            }
        }
        return nil
    }

    /// Empty if the server cannot read events there.
    private static func events(at start: NodeBinlogOffset, limit: Int, _ session: SQLSession) throws(SQLError)
        -> [(type: String, info: String)]
    {
        try session.queryIfAllowed("SHOW BINLOG EVENTS IN \(literal: start.name) FROM \(start.offset) LIMIT \(limit)")?
            .dictionaries.map { ($0["Event_type"] ?? "", $0["Info"] ?? "") } ?? []
    }
}

extension NodeBinlogOffset {
    /// Reads a row of `SHOW MASTER STATUS` or `SHOW BINARY LOGS`.
    init(row: [String?]) { self.init(name: row[0] ?? "", offset: row[1].flatMap { UInt64($0) } ?? 0) }
}
