import ClusterCore
import Foundation

/// What is known of a copy in a store. It is written last, so a copy with a record is whole.
package struct BackupRecord: Codable, Sendable, Equatable {
    /// When it was begun, `20261217-140500` in UTC.
    package var id: String
    /// The log continues after this entry.
    var position: LogPosition
    /// The transactions through that entry.
    var state: GTIDState
    /// The copy may hold entries after ``position``, and none after this one.
    var end: LSN
    var endState: GTIDState
    var finishedAt: Date
    /// When the entry ``end`` was written, by the leader's clock; earlier releases did not note it.
    var endTime: Date?
    /// How large the data directory was.
    package var dataBytes: UInt64
    package var storedBytes: UInt64
    var parts: Int
    /// MariaDB's.
    package var version: String
    /// The member that made it.
    package var node: String

    init(
        id: String, position: LogPosition, state: GTIDState, end: LSN, endState: GTIDState, finishedAt: Date,
        endTime: Date? = nil,
        content: StoredCopy.Content, version: String, node: String
    ) {
        self.id = id
        self.position = position
        self.state = state
        self.end = end
        self.endState = endState
        self.finishedAt = finishedAt
        self.endTime = endTime
        dataBytes = content.dataBytes
        storedBytes = content.storedBytes
        parts = content.parts
        self.version = version
        self.node = node
    }

    /// A cluster that was recovered without its majority begins a new era, and its log differs from there on. Then the data is copied
    /// anew, and only the log of the same era follows a copy.
    var era: UInt64 { position.term.era }

    /// The first moment that can be restored from it. What it held before its end is not known.
    var sinceTime: Date {
        // In whole seconds, as people name them, and never too early.
        Date(timeIntervalSince1970: (endTime ?? finishedAt.addingTimeInterval(1)).timeIntervalSince1970.rounded(.up))
    }

    /// The same, as `--to` takes it.
    package var since: String { sinceTime.formatted(.iso8601) }

    static func id(at time: Date) -> String { format.string(from: time) }
    package static func time(of id: String) -> Date? { format.date(from: id) }

    private static var format: DateFormatter {
        let format = DateFormatter()
        format.locale = Locale(identifier: "en_US_POSIX")
        format.timeZone = .gmt
        format.dateFormat = "yyyyMMdd-HHmmss"
        return format
    }
}

/// A piece of the log in a store.
struct LogPiece: Sendable, Equatable, Comparable {
    var era: UInt64
    var first: LSN
    var last: LSN

    init(era: UInt64, first: LSN, last: LSN) {
        self.era = era
        self.first = first
        self.last = last
    }

    static let folder = "log/"

    var name: String { Self.folder + "\(era)-" + Self.padded(first) + "-" + Self.padded(last) }

    init?(name: String) {
        let parts = name.dropFirst(Self.folder.count).split(separator: "-")
        guard name.hasPrefix(Self.folder), parts.count == 3, let era = UInt64(parts[0]), let first = UInt64(parts[1]),
            let last = UInt64(parts[2]),
            first <= last
        else { return nil }
        (self.era, self.first, self.last) = (era, LSN(first), LSN(last))
    }

    private static func padded(_ lsn: LSN) -> String {
        let text = "\(lsn.rawValue)"
        return String(repeating: "0", count: max(0, 20 - text.count)) + text
    }

    static func < (a: LogPiece, b: LogPiece) -> Bool { (a.era, a.first, a.last) < (b.era, b.first, b.last) }

    /// How far the pieces reach from `start` on without a gap. Pieces may overlap, when two members wrote them.
    static func end(of pieces: [LogPiece], from start: LSN) -> LSN {
        var end = start
        for piece in pieces.sorted() where piece.first <= end.next { end = max(end, piece.last) }
        return end
    }

    /// Behind which entry to go on, so that the log has no gap from the oldest copy on. What is missing there may be purged; then the next
    /// copy counts.
    ///
    /// - Parameters:
    ///   - copies: Where the copies begin, ascending.
    ///   - log: The first entry that can still be stored.
    static func continuation(of pieces: [LogPiece], from copies: [LSN], log first: LSN) -> LSN? {
        let ends = copies.map { end(of: pieces, from: $0) }
        return ends.first { $0.next >= first } ?? ends.last
    }
}
