import Foundation
import Glibc
import Synchronization

/// Writes and syncs one block in a directory every second, on a thread of its own. A server whose disk hangs still
/// answers queries, and an idle one writes nothing, so only a probe shows that the disk works.
package final class DiskProbe: Sendable {
    package struct Sample: Sendable {
        /// The sequence number of the probe write in flight; nil between two writes.
        package var inFlight: UInt64?
        /// The I/O error of the last write.
        package var failure: String?
        package var device: BlockDevice?
        /// For how many probes in a row the directory has lacked its marker, after it had one.
        package var probesWithoutMarker: Int = 0
    }

    package let directory: String
    private let marker: String
    private let state = Mutex((sample: Sample(), isStopped: false))

    /// - Parameter marker: How the name of some file in the directory ends, as long as that is in use.
    package init(directory: String, marker: String) {
        self.directory = directory
        self.marker = marker
        let thread = Thread { self.run() }
        thread.name = "disk-probe"
        thread.start()
    }

    package var sample: Sample { state.withLock { $0.sample } }

    package func stop() { state.withLock { $0.isStopped = true } }

    private func run() {
        var file: CInt = -1
        var number: UInt64 = 0
        var hadMarker: Bool = false
        while !state.withLock({ $0.isStopped }) {
            number += 1
            state.withLock { $0.sample.inFlight = number }
            if file < 0 { file = openUnnamedFile() }
            let block = [UInt8](repeating: UInt8(truncatingIfNeeded: number), count: 512)
            let works = file >= 0 && pwrite(file, block, block.count, 0) == block.count && fdatasync(file) == 0
            // Only I/O errors count: a full disk has its own check, and a missing directory may appear soon.
            let failure = !works && [EIO, EROFS].contains(errno) ? String(cString: strerror(errno)) : nil
            let hasMarker: Bool = findMarker()
            hadMarker = hadMarker || hasMarker
            state.withLock { [hadMarker] in
                ($0.sample.inFlight, $0.sample.failure) = (nil, failure)
                $0.sample.probesWithoutMarker = hadMarker && !hasMarker ? $0.sample.probesWithoutMarker + 1 : 0
            }
            sleep(1)
        }
        if file >= 0 { close(file) }
    }

    /// True also if the directory cannot be listed for another reason than that it is gone.
    private func findMarker() -> Bool {
        guard let listing = opendir(directory) else { return errno != ENOENT }
        defer { closedir(listing) }
        while let entry = readdir(listing) {
            let offset: Int = MemoryLayout<dirent>.offset(of: \.d_name) ?? 0
            if String(cString: (UnsafeRawPointer(entry) + offset).assumingMemoryBound(to: CChar.self)).hasSuffix(marker)
            {
                return true
            }
        }
        return false
    }

    private func openUnnamedFile() -> CInt {
        let device = BlockDevice(of: directory)
        state.withLock { $0.sample.device = device }
        let path = "\(directory)/.wolfscale-probe"
        let file = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
        if file >= 0 { unlink(path) }
        return file
    }
}

/// The device under a file system, whose counters show whether it completes writes.
package struct BlockDevice: Sendable {
    private let statistics: String

    /// Nil for file systems without a device of their own, such as NFS, Btrfs and ZFS. May block.
    package init?(of path: String) {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        let number = UInt64(status.st_dev)
        let major = (number >> 8) & 0xFFF
        let minor = (number & 0xFF) | ((number >> 12) & 0xFFF_FF00)
        statistics = "/sys/dev/block/\(major):\(minor)/stat"
        guard writtenBytes != nil else { return nil }
    }

    /// The bytes that the device has finished writing since boot. Reading this never blocks on the device.
    package var writtenBytes: UInt64? {
        guard let text = try? String(contentsOfFile: statistics, encoding: .utf8) else { return nil }
        return text.split(separator: " ").dropFirst(6).first.flatMap { UInt64($0) }.map { $0 &* 512 }
    }
}

/// How full the file system of a path is.
package struct DiskSpace: Sendable, Hashable {
    package struct Failure: Error, Sendable, CustomStringConvertible {
        package var path: String
        package var errno: Int32
        package var description: String { "cannot read the free space of \(path): \(String(cString: strerror(errno)))" }
    }

    package var totalBytes: UInt64
    /// The free bytes available to an unprivileged user.
    package var availableBytes: UInt64

    /// Calls `statvfs`, which does not block on a local file system.
    package init(of path: String) throws(Failure) {
        var status = statvfs()
        guard statvfs(path, &status) == 0 else { throw Failure(path: path, errno: errno) }
        let unit = UInt64(status.f_frsize)
        totalBytes = UInt64(status.f_blocks).multipliedReportingOverflow(by: unit).partialValue
        availableBytes = UInt64(status.f_bavail).multipliedReportingOverflow(by: unit).partialValue
    }
}
