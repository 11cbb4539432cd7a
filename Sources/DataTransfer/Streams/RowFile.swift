import CLinux
import ClusterCore
import Cryptography
import Foundation
import Glibc
import Platform

/// A working file that holds rows: a series of records, which only the agent's user can read. All calls block.
///
/// A temporary file is always encrypted, with a key that exists only in memory. A file that outlives the process is
/// encrypted with the log's key, if there is one. It begins with a salt and the id of that key, and ends with the
/// position of its last record. Each record follows its length. All numbers have eight bytes.
///
/// One thread may append while others read the earlier records.
package final class RowFile: @unchecked Sendable {
    /// The position of the first record.
    package static let start: UInt64 = UInt64(MasterKey.saltBytes + numberBytes)
    /// The position after the last record.
    package var end: UInt64 { lock.withLock { size } }
    package var damage: DataTransferError { DataTransferError("\(path) is damaged") }

    private let path: String
    private let file: BlockingFileDescriptor
    private var key: AESGCMKey?
    private let lock: NSLock = NSLock()
    private var size: UInt64 = 0

    private static let numberBytes: Int = 8

    private init(_ path: String, flags: CInt) throws {
        let number: CInt = open(path, flags | O_CLOEXEC, 0o600)
        guard number >= 0 else { throw Self.failure(path, "opened", errno) }
        self.path = path
        file = BlockingFileDescriptor(number)
    }

    deinit { file.close() }

    /// Creates an unlinked file, which disappears with this object, even after a crash.
    package convenience init(temporaryIn directory: String) throws {
        try self.init("\(directory)/rows-\(UUID()).tmp", flags: O_RDWR | O_CREAT | O_EXCL)
        unlink(path)
        try begin(with: MasterKey(secret: MasterKey.randomSalt().hex + MasterKey.randomSalt().hex))
    }

    /// Creates or replaces a file that ``init(opening:keys:)`` can read after ``finish(with:)``.
    package convenience init(creating path: String, key: MasterKey?) throws {
        try DurableFile.write([], to: path)
        try self.init(path, flags: O_RDWR)
        try begin(with: key)
    }

    package convenience init(opening path: String, keys: [MasterKey]) throws {
        try self.init(path, flags: O_RDONLY)
        size = UInt64(max(0, lseek(file.number, 0, SEEK_END)))
        let keyNumber: UInt64 = try number(at: UInt64(MasterKey.saltBytes))
        let master: MasterKey? = keys.first { Self.number(of: $0) == keyNumber }
        guard master != nil || keyNumber == Self.number(of: nil) else {
            throw DataTransferError("the key of \(path) is missing; put it back into node.encryption_key_file")
        }
        key = try master?.derive(for: .log, salt: read(MasterKey.saltBytes, at: 0))
    }

    // MARK: Writing

    /// - Returns: The record's position.
    @discardableResult
    package func append(_ record: ArraySlice<UInt8>) throws -> UInt64 {
        let position: UInt64 = end
        let length: [UInt8] = Self.bytes(of: UInt64(record.count + addedBytes))
        let stored: [UInt8] = [UInt8](unsafeUninitializedCapacity: length.count + record.count + addedBytes) {
            space, count in
            let bytes = UnsafeMutableRawBufferPointer(space)
            let content = UnsafeMutableRawBufferPointer(rebasing: bytes[length.count...])
            bytes.copyBytes(from: length)
            record.withUnsafeBytes {
                if let key {
                    key.seal($0, at: Self.bytes(of: position), into: content)
                } else {
                    content.copyMemory(from: $0)
                }
            }
            count = length.count + record.count + addedBytes
        }
        try write(stored)
        return position
    }

    /// Appends the last record, and returns when the whole file is on disk.
    package func finish(with record: [UInt8]) throws {
        try write(Self.bytes(of: append(record[...])))
        try sync()
    }

    /// Returns when all records so far are on disk. May be called from any thread.
    package func sync() throws {
        guard fsync(file.number) == 0 else { throw Self.failure(path, "written", errno) }
    }

    /// Frees the disk space of earlier records. If the file system cannot punch holes, closing the file frees it.
    func free(before position: UInt64) { _ = wolfscale_free_beginning(file.number, Int64(position)) }

    private func begin(with master: MasterKey?) throws {
        let salt: [UInt8] = MasterKey.randomSalt()
        key = master?.derive(for: .log, salt: salt)
        try write(salt + Self.bytes(of: Self.number(of: master)))
    }

    /// Writes at ``end``, so that the remains of a failed write are overwritten.
    private func write(_ bytes: [UInt8]) throws {
        lseek(file.number, off_t(end), SEEK_SET)
        do { try file.write(bytes) } catch { throw Self.failure(path, "written", error.code) }
        lock.withLock { size += UInt64(bytes.count) }
    }

    // MARK: Reading

    /// Reads the record at `position`, and advances that to the next one.
    package func read(at position: inout UInt64) throws -> [UInt8] {
        let (count, next): (Int, UInt64) = try extent(at: position)
        let stored: [UInt8] = try read(count + addedBytes, at: position + UInt64(Self.numberBytes))
        defer { position = next }
        do { return try key?.open(stored, at: Self.bytes(of: position)) ?? stored } catch { throw damage }
    }

    /// The record that was passed to ``finish(with:)``.
    package func readLast() throws -> [UInt8] {
        var position: UInt64 = try number(at: end - UInt64(Self.numberBytes))
        return try read(at: &position)
    }

    /// The size of a record's content, and the position of the next record.
    func extent(at position: UInt64) throws -> (count: Int, next: UInt64) {
        let stored: UInt64 = try number(at: position)
        let content: UInt64 = position + UInt64(Self.numberBytes)
        guard stored >= addedBytes, stored <= end - content else { throw damage }
        return (Int(stored) - addedBytes, content + stored)
    }

    private func number(at position: UInt64) throws -> UInt64 {
        try read(Self.numberBytes, at: position).reduce(0) { $0 << 8 | UInt64($1) }
    }

    private func read(_ count: Int, at position: UInt64) throws -> [UInt8] {
        guard case let end = end, position <= end, UInt64(count) <= end - position else { throw damage }
        return try [UInt8](unsafeUninitializedCapacity: count) { space, filled in
            while filled < count, let start = space.baseAddress {
                let result: Int = pread(file.number, start + filled, count - filled, off_t(position) + filled)
                if result < 0, errno == EINTR { continue }
                guard result > 0 else { throw Self.failure(path, "read", result < 0 ? errno : EIO) }
                filled += result
            }
        }
    }

    private var addedBytes: Int { key == nil ? 0 : AESGCMKey.addedBytes }

    private static func number(of key: MasterKey?) -> UInt64 { key.map { UInt64($0.id.rawValue) } ?? .max }
    private static func bytes(of number: UInt64) -> [UInt8] { withUnsafeBytes(of: number.bigEndian) { Array($0) } }

    private static func failure(_ path: String, _ participle: String, _ code: CInt) -> DataTransferError {
        DataTransferError(
            "\(path) cannot be \(participle): \(String(cString: strerror(code))). Check its folder and its disk")
    }
}
