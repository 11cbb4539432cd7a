import CLinux
import CoreFoundation
import Foundation
import Glibc
import Platform

/// An unlinked file that buffers a copy between one writer and the network, so that a slow link does not hold up the
/// database. Disk space is freed as the data is sent.
package final class TransferSpoolFile: @unchecked Sendable {
    /// A child process may write to this descriptor directly; see ``follow(chunkBytes:until:_:)``.
    package let file: BlockingFileDescriptor
    private let unsentBytesMax: UInt64
    private let retainedBytes: UInt64
    private let condition = NSCondition()
    // Guarded by `condition`:
    private var writtenBytes: UInt64 = 0
    private var sentBytes: UInt64 = 0
    private var freedBytes: UInt64 = 0
    private var isComplete = false
    private var isClosed = false

    private static let freeStepBytes: UInt64 = 64 << 20
    private static let pollMicroseconds: UInt32 = 10_000

    /// - Parameters:
    ///   - unsentBytesMax: The backlog above which ``append(_:)`` blocks.
    ///   - retainedBytes: How much sent data stays readable, for a receiver that resumes after an outage.
    package init(in directory: String, unsentBytesMax: UInt64 = .max, retainedBytes: UInt64 = 0) throws {
        self.unsentBytesMax = unsentBytesMax
        self.retainedBytes = retainedBytes
        let path = "\(directory)/copy-\(UUID()).spool"
        let number = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard number >= 0 else { throw BlockingFileDescriptor.Failure(code: errno) }
        // An unlinked file disappears with its last descriptor, even after a crash.
        unlink(path)
        file = BlockingFileDescriptor(number)
    }

    deinit { file.close() }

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
        try file.write(bytes)
        update { writtenBytes += UInt64(bytes.count) }
    }

    package var unsentBytes: UInt64 { condition.withLock { writtenBytes - sentBytes } }

    /// Whether a receiver can resume at `offset`.
    package func has(offset: UInt64) -> Bool { condition.withLock { (freedBytes...writtenBytes).contains(offset) } }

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
            sent(through: offset)
        }
        return false
    }

    /// Passes what a child process writes to ``file`` to `send`, until the child has exited and all is sent.
    package func follow(chunkBytes: Int, until hasExited: () -> Bool, _ send: ([UInt8]) throws -> Void) throws {
        var (offset, isLastPass) = (UInt64(0), false)
        while !isLastPass {
            // Check for the child's exit before reading the file's size, so that its last write is not missed.
            isLastPass = hasExited()
            var status = stat()
            guard fstat(file.number, &status) == 0 else { throw BlockingFileDescriptor.Failure(code: errno) }
            let end = UInt64(status.st_size)
            if end == offset { usleep(Self.pollMicroseconds) }
            update { (writtenBytes, isComplete) = (end, true) }
            _ = try stream(from: offset, chunkBytes: chunkBytes, send)
            offset = end
        }
    }

    /// Waits for data at `offset`. Returns no bytes at the end, and nil if the spool does not have that offset.
    func read(from offset: UInt64, upTo count: Int) throws -> [UInt8]? {
        try condition.withLock {
            guard offset >= freedBytes, offset <= writtenBytes else { return nil }
            while offset == writtenBytes, !isComplete, !isClosed { condition.wait() }
            if isClosed { throw CancellationError() }
            let count = min(count, Int(writtenBytes - offset))
            return try [UInt8](unsafeUninitializedCapacity: count) { space, filled in
                var result: Int
                repeat {
                    result = pread(file.number, space.baseAddress, count, off_t(offset))
                } while result < 0 && errno == EINTR
                guard result > 0 || count == 0 else {
                    throw BlockingFileDescriptor.Failure(code: result < 0 ? errno : EIO)
                }
                filled = max(0, result)
            }
        }
    }

    /// Records that the data before `offset` has been sent, which frees its disk space and unblocks the writer.
    func sent(through offset: UInt64) {
        update {
            sentBytes = max(sentBytes, offset)
            guard sentBytes > freedBytes + retainedBytes + Self.freeStepBytes else { return }
            freedBytes = sentBytes - retainedBytes
            // If the file system cannot punch holes, the space is freed when the file is closed.
            _ = wolfscale_free_beginning(file.number, Int64(freedBytes))
        }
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
