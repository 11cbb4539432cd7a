import CLinux
import Foundation
import Glibc
import Platform
import Probes

/// Frames on their way to the other site, in a file without a name. The server is read at its own pace, whatever the line does, and
/// after a cut the line goes on from any offset.
final class SiteCopySpool: @unchecked Sendable {
    private let file: Descriptor
    private let condition = NSCondition()
    private let unsentBytesMax: UInt64
    // Under the condition:
    private var writtenBytes: UInt64 = 0
    private var sentBytes: UInt64 = 0
    private var freedBytes: UInt64 = 0
    private var isComplete = false
    private var isClosed = false

    /// What was sent stays for as long as it may still be under way on a line that is cut.
    private static let underWayBytesMax: UInt64 = 256 << 20
    private static let freeStepBytes: UInt64 = 64 << 20

    /// - Parameter unsentBytesMax: Beyond it the writer waits; half of the disk's free space if it is missing.
    init(in directory: String, unsentBytesMax: UInt64? = nil) throws {
        self.unsentBytesMax = try unsentBytesMax ?? (DiskSpace(of: directory).availableBytes / 2)
        let path = directory + "/site-copy.spool"
        unlink(path)
        let number = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
        guard number >= 0 else { throw Descriptor.Failure(code: errno) }
        // It goes with the last that uses it, whatever happens.
        unlink(path)
        file = Descriptor(number)
    }

    deinit { file.close() }

    /// Waits while too much has not been sent.
    func append(_ bytes: [UInt8]) throws {
        condition.lock()
        while writtenBytes - sentBytes > unsentBytesMax, !isClosed { condition.wait() }
        let isClosed = isClosed
        condition.unlock()
        guard !isClosed else { throw CancellationError() }
        // Only this thread changes the end, and no reader looks beyond it.
        try file.write(bytes)
        condition.lock()
        writtenBytes += UInt64(bytes.count)
        condition.broadcast()
        condition.unlock()
    }

    func complete() {
        condition.lock()
        isComplete = true
        condition.broadcast()
        condition.unlock()
    }

    /// Ends whoever waits.
    func close() {
        condition.lock()
        isClosed = true
        condition.broadcast()
        condition.unlock()
    }

    /// Waits for more. - Returns: what follows `offset`, at most `count` bytes; empty at the end; nil when it is there no longer.
    func read(from offset: UInt64, upTo count: Int) throws -> [UInt8]? {
        condition.lock()
        defer { condition.unlock() }
        guard offset >= freedBytes, offset <= writtenBytes else { return nil }
        while offset == writtenBytes, !isComplete, !isClosed { condition.wait() }
        guard !isClosed else { throw CancellationError() }
        let count = min(count, Int(writtenBytes - offset))
        var code: CInt = 0
        let bytes = [UInt8](unsafeUninitializedCapacity: count) { space, filled in
            while filled < count {
                let more = pread(
                    file.number, space.baseAddress.map { $0 + filled }, count - filled, off_t(offset) + filled)
                if more < 0, errno == EINTR { continue }
                guard more > 0 else {
                    code = more < 0 ? errno : EIO
                    return
                }
                filled += more
            }
        }
        guard code == 0 else { throw Descriptor.Failure(code: code) }
        return bytes
    }

    /// Everything before `offset` is on the line.
    func sent(through offset: UInt64) {
        condition.lock()
        defer { condition.unlock() }
        sentBytes = max(sentBytes, offset)
        if sentBytes > freedBytes + Self.underWayBytesMax + Self.freeStepBytes {
            freedBytes = sentBytes - Self.underWayBytesMax
            // Where the file system cannot do it, the space is free in the end.
            _ = wolfscale_free_beginning(file.number, Int64(freedBytes))
        }
        condition.broadcast()
    }
}
