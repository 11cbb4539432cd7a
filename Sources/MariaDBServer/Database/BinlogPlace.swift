import ClusterCore
import Foundation
import MariaDBWire
import NIOCore
import Platform

/// A place in the binary log of a server that the agent runs.
package struct BinlogPlace: Codable, Equatable, Sendable {
    var file: String
    var offset: UInt64
    /// When the file was begun, in seconds since 1970. After RESET MASTER another file has the same name.
    var begun: UInt32

    private static let magicBytes: UInt64 = 4

    var startOfFile: BinlogPlace { BinlogPlace(file: file, offset: Self.magicBytes, begun: begun) }

    /// Transactions with a server's own number in its binary log.
    package struct OwnTransactions: Sendable {
        /// Those that change no rows (``MaintenanceStatement``).
        var maintenance: Set<GTID> = []
        /// A former leader also gets its earlier writes back from the log, if a crash took them away.
        var others: Set<GTID> = []
    }

    /// Looks at what the server itself has logged from here on; nil if that cannot be read.
    func ownTransactions(of server: UInt32, in directory: String) throws -> OwnTransactions? {
        let files = try Self.files(in: directory).filter { $0 >= file }
        guard files.first == file else { return nil }
        var found = OwnTransactions()
        var last: GTID?
        for name in files {
            var reader = try BinlogReader(directory + "/" + name, from: name == file ? offset : Self.magicBytes)
            while let (header, event) = try reader.next() {
                guard header.serverID == server, header.type.isGroupEvent else { continue }
                // What a default value such as RAND() would use.
                if [.rand, .intvar, .userVariable].contains(header.type) { continue }
                if header.type == .gtid {
                    guard let event, let gtid = Self.gtid(header, event) else { return nil }
                    found.maintenance.insert(gtid)
                    last = gtid
                } else if header.type != .query || event.map(MaintenanceStatement.isLogged) != true {
                    guard let last else { return nil }
                    found.maintenance.remove(last)
                    found.others.insert(last)
                }
            }
        }
        return found
    }

    /// All transactions that the binary log holds from here on; nil if it began anew since, or cannot be read.
    func transactions(in directory: String) throws -> Set<GTID>? {
        let files = try Self.files(in: directory).filter { $0 >= file }
        guard files.first == file, try Self.begin(of: directory + "/" + file) == begun else { return nil }
        var found: Set<GTID> = []
        for name in files {
            guard try Self.begin(of: directory + "/" + name) != nil else { return nil }
            var reader = try BinlogReader(directory + "/" + name, from: name == file ? offset : Self.magicBytes)
            while let (header, event) = try reader.next() {
                if let event, let gtid = Self.gtid(header, event) { found.insert(gtid) }
            }
        }
        return found
    }

    private static func gtid(_ header: BinlogEventHeader, _ event: ByteBuffer) -> GTID? {
        var body = event
        body.moveReaderIndex(forwardBy: BinlogEventHeader.bytes)
        return GTIDEvent(header: header, body: body)?.gtid
    }

    /// When a file was begun; nil if it is encrypted, or has no event yet.
    private static func begin(of path: String) throws -> UInt32? {
        var reader = try BinlogReader(path, from: magicBytes)
        guard let (description, _) = try reader.next() else { return nil }
        if let (second, _) = try reader.next(), second.type == .startEncryption { return nil }
        return description.timestamp
    }

    /// The names of the binary log's files, the oldest first.
    static func files(in directory: String) throws -> [String] {
        try FileManager.default.contentsOfDirectory(atPath: directory)
            .filter { $0.hasPrefix("binlog.") && $0.dropFirst(7).allSatisfy(\.isNumber) }.sorted()
    }

    /// Where the binary log ends now; nil when there is none, or when it is encrypted.
    static func end(in directory: String) throws -> BinlogPlace? {
        guard let file = try files(in: directory).last else { return nil }
        let path = directory + "/" + file
        guard let begun = try begin(of: path) else { return nil }
        let size = try FileManager.default.attributesOfItem(atPath: path)[.size] as? UInt64
        return BinlogPlace(file: file, offset: max(size ?? 0, magicBytes), begun: begun)
    }
}

/// Reads a file of a binary log, one event after the other.
private struct BinlogReader {
    private let file: FileHandle
    private let path: String
    private var buffer = ByteBuffer()
    private static let pieceBytes = 1 << 20

    init(_ path: String, from offset: UInt64) throws {
        guard let file = FileHandle(forReadingAtPath: path) else {
            throw ControlError.commandFailed("cannot read \(path)")
        }
        (self.file, self.path) = (file, path)
        try file.seek(toOffset: offset)
    }

    /// The next event, with its bytes unless it is a large one; nil at the end.
    mutating func next() throws -> (BinlogEventHeader, ByteBuffer?)? {
        guard try fill(BinlogEventHeader.bytes), let header = BinlogEventHeader(buffer, at: buffer.readerIndex) else {
            return nil
        }
        let length = Int(header.length)
        guard length >= BinlogEventHeader.bytes else {
            throw ControlError.commandFailed("\(path) has no event where one should begin")
        }
        if length <= Self.pieceBytes {
            guard try fill(length), let event = buffer.readSlice(length: length) else { return nil }
            return (header, event)
        }
        let known = min(length, buffer.readableBytes)
        buffer.moveReaderIndex(forwardBy: known)
        if length > known { try file.seek(toOffset: try file.offset() + UInt64(length - known)) }
        return (header, nil)
    }

    /// Returns false at the end of the file.
    private mutating func fill(_ count: Int) throws -> Bool {
        while buffer.readableBytes < count {
            guard let more = try file.read(upToCount: Self.pieceBytes), !more.isEmpty else { return false }
            buffer.discardReadBytes()
            buffer.writeBytes(more)
        }
        return true
    }
}
