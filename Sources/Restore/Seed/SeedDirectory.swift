import Foundation
import Platform

/// The empty data directory that a seed fills. The files are prepared in a folder within it, because it may be a mount
/// point, and are moved up when they are complete.
package final class SeedDirectory: Sendable {
    package let path: String
    let node: SeededNodeOptions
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

    /// - Parameter defaultsFile: The node's option file; nil for the standard ones.
    package init(_ directory: String, defaultsFile: String?) throws(CLIError) {
        path = URL(fileURLWithPath: directory).standardizedFileURL.path
        node = try SeededNodeOptions(of: path, defaultsFile: defaultsFile)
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
        if !isComplete { try requireFreePlaces() }
        try DurableFile.makeDirectory(work)
        try DurableFile.remove(draft)
    }

    deinit { lock.close() }

    private func isInside(_ placement: SeededNodeOptions.Placement) -> Bool {
        placement.directory.hasPrefix(path + "/")
    }

    private func requireFreePlaces() throws(CLIError) {
        for placement in node.placements where !isInside(placement) {
            let place: String = "\(placement.directory), the node's \(placement.option),"
            guard let names = try? FileManager.default.contentsOfDirectory(atPath: placement.directory),
                access(placement.directory, W_OK) == 0
            else {
                throw CLIError(
                    "\(place) cannot be written. Mount its disk, or run: sudo install -d -o mysql -g mysql "
                        + placement.directory)
            }
            guard let name = names.sorted().first(where: placement.includes) else { continue }
            throw CLIError(
                "\(place) has \(name) of an earlier database, and a seed never overwrites anything. Stop MariaDB, and "
                    + "move that directory's files elsewhere")
        }
    }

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
            for placement in node.placements where isInside(placement) {
                let folder: String = draft + placement.directory.dropFirst(path.count)
                try DurableFile.makeDirectory(folder)
                for name in try files(of: placement, in: draft) {
                    try DurableFile.move("\(draft)/\(name)", to: "\(folder)/\(name)")
                }
            }
            try giveToOwner(draft)
            try DurableFile.syncFileSystem(of: draft)
            try DurableFile.move(draft, to: complete)
        }
        for placement in node.placements where !isInside(placement) {
            for name in try files(of: placement, in: complete) { try moveOut(name, to: placement.directory) }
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

    /// A database's directory may have the name of such a file.
    private func files(of placement: SeededNodeOptions.Placement, in folder: String) throws -> [String] {
        try FileManager.default.contentsOfDirectory(atPath: folder).filter {
            placement.includes($0) && FileStatus("\(folder)/\($0)")?.type == S_IFREG
        }
    }

    /// The original stays until its copy on another disk has the right owner, so an interrupted command repeats both.
    private func moveOut(_ name: String, to directory: String) throws {
        let source: String = "\(complete)/\(name)"
        let target: String = "\(directory)/\(name)"
        if FileStatus(directory)?.device == FileStatus(source)?.device {
            try DurableFile.move(source, to: target)
            return try giveToOwner(target)
        }
        try DurableFile.copy(source, to: target)
        try giveToOwner(target)
        try DurableFile.syncFileSystem(of: directory)
        try DurableFile.remove(source)
    }

    private func giveToOwner(_ file: String) throws {
        guard geteuid() == 0 else { return }
        try MariaDBExecutable.run(try MariaDBExecutable.require("chown"), ["-R", "--reference", path, file])
    }
}
