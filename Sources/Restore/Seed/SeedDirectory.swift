import Foundation
import Platform

/// The empty data directory that a seed fills. The files are prepared in a folder within it, because it may be a mount
/// point, and are moved up when they are complete.
package final class SeedDirectory: Sendable {
    package let path: String
    private let lock: BlockingFileDescriptor

    private static let workName: String = ".wolfscale-seed"

    /// The folder for logs and credentials. It stays after a failure.
    package var work: String { "\(path)/\(Self.workName)" }
    /// Where the files are prepared.
    var draft: String { work + "/draft" }
    /// Where they are while they are moved into place.
    private var complete: String { work + "/complete" }

    /// Whether an earlier command was interrupted in ``publish()``.
    package var isComplete: Bool { FileStatus(complete) != nil }

    package init(_ directory: String) throws(CLIError) {
        path = URL(fileURLWithPath: directory).standardizedFileURL.path
        guard let names = try? FileManager.default.contentsOfDirectory(atPath: path) else {
            throw CLIError("cannot read \(path). To create it, run: sudo install -d -o mysql -g mysql \(path)")
        }
        lock = BlockingFileDescriptor(open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC))
        guard flock(lock.number, LOCK_EX | LOCK_NB) == 0 else {
            throw CLIError("another command is seeding \(path); wait for it to end, or stop it")
        }
        if !isComplete, let name = names.sorted().first(where: { ![Self.workName, "lost+found"].contains($0) }) {
            throw CLIError(
                "\(path) is not empty (it has \(name)), and a seed never overwrites anything. Stop MariaDB, and move its "
                    + "files elsewhere")
        }
        try DurableFile.makeDirectory(work)
        try DurableFile.remove(draft)
    }

    deinit { lock.close() }

    func requireRoom(for bytes: UInt64) throws {
        let free: UInt64 = try DiskSpace(of: path).availableBytes
        if bytes < free - free / 9 { return }
        throw CLIError(
            """
            \(path) has \(free >> 20) MB free, and the copy needs \(bytes >> 20) MB and an eighth more. Free some \
            space, or use a larger disk
            """)
    }

    /// Moves the files into place, and gives them to the directory's owner.
    package func publish() throws {
        if !isComplete {
            if geteuid() == 0 {
                try MariaDBExecutable.run(try MariaDBExecutable.require("chown"), ["-R", "--reference", path, draft])
            }
            try DurableFile.syncFileSystem(of: draft)
            try DurableFile.move(draft, to: complete)
        }
        // MariaDB does not start without its system database, so that comes last.
        let names: [String] = try FileManager.default.contentsOfDirectory(atPath: complete)
        for name in names.filter({ $0 != "mysql" }) + names.filter({ $0 == "mysql" }) {
            try DurableFile.move("\(complete)/\(name)", to: "\(path)/\(name)")
        }
        try DurableFile.remove(work)
        // Otherwise a power cut would bring that folder back, with the command's private key.
        try DurableFile.syncFileSystem(of: path)
    }
}
