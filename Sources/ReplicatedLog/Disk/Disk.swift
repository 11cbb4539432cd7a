import NIOCore

/// The file system operations that the log uses. Tests replace ``PosixDisk`` with a disk that fails and loses power.
///
/// Synced data must survive a power loss. Unsynced data may survive completely, partly or not at all.
package protocol Disk: Sendable {
    /// The names in a directory, in no order.
    func list(_ directory: String) throws(DiskError) -> [String]
    func open(_ path: String, creating: Bool) throws(DiskError) -> any DiskFile
    func rename(_ from: String, to: String) throws(DiskError)
    func remove(_ path: String) throws(DiskError)
    /// Makes created, renamed and removed names durable.
    func syncDirectory(_ path: String) throws(DiskError)
}

/// An open file, closed when the last reference is released.
package protocol DiskFile: AnyObject, Sendable {
    func size() throws(DiskError) -> UInt64
    /// Reads into `target` from `offset` and returns the byte count, which is short only at the end of the file.
    func read(into target: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(DiskError) -> Int
    /// Writes all buffers consecutively, starting at `offset`.
    func write(_ buffers: [ByteBuffer], at offset: UInt64) throws(DiskError)
    func truncate(to bytes: UInt64) throws(DiskError)
    /// Preallocates the file to at least `bytes`. The new space reads as zeros.
    func reserve(_ bytes: UInt64) throws(DiskError)
    /// Makes the file's contents durable, like `fdatasync`.
    func syncData() throws(DiskError)
    /// Makes the file's contents and metadata durable, like `fsync`.
    func syncAll() throws(DiskError)
}

package struct DiskError: Error, Hashable, Sendable {
    package var operation: String
    package var path: String
    package var errno: Int32

    package init(operation: String, path: String, errno: Int32) {
        self.operation = operation
        self.path = path
        self.errno = errno
    }
}

extension DiskFile {
    /// Reads up to `length` bytes at `offset`.
    func read(at offset: UInt64, length: Int) throws(DiskError) -> ByteBuffer {
        var buffer = ByteBufferAllocator().buffer(capacity: length)
        var failure: DiskError?
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: length) { space in
            do throws(DiskError) {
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
