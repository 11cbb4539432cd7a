import ClusterCore
import Foundation
import Logging
import MariaDBWire
import NIOCore
import NIOPosix
import Orphans
import Platform

/// A file and an offset in the binlog of a managed server.
struct BinlogCoordinates: Codable, Equatable, Sendable {
    var file: String
    var offset: UInt64
    /// When the file was created, in seconds since 1970. After RESET MASTER another file has the same name.
    var begun: UInt32

    var startOfFile: BinlogCoordinates { BinlogCoordinates(file: file, offset: magicBytes, begun: begun) }
}

private let magicBytes: UInt64 = 4

/// Reads a managed server's binlog files directly from its data directory.
package struct BinlogDirectory: Sendable {
    let directory: String
    let threads: any BlockingWorkPool
    let logger: Logger

    /// The transactions in a server's binlog that carry its own server ID.
    struct LocallyLoggedTransactions: Sendable {
        /// Maintenance statements, such as ANALYZE TABLE, which change no rows.
        var maintenance: Set<GTID> = []
        /// Transactions that may change rows. They need not be orphans: a former leader reapplies its own writes from
        /// the log if a crash lost them.
        var others: Set<GTID> = []
    }

    /// The current end of the binlog; nil if there is no binlog, or it is encrypted.
    func end() async -> BinlogCoordinates? {
        await read {
            guard let file = try files().last, let begun = try creationTime(of: file),
                let size = FileStatus(path(file))?.bytes
            else { return nil }
            return BinlogCoordinates(file: file, offset: max(UInt64(size), magicBytes), begun: begun)
        }
    }

    /// Classifies the transactions that `server` itself has logged since `place`; nil if the binlog is unreadable.
    func ownTransactions(of server: UInt32, since place: BinlogCoordinates) async -> LocallyLoggedTransactions? {
        await read {
            let files = try files().filter { $0 >= place.file }
            guard files.first == place.file else { return nil }
            var found = LocallyLoggedTransactions()
            var last: GTID?
            for name in files {
                var reader = try BinlogReader(path(name), from: name == place.file ? place.offset : magicBytes)
                while let (header, event) = try reader.next() {
                    guard header.serverID == server, header.type.isGroupEvent else { continue }
                    // Skip context events, which only supply values for defaults such as RAND().
                    if [.rand, .intvar, .userVariable].contains(header.type) { continue }
                    if header.type == .gtid {
                        guard let event, let gtid = Self.gtid(header, event) else { return nil }
                        found.maintenance.insert(gtid)
                        last = gtid
                    } else if !header.type.isQuery || event.map(MaintenanceStatement.isLogged) != true {
                        guard let last else { return nil }
                        found.maintenance.remove(last)
                        found.others.insert(last)
                    }
                }
            }
            return found
        }
    }

    /// The GTIDs of all transactions logged since `place`; nil if the binlog was reset since, or is unreadable.
    func transactions(since place: BinlogCoordinates) async -> Set<GTID>? {
        await read {
            let files = try files().filter { $0 >= place.file }
            guard files.first == place.file, try creationTime(of: place.file) == place.begun else { return nil }
            var found: Set<GTID> = []
            for name in files {
                guard try creationTime(of: name) != nil else { return nil }
                var reader = try BinlogReader(path(name), from: name == place.file ? place.offset : magicBytes)
                while let (header, event) = try reader.next() {
                    if let event, let gtid = Self.gtid(header, event) { found.insert(gtid) }
                }
            }
            return found
        }
    }

    /// Whether `file` has exactly the bytes `end` before `offset`. Only then is an ACK up to that offset safe.
    func holds(file: String, endingWith end: [UInt8], at offset: UInt64) async -> Bool {
        guard !file.contains("/"), offset >= end.count, let binlog = FileHandle(forReadingAtPath: path(file)) else {
            return false
        }
        do {
            try binlog.seek(toOffset: offset - UInt64(end.count))
            return try binlog.read(upToCount: end.count).map { Array($0) } == end
        } catch {
            logger.warning(
                """
                cannot read the binary log of the local database to check it against the agent's log. If this repeats, \
                check the database's disk
                """, metadata: ["file": "\(file)", "error": "\(error)"])
            return false
        }
    }

    /// Whether the last file ends as it does after the server has failed to create the next one. A running or crashed
    /// server leaves that file in use, and a shutdown ends it with a STOP event.
    func mayHaveClosedAfterError() async -> Bool {
        await read {
            guard let name = try files().last, let file = FileHandle(forReadingAtPath: path(name)) else { return nil }
            defer { try? file.close() }
            let size: UInt64 = try file.seekToEnd()
            func header(at offset: UInt64) throws -> BinlogEventHeader? {
                try file.seek(toOffset: offset)
                return BinlogEventHeader(
                    ByteBuffer(bytes: try file.read(upToCount: BinlogEventHeader.bytes) ?? Data()), at: 0)
            }
            // Only an event's length is readable in an encrypted file.
            func endsWithEvent(bodyBytes: Int) throws -> Bool {
                let length: UInt64 = UInt64(BinlogEventHeader.bytes + bodyBytes + BinlogEventHeader.checksumBytes)
                return try size > length && header(at: size - length).map { UInt64($0.length) } == length
            }
            guard let first = try header(at: magicBytes) else { return nil }
            let isInUse: Bool = first.flags & BinlogEventHeader.inUseFlag != 0
            // A ROTATE event has an offset and the next file's name.
            return try isInUse ? endsWithEvent(bodyBytes: 8 + name.utf8.count) : !endsWithEvent(bodyBytes: 0)
        } ?? true
    }

    /// Syncs the current file. The server syncs each earlier one as it closes it. Blocks.
    func sync() throws { if let file = try files().last { try DurableFile.sync(path(file)) } }

    /// Saves the transactions after `position` in `destination`, as binlog files and as SQL. Needs no running server.
    func exportOrphans(after position: String, to destination: String) async throws {
        let files = try files()
        guard !files.isEmpty else { throw ServerControlError.commandFailed("there is no binlog in \(directory)") }
        try DurableFile.makeDirectory(destination)
        let binlogs = files.map(path)
        try await threads.runIfActive {
            do {
                // `mariadb-binlog` can start at a GTID only from MariaDB 10.8 on.
                do { try OrphanExport.describe(binlogs, after: position, in: destination) } catch {
                    try OrphanExport.describe(binlogs.suffix(2), in: destination)
                    logger.error(
                        "the export in \(destination) also holds writes that the cluster has: compare before you replay any",
                        metadata: ["error": "\(error)"])
                }
            } catch {
                logger.error(
                    "unconfirmed writes cannot be written as text. The last binary logs are saved in \(destination): read them with mariadb-binlog, or by a server with the same keys if they are encrypted",
                    metadata: ["error": "\(error)"])
            }
            for file in files.suffix(2) {
                try DurableFile.copy(path(file), to: "\(destination)/\(file)")
                // The server lets its group read a binlog.
                try FileManager.default.setAttributes(
                    [.posixPermissions: 0o600], ofItemAtPath: "\(destination)/\(file)")
            }
        }
    }

    /// Reads the binlog on a pool thread; nil on failure, as with encryption. Callers then fall back to a rebuild.
    private func read<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value?) async -> Value? {
        do { return try await threads.runIfActive(body) } catch is CancellationError { return nil } catch {
            logger.info("the binary log can't be read", metadata: ["error": "\(error)"])
            return nil
        }
    }

    private static func gtid(_ header: BinlogEventHeader, _ event: ByteBuffer) -> GTID? {
        var body = event
        body.moveReaderIndex(forwardBy: BinlogEventHeader.bytes)
        return GTIDEvent(header: header, body: body)?.gtid
    }

    /// When a binlog file was created; nil if it is encrypted, or has no event yet.
    private func creationTime(of file: String) throws -> UInt32? {
        var reader = try BinlogReader(path(file), from: magicBytes)
        guard let (description, _) = try reader.next() else { return nil }
        if let (second, _) = try reader.next(), second.type == .startEncryption { return nil }
        return description.timestamp
    }

    /// The names of the binary log's files, the oldest first.
    func files() throws -> [String] {
        try FileManager.default.contentsOfDirectory(atPath: directory)
            .filter { $0.hasPrefix("binlog.") && $0.dropFirst(7).allSatisfy(\.isNumber) }.sorted()
    }

    func path(_ file: String) -> String { directory + "/" + file }
}

/// Reads a file of a binary log, one event after the other.
private struct BinlogReader {
    private let file: FileHandle
    private let path: String
    private var buffer = ByteBuffer()
    private static let pieceBytes = 1 << 20

    init(_ path: String, from offset: UInt64) throws {
        guard let file = FileHandle(forReadingAtPath: path) else {
            throw ServerControlError.commandFailed("cannot read \(path)")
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
            throw ServerControlError.commandFailed("\(path) has no event where one should begin")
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

    /// Reads until `count` bytes are buffered. Returns false at the end of the file.
    private mutating func fill(_ count: Int) throws -> Bool {
        while buffer.readableBytes < count {
            guard let more = try file.read(upToCount: Self.pieceBytes), !more.isEmpty else { return false }
            buffer.discardReadBytes()
            buffer.writeBytes(more)
        }
        return true
    }
}
