import NIOCore

/// The file system operations that the log uses. Tests replace ``PosixDisk`` with a disk that fails and loses power.
///
/// Synced data must survive a power loss. Unsynced data may survive completely, partly or not at all.
package protocol Disk: Sendable {
    /// The names in a directory, in no order.
    func list(_ directory: String) throws(WALError) -> [String]
    func open(_ path: String, creating: Bool) throws(WALError) -> any DiskFile
    func rename(_ from: String, to: String) throws(WALError)
    func remove(_ path: String) throws(WALError)
    /// Makes created, renamed and removed names durable.
    func syncDirectory(_ path: String) throws(WALError)
}

/// An open file, closed when the last reference is released.
package protocol DiskFile: AnyObject, Sendable {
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

extension DiskFile {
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
