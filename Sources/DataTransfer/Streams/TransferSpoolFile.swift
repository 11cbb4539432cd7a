import CoreFoundation
import Foundation

/// A temporary ``RowFile`` that buffers a copy between one writer and the network, so that a slow link does not hold up the
/// database. Disk space is freed as the data is sent.
package final class TransferSpoolFile: @unchecked Sendable {
    /// The beginning of a record: its offset in the copy, and its position in the file.
    private struct Cursor {
        var offset: UInt64 = 0
        var position: UInt64 = RowFile.start
    }

    private let file: RowFile
    private let unsentBytesMax: UInt64
    private let retainedBytes: UInt64
    private let condition = NSCondition()
    // Guarded by `condition`:
    private var writtenBytes: UInt64 = 0
    private var sentBytes: UInt64 = 0
    /// The first record whose disk space is not freed.
    private var oldest: Cursor = Cursor()
    /// Where the last read has ended.
    private var reading: Cursor = Cursor()
    private var isComplete = false
    private var isClosed = false

    private static let freeStepBytes: UInt64 = 64 << 20
    private static let recordBytesMax: Int = 256 << 10

    /// - Parameters:
    ///   - unsentBytesMax: The backlog above which ``append(_:)`` blocks.
    ///   - retainedBytes: How much sent data stays readable, for a receiver that resumes after an outage.
    package init(in directory: String, unsentBytesMax: UInt64 = .max, retainedBytes: UInt64 = 0) throws {
        self.unsentBytesMax = unsentBytesMax
        self.retainedBytes = retainedBytes
        file = try RowFile(temporaryIn: directory)
    }

    /// - Parameter stallLimit: How long the writer may wait for room; nil for any time.
    package func append(_ bytes: [UInt8], stallLimit: Duration? = nil) throws {
        try condition.withLock {
            while writtenBytes - sentBytes > unsentBytesMax, !isClosed {
                guard let stallLimit else {
                    condition.wait()
                    continue
                }
                if condition.wait(until: Date() + stallLimit / .seconds(1)) { continue }
                throw DataTransferError(
                    """
                    the receiver is stalled, and the copy has filled half of the free space in node.data_dir. Check \
                    the receiver and the link to it, or free some space
                    """)
            }
            if isClosed { throw CancellationError() }
        }
        // Writing needs no lock, because readers stay below `writtenBytes`.
        for start in stride(from: 0, to: bytes.count, by: Self.recordBytesMax) {
            let record: ArraySlice<UInt8> = bytes[start...].prefix(Self.recordBytesMax)
            try file.append(record)
            update { writtenBytes += UInt64(record.count) }
        }
    }

    package var unsentBytes: UInt64 { condition.withLock { writtenBytes - sentBytes } }

    /// Whether a receiver can resume at `offset`.
    package func has(offset: UInt64) -> Bool { condition.withLock { (oldest.offset...writtenBytes).contains(offset) } }

    /// Marks the end of the data.
    package func complete() { update { isComplete = true } }

    /// Makes all blocked and later reads and appends throw `CancellationError`.
    package func close() { update { isClosed = true } }

    /// Passes the data from `offset` to its end to `send`. Returns false if the spool does not have that offset.
    package func stream(from offset: UInt64, chunkBytes: Int, _ send: ([UInt8]) throws -> Void) throws -> Bool {
        var offset = offset
        while let chunk = try read(from: offset, upTo: chunkBytes) {
            if chunk.isEmpty { return true }
            try send(chunk)
            offset += UInt64(chunk.count)
            try sent(through: offset)
        }
        return false
    }

    /// Waits for data at `offset`. Returns no bytes at the end, and nil if the spool does not have that offset.
    func read(from offset: UInt64, upTo count: Int) throws -> [UInt8]? {
        try condition.withLock {
            while offset == writtenBytes, !isComplete, !isClosed { condition.wait() }
            guard offset >= oldest.offset, offset <= writtenBytes else { return nil }
            if isClosed { throw CancellationError() }
            reading = try seek(offset, from: (oldest.offset...offset).contains(reading.offset) ? reading : oldest)
            var chunk: [UInt8] = []
            // A chunk ends with a record if it can, so that no record is decrypted twice.
            while reading.offset < writtenBytes,
                try chunk.isEmpty || chunk.count + file.extent(at: reading.position).count <= count
            {
                var next: UInt64 = reading.position
                let record: [UInt8] = try file.read(at: &next)
                let part: ArraySlice<UInt8> = record.dropFirst(chunk.isEmpty ? Int(offset - reading.offset) : 0)
                if part.count > count { return Array(part.prefix(count)) }
                chunk.append(contentsOf: part)
                reading = Cursor(offset: reading.offset + UInt64(record.count), position: next)
            }
            return chunk
        }
    }

    /// Records that the data before `offset` has been sent, which frees its disk space and unblocks the writer.
    func sent(through offset: UInt64) throws {
        update { sentBytes = max(sentBytes, offset) }
        try condition.withLock {
            guard sentBytes > oldest.offset + retainedBytes + Self.freeStepBytes else { return }
            oldest = try seek(sentBytes - retainedBytes, from: oldest)
            file.free(before: oldest.position)
        }
    }

    /// Finds the record that contains `offset`, at or after `start`.
    private func seek(_ offset: UInt64, from start: Cursor) throws -> Cursor {
        var cursor: Cursor = start
        while cursor.offset < offset {
            let (count, next): (Int, UInt64) = try file.extent(at: cursor.position)
            if cursor.offset + UInt64(count) > offset { break }
            cursor = Cursor(offset: cursor.offset + UInt64(count), position: next)
        }
        return cursor
    }

    private func update(_ change: () -> Void) {
        condition.withLock(change)
        condition.broadcast()
    }
}

package enum DirectorySize {
    /// The size of a data directory without its binary logs and relay logs, which are not copied.
    package static func bytes(of directory: String) -> UInt64 {
        // The data directory of an adopted server may be a symbolic link to another disk.
        let directory = URL(fileURLWithPath: directory).resolvingSymlinksInPath().path
        guard let files = FileManager.default.enumerator(atPath: directory) else { return 0 }
        var sum: UInt64 = 0
        while let path = files.nextObject() as? String {
            guard !path.hasPrefix("binlog."), !path.hasPrefix("relay"),
                files.fileAttributes?[.type] as? FileAttributeType == .typeRegular
            else { continue }
            sum += files.fileAttributes?[.size] as? UInt64 ?? 0
        }
        return sum
    }
}
