import CLinux
import Foundation
import Glibc
import Platform
import Probes

/// What lies between a program that writes and the line that it is sent on: a pipe, or a file when the program must not wait.
package final class Spool {
    private static let chunkBytes = 1 << 20
    package let writer: Descriptor
    package let reader: Descriptor
    private let isFile: Bool
    private var ended: Int32?
    private var readBytes = 0
    private var freedBytes = 0

    /// What is read makes room on the disk again, in steps of this size.
    private static let freeStepBytes = 64 << 20

    private init(writer: Descriptor, reader: Descriptor, isFile: Bool) {
        self.writer = writer
        self.reader = reader
        self.isFile = isFile
    }

    package static func pipe() throws -> Spool {
        let (reader, writer) = try Descriptor.pipe()
        return Spool(writer: writer, reader: reader, isFile: false)
    }

    /// - Parameter bytes: how much may be written if nobody reads meanwhile.
    package static func file(in directory: String, bytes: UInt64) throws -> Spool {
        let free = try DiskSpace(of: directory).availableBytes
        guard free > bytes + bytes / 10 else {
            throw CopyError(
                "copying a leader needs as much free disk space there as its data takes: \(bytes >> 20) MB, and \(directory) has "
                    + "\(free >> 20) MB. Start a follower, or make room")
        }
        let path = directory + "/copy.spool"
        unlink(path)
        let writer = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
        guard writer >= 0 else { throw Descriptor.Failure(code: errno) }
        let reader = open(path, O_RDWR | O_CLOEXEC)
        guard reader >= 0 else {
            close(writer)
            throw Descriptor.Failure(code: errno)
        }
        // Without a name it goes with the last that uses it, whatever happens.
        unlink(path)
        return Spool(writer: Descriptor(writer), reader: Descriptor(reader), isFile: true)
    }

    /// The next piece; nil when `child` has ended and everything is read.
    package func next(_ child: pid_t) throws -> [UInt8]? {
        while true {
            // Asked before reading: what it wrote last is found then.
            let isOver = isFile && status(child, waits: false) != nil
            let piece = try read()
            if !piece.isEmpty { return piece }
            if !isFile || isOver { return nil }
            usleep(10_000)
        }
    }

    /// Whole pieces where possible: they compress better, and a pipe gives 64 KB at a time.
    private func read() throws -> [UInt8] {
        let bytes = try reader.read(exactly: Self.chunkBytes)
        readBytes += bytes.count
        if isFile, readBytes - freedBytes >= Self.freeStepBytes {
            // Where the file system cannot do it, the space is free in the end.
            _ = wolfscale_free_beginning(reader.number, Int64(readBytes))
            freedBytes = readBytes
        }
        return bytes
    }

    /// Waits for the child's end.
    package func status(_ child: pid_t) -> Int32 { status(child, waits: true) ?? -1 }

    private func status(_ child: pid_t, waits: Bool) -> Int32? {
        if ended == nil {
            ended = waits ? ChildProcess.wait(for: child) : ChildProcess.wait(for: child, within: .zero)
        }
        return ended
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
