import CLinux
import Foundation
import Glibc

/// Creates, renames and removes files and directories so that the change survives a power cut once the call returns. (I20)
///
/// Everything outside the replicated log goes through this type; `scripts/structure.py` checks that. All calls block.
package enum DurableFile {
    package static func write(
        _ text: String, to path: String, mode: mode_t = 0o600, replacing: Bool = true
    ) throws(CLIError) {
        try write(Array(text.utf8), to: path, mode: mode, replacing: replacing)
    }

    /// Writes a whole file. After a crash, `path` has either its old content or all of the new one.
    ///
    /// - Parameters:
    ///   - mode: The file is created with it, so there is no moment in which others can read a secret.
    ///   - replacing: If false, an existing file is an error.
    package static func write(
        _ bytes: [UInt8], to path: String, mode: mode_t = 0o600, replacing: Bool = true
    ) throws(CLIError) {
        // The temporary name includes the PID, because two processes may write the same file.
        let draft = "\(path).\(getpid()).new"
        unlink(draft)
        let file = open(draft, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)
        guard file >= 0 else { throw failure(path, "created") }
        defer {
            close(file)
            unlink(draft)
        }
        do throws(BlockingFileDescriptor.Failure) { try BlockingFileDescriptor(file).write(bytes) } catch {
            throw failure(path, "written", error.code)
        }
        guard fsync(file) == 0 else { throw failure(path, "written") }
        if replacing {
            guard rename(draft, path) == 0 else { throw failure(path, "replaced") }
        } else if link(draft, path) != 0 {
            // Some file systems have no hard links.
            guard errno != EEXIST, access(path, F_OK) != 0, rename(draft, path) == 0 else {
                throw failure(path, "created", EEXIST)
            }
        }
        try sync(parent(of: path))
    }

    /// Creates a directory and its missing parents. An existing one is left as it is.
    package static func makeDirectory(_ path: String, mode: mode_t = 0o700) throws(CLIError) {
        guard access(path, F_OK) != 0 else { return }
        try makeDirectory(parent(of: path), mode: mode)
        guard mkdir(path, mode) == 0 || errno == EEXIST else { throw failure(path, "created") }
        try sync(parent(of: path))
    }

    package static func makeLink(at path: String, to target: String) throws(CLIError) {
        guard symlink(target, path) == 0 else { throw failure(path, "created") }
        try sync(parent(of: path))
    }

    /// Replaces `path`. Does not create the link on a file system that has no hard links.
    package static func makeHardLink(at path: String, to target: String) throws(CLIError) {
        try delete(path)
        guard link(target, path) == 0 || errno == EPERM || errno == ENOTSUP else { throw failure(path, "created") }
        try sync(parent(of: path))
    }

    /// Syncs a temporary file or directory, and then renames it to its final path.
    package static func publish(_ draft: String, as path: String) throws(CLIError) {
        try syncTree(draft)
        try move(draft, to: path)
    }

    /// Renames a file or directory whose content is on disk already. Across file systems, it is copied and then removed.
    package static func move(_ source: String, to path: String) throws(CLIError) {
        guard rename(source, path) == 0 else {
            guard errno == EXDEV else { throw failure(source, "moved to \(path)") }
            try copy(source, to: path)
            return try remove(source)
        }
        try sync(parent(of: path))
        if parent(of: source) != parent(of: path) { try sync(parent(of: source)) }
    }

    package static func copy(_ source: String, to path: String) throws(CLIError) {
        let draft = path + ".new"
        try delete(draft)
        do { try FileManager.default.copyItem(atPath: source, toPath: draft) } catch {
            throw CLIError("\(source) cannot be copied to \(path): \(error.readableReason). \(diskAdvice)")
        }
        try publish(draft, as: path)
    }

    /// Removes a file or directory, if it exists. A directory is renamed first, so that it is never seen half deleted.
    package static func remove(_ path: String) throws(CLIError) {
        let doomed = path + ".removing"
        try delete(doomed)
        if unlink(path) != 0 {
            if errno == ENOENT { return }
            guard errno == EISDIR, rename(path, doomed) == 0 else { throw failure(path, "removed") }
        }
        try sync(parent(of: path))
        try delete(doomed)
    }

    // MARK: Files that other programs wrote

    /// Syncs the content of a file, or the names in a directory.
    package static func sync(_ path: String) throws(CLIError) {
        // Some network file systems cannot sync a directory, and need not.
        try withDescriptor(of: path) { fsync($0) == 0 || errno == EINVAL }
    }

    /// Syncs a file, or a directory with everything in it.
    package static func syncTree(_ path: String) throws(CLIError) {
        var status = stat()
        guard lstat(path, &status) == 0 else { throw failure(path, "synced") }
        switch status.st_mode & S_IFMT {
        case S_IFDIR:
            let names: [String]
            do { names = try FileManager.default.contentsOfDirectory(atPath: path) } catch {
                throw CLIError("\(path) cannot be read: \(error.readableReason). \(diskAdvice)")
            }
            for name in names { try syncTree("\(path)/\(name)") }
            try sync(path)
        case S_IFREG: try sync(path)
        default: break
        }
    }

    /// Syncs the whole file system of `path`. That is faster than ``syncTree(_:)`` for thousands of files.
    package static func syncFileSystem(of path: String) throws(CLIError) {
        try withDescriptor(of: path) { wolfscale_sync_filesystem($0) == 0 }
    }

    /// When root writes for the agent: gives a new file or folder to the owner of the folder that contains it.
    package static func giveToOwnerOfFolder(_ path: String) {
        var status = stat()
        guard geteuid() == 0, path.contains("/"), stat(parent(of: path), &status) == 0, status.st_uid != 0 else {
            return
        }
        // If chown fails, the agent later reports that it cannot read the file.
        if chown(path, status.st_uid, status.st_gid) == 0 { try? sync(path) }
    }

    /// Creates a private directory and its missing parents. If root creates them, each goes to the owner of its parent.
    package static func makeDirectoryInheritingOwner(_ path: String) throws(CLIError) {
        guard access(path, F_OK) != 0 else { return }
        try makeDirectoryInheritingOwner(parent(of: path))
        try makeDirectory(path)
        giveToOwnerOfFolder(URL(fileURLWithPath: path).path)
    }

    private static func withDescriptor(of path: String, _ succeeds: (CInt) -> Bool) throws(CLIError) {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw failure(path, "synced") }
        defer { close(descriptor) }
        guard succeeds(descriptor) else { throw failure(path, "synced") }
    }

    private static func delete(_ path: String) throws(CLIError) {
        guard access(path, F_OK) == 0 else { return }
        do { try FileManager.default.removeItem(atPath: path) } catch {
            throw CLIError("\(path) cannot be removed: \(error.readableReason). \(diskAdvice)")
        }
    }

    package static func parent(of path: String) -> String {
        URL(fileURLWithPath: path).deletingLastPathComponent().path
    }

    private static let diskAdvice: String = "Check its permissions and its disk"

    private static func failure(_ path: String, _ participle: String, _ code: CInt = errno) -> CLIError {
        CLIError("\(path) cannot be \(participle): \(String(cString: strerror(code))). \(diskAdvice)")
    }
}
