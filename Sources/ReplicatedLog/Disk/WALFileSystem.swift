import Glibc
import NIOCore

/// The file system operations that the log uses. Tests replace ``PosixFileSystem`` with a disk that fails and loses power.
///
/// Synced data must survive a power loss. Unsynced data may survive completely, partly or not at all.
package protocol WALFileSystem: Sendable {
    /// The names in a directory, in no order.
    func list(_ directory: String) throws(WALError) -> [String]
    func open(_ path: String, creating: Bool) throws(WALError) -> any WALFileHandle
    func rename(_ from: String, to: String) throws(WALError)
    func remove(_ path: String) throws(WALError)
    /// Makes created, renamed and removed names durable.
    func syncDirectory(_ path: String) throws(WALError)
}

/// An open file, closed when the last reference is released.
package protocol WALFileHandle: AnyObject, Sendable {
    func size() throws(WALError) -> UInt64
    /// Reads into `target` from `offset` and returns the byte count, which is short only at the end of the file.
    func read(into target: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(WALError) -> Int
    /// Writes all buffers consecutively, starting at `offset`.
    func write(_ buffers: [ByteBuffer], at offset: UInt64) throws(WALError)
    func truncate(to bytes: UInt64) throws(WALError)
    /// Preallocates the file to at least `bytes`. The new space reads as zeros.
    func reserve(_ bytes: UInt64) throws(WALError)
    /// Makes the file's contents durable, like `fdatasync`.
    func syncData() throws(WALError)
    /// Makes the file's contents and metadata durable, like `fsync`.
    func syncAll() throws(WALError)
}

extension WALFileHandle {
    /// Reads up to `length` bytes at `offset`.
    func read(at offset: UInt64, length: Int) throws(WALError) -> ByteBuffer {
        var buffer = ByteBufferAllocator().buffer(capacity: length)
        var failure: WALError?
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: length) { space in
            do throws(WALError) {
                return try read(into: UnsafeMutableRawBufferPointer(rebasing: space[..<length]), at: offset)
            } catch {
                failure = error
                return 0
            }
        }
        if let failure { throw failure }
        return buffer
    }
}

/// The file system of the host.
package struct PosixFileSystem: WALFileSystem {
    package init() {}

    package func list(_ directory: String) throws(WALError) -> [String] {
        guard let handle = opendir(directory) else { throw .last("opendir", directory) }
        defer { closedir(handle) }
        var names: [String] = []
        errno = 0
        while let entry = readdir(handle) {
            let name = withUnsafePointer(to: &entry.pointee.d_name) { pointer in
                pointer.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            if name != ".", name != ".." { names.append(name) }
        }
        if errno != 0 { throw .last("readdir", directory) }
        return names
    }

    package func open(_ path: String, creating: Bool) throws(WALError) -> any WALFileHandle {
        let flags = O_RDWR | O_CLOEXEC | (creating ? O_CREAT | O_TRUNC : 0)
        let descriptor = retrying { Glibc.open(path, flags, 0o600) }
        guard descriptor >= 0 else { throw .last("open", path) }
        return PosixFile(descriptor: descriptor, path: path)
    }

    package func rename(_ from: String, to: String) throws(WALError) {
        guard Glibc.rename(from, to) == 0 else { throw .last("rename", from) }
    }

    package func remove(_ path: String) throws(WALError) {
        guard unlink(path) == 0 || errno == ENOENT else { throw .last("unlink", path) }
    }

    package func syncDirectory(_ path: String) throws(WALError) {
        let descriptor = retrying { Glibc.open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0) }
        guard descriptor >= 0 else { throw .last("open", path) }
        defer { close(descriptor) }
        guard fsync(descriptor) == 0 else { throw .last("fsync", path) }
    }
}

/// An open file descriptor. It never changes after `init`, so any thread may use it.
private final class PosixFile: WALFileHandle {
    private let descriptor: Int32
    private let path: String

    /// Linux takes at most 1,024 buffers a call (IOV_MAX).
    private static let buffersPerCallMax = 1024

    init(descriptor: Int32, path: String) {
        self.descriptor = descriptor
        self.path = path
    }

    deinit { close(descriptor) }

    func size() throws(WALError) -> UInt64 {
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { throw .last("fstat", path) }
        return UInt64(status.st_size)
    }

    func read(into target: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(WALError) -> Int {
        guard let base = target.baseAddress else { return 0 }
        var done = 0
        while done < target.count {
            let count = retrying { pread(descriptor, base + done, target.count - done, off_t(offset) + off_t(done)) }
            guard count >= 0 else { throw .last("read", path) }
            if count == 0 { break }
            done += count
        }
        return done
    }

    func write(_ buffers: [ByteBuffer], at offset: UInt64) throws(WALError) {
        var offset = offset
        var start = buffers.startIndex
        while start < buffers.endIndex {
            let end = min(start + Self.buffersPerCallMax, buffers.endIndex)
            offset += try writeSome(buffers[start..<end], at: offset)
            start = end
        }
    }

    /// Writes the buffers with `pwritev`, repeating after short writes, and returns the byte count.
    private func writeSome(_ buffers: ArraySlice<ByteBuffer>, at offset: UInt64) throws(WALError) -> UInt64 {
        // The iovec pointers stay valid because `buffers` retains their storage and is not mutated.
        var vectors = buffers.map { buffer in
            buffer.withUnsafeReadableBytesWithStorageManagement { bytes, _ in
                iovec(iov_base: UnsafeMutableRawPointer(mutating: bytes.baseAddress), iov_len: bytes.count)
            }
        }
        var written: UInt64 = 0
        var head = 0
        while true {
            while head < vectors.count, vectors[head].iov_len == 0 { head += 1 }
            if head == vectors.count { break }
            let count = vectors[head...].withUnsafeBufferPointer { pointer in
                retrying { pwritev(descriptor, pointer.baseAddress, Int32(pointer.count), off_t(offset + written)) }
            }
            guard count > 0 else { throw .last("write", path) }
            written += UInt64(count)
            var rest = count
            while rest > 0 {
                let step = min(rest, vectors[head].iov_len)
                vectors[head].iov_base = vectors[head].iov_base.map { $0 + step }
                vectors[head].iov_len -= step
                rest -= step
                if vectors[head].iov_len == 0 { head += 1 }
            }
        }
        withExtendedLifetime(buffers) {}
        return written
    }

    func truncate(to bytes: UInt64) throws(WALError) {
        guard retrying({ Int(ftruncate(descriptor, off_t(bytes))) }) == 0 else { throw .last("ftruncate", path) }
    }

    func reserve(_ bytes: UInt64) throws(WALError) {
        // `posix_fallocate` returns its error instead of setting errno.
        var result: Int32
        repeat { result = posix_fallocate(descriptor, 0, off_t(bytes)) } while result == EINTR
        if result == EOPNOTSUPP || result == EINVAL {
            if try size() < bytes { try truncate(to: bytes) }
        } else if result != 0 {
            throw WALError(operation: "posix_fallocate", path: path, errno: result)
        }
    }

    func syncData() throws(WALError) {
        guard fdatasync(descriptor) == 0 else { throw .last("fdatasync", path) }
    }

    func syncAll() throws(WALError) {
        guard fsync(descriptor) == 0 else { throw .last("fsync", path) }
    }
}

private func retrying<T: BinaryInteger>(_ call: () -> T) -> T {
    while true {
        let result = call()
        if result != -1 || errno != EINTR { return result }
    }
}
