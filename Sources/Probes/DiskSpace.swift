import Glibc

/// How full the file system of a path is.
public struct DiskSpace: Sendable, Hashable {
    public struct Failure: Error, Sendable, CustomStringConvertible {
        public var path: String
        public var errno: Int32
        public var description: String { "cannot ask for the space of \(path): \(String(cString: strerror(errno)))" }
    }

    public var totalBytes: UInt64
    /// The free bytes available to an unprivileged user.
    public var availableBytes: UInt64

    /// The used fraction of the file system, from 0 to 1.
    public var usedFraction: Double {
        totalBytes == 0 ? 0 : 1 - Double(min(availableBytes, totalBytes)) / Double(totalBytes)
    }

    /// Calls `statvfs`, which does not block on a local file system.
    public init(of path: String) throws(Failure) {
        var status = statvfs()
        guard statvfs(path, &status) == 0 else { throw Failure(path: path, errno: errno) }
        let unit = UInt64(status.f_frsize)
        totalBytes = UInt64(status.f_blocks).multipliedReportingOverflow(by: unit).partialValue
        availableBytes = UInt64(status.f_bavail).multipliedReportingOverflow(by: unit).partialValue
    }
}
