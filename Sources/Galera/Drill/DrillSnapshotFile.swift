import Config
import Cryptography
import DataTransfer
import Foundation
import Platform

/// The file in which a drill keeps the site's data: a series of records, of which the last is an index.
///
/// It begins with a salt and the id of its key. Each record follows its length, and the file ends with the offset of the
/// index. All numbers have eight bytes. Records are encrypted if the log is.
final class DrillSnapshotFile {
    private let path: String
    private let handle: FileHandle
    private let key: AESGCMKey?
    /// The offset of the next record to write or to read.
    var offset: UInt64 = headerBytes
    private var bytesMax: UInt64 = .max

    private static let headerBytes: UInt64 = UInt64(MasterKey.saltBytes + numberBytes)
    private static let numberBytes: Int = 8

    /// Creates an empty file. It takes at most half of the free space, because the log is on the same disk.
    init(creating path: String, keys: KeyRing) throws {
        let (master, salt): (MasterKey?, [UInt8]) = (try keys.logKey(), MasterKey.randomSalt())
        try DurableFile.write(salt + Self.bytes(of: Self.number(of: master)), to: path, mode: 0o600)
        (self.path, handle) = (path, try FileHandle(forWritingTo: URL(filePath: path)))
        key = master?.derive(for: .log, salt: salt)
        bytesMax = try DiskSpace(of: path).availableBytes / 2
        try handle.seekToEnd()
    }

    init(opening path: String, keys: KeyRing) throws {
        (self.path, handle) = (path, try FileHandle(forReadingFrom: URL(filePath: path)))
        let header: [UInt8] = Array(try handle.read(upToCount: Int(Self.headerBytes)) ?? Data())
        let keyNumber: UInt64 = Self.number(in: header.dropFirst(MasterKey.saltBytes))
        let master: MasterKey? = keys.all.first { Self.number(of: $0) == keyNumber }
        guard master != nil || keyNumber == Self.number(of: nil) else {
            throw DataTransferError("the key of \(path) is missing; put it back into node.encryption_key_file")
        }
        key = master?.derive(for: .log, salt: header.prefix(MasterKey.saltBytes))
    }

    deinit { try? handle.close() }

    func append(_ record: [UInt8]) throws {
        let stored: [UInt8] = key?.seal(record, at: Self.bytes(of: offset)) ?? record
        offset += UInt64(Self.numberBytes + stored.count)
        guard offset <= bytesMax else {
            throw DataTransferError(
                "the snapshot needs more than half of the free space of \(DurableFile.parent(of: path)); free disk space there"
            )
        }
        try handle.write(contentsOf: Self.bytes(of: UInt64(stored.count)) + stored)
    }

    /// Appends the index, and returns when the whole file is on disk.
    func finish(index: some Encodable) throws {
        let start: UInt64 = offset
        try append(Array(try JSONEncoder().encode(index)))
        try handle.write(contentsOf: Self.bytes(of: start))
        try handle.synchronize()
    }

    func readIndex<Index: Decodable>() throws -> Index {
        bytesMax = try handle.seekToEnd()
        guard bytesMax > Self.headerBytes + UInt64(Self.numberBytes) else { throw damage }
        offset = Self.number(in: try read(Self.numberBytes, at: bytesMax - UInt64(Self.numberBytes)))
        do { return try JSONDecoder().decode(Index.self, from: Data(try next())) } catch is DecodingError {
            throw damage
        }
    }

    /// Reads the record at ``offset``, and moves on to the following one.
    func next() throws -> [UInt8] {
        let start: UInt64 = offset
        let count: Int = Int(clamping: Self.number(in: try read(Self.numberBytes, at: start)))
        let stored: [UInt8] = try read(count, at: start + UInt64(Self.numberBytes))
        offset += UInt64(Self.numberBytes + count)
        do { return try key?.open(stored, at: Self.bytes(of: start)) ?? stored } catch { throw damage }
    }

    private func read(_ count: Int, at start: UInt64) throws -> [UInt8] {
        guard start <= bytesMax, UInt64(count) <= bytesMax - start else { throw damage }
        try handle.seek(toOffset: start)
        guard let data = try handle.read(upToCount: count), data.count == count else { throw damage }
        return Array(data)
    }

    var damage: DataTransferError { DataTransferError("the drill's snapshot \(path) is damaged") }

    private static func number(of key: MasterKey?) -> UInt64 { key.map { UInt64($0.id.rawValue) } ?? .max }
    private static func number(in bytes: some Sequence<UInt8>) -> UInt64 { bytes.reduce(0) { $0 << 8 | UInt64($1) } }
    private static func bytes(of number: UInt64) -> [UInt8] { withUnsafeBytes(of: number.bigEndian) { Array($0) } }
}
