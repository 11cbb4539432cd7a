import Glibc

/// The agent's data directory, locked for this process as long as the value lives.
///
/// The lock is `flock` on `<path>/lock`. It is released however the process exits, and child processes do not inherit
/// it. The process id in the file is informational.
public final class AgentDataDirectory: Sendable {
    public let path: String
    /// The directory of the write-ahead log's segments.
    public var wal: String { path + "/wal" }
    /// The directory of the agent's state store.
    public var state: String { path + "/state" }

    private let lock: Int32

    private static let ownFolders = ["wal", "state", "data", "run", "orphans"]
    /// Names that may exist in a data directory before its first use: the managed server's data, certificates, scratch
    /// servers, the record of `wolfscale bridge prepare`, and a mount point's `lost+found`.
    private static let knownNames: Set<String> = ["mariadb", "tls", "check", "prepared.json", "lost+found"]
    private static let lockName = "lock"

    private init(path: String, lock: Int32) {
        self.path = path
        self.lock = lock
    }

    deinit { close(lock) }

    /// Creates what is missing, with access for the owner only, and takes the lock.
    ///
    /// Throws ``DataDirectoryError/locked(path:holder:)`` when another process has it, and
    /// ``DataDirectoryError/notOurs(path:found:)`` for a directory with something else in it.
    public static func open(_ path: String) throws -> AgentDataDirectory {
        try makeDirectory(path)
        try checkOurs(path)
        let lock = try takeLock(path + "/" + lockName)
        let directory = AgentDataDirectory(path: path, lock: lock)
        for folder in ownFolders { try makeDirectory(path + "/" + folder) }
        try PosixFileSystem().syncDirectory(path)
        return directory
    }

    /// Throws what ``open(_:)`` would throw about an existing path, and changes nothing.
    public static func check(_ path: String) throws {
        var status = stat()
        guard stat(path, &status) == 0 else {
            if errno == ENOENT { return }
            throw systemError("stat", path)
        }
        guard status.st_mode & S_IFMT == S_IFDIR else { throw DataDirectoryError.notADirectory(path: path) }
        try checkOurs(path)
    }

    /// Renames the log directory to the first free `wal.aside-N`, creates an empty one, and returns the renamed path.
    /// This keeps a damaged log for inspection while the node is provisioned again. The log must be closed.
    public func setLogAside() throws -> String {
        let disk = PosixFileSystem()
        let names = Set(try disk.list(path))
        var number = 1
        while names.contains("wal.aside-\(number)") { number += 1 }
        let aside = path + "/wal.aside-\(number)"
        try disk.rename(wal, to: aside)
        try disk.syncDirectory(path)
        try Self.makeDirectory(wal)
        return aside
    }

    private static func makeDirectory(_ path: String) throws {
        if mkdir(path, 0o700) == 0 {
            return try PosixFileSystem().syncDirectory(path + "/..")
        }
        if errno == ENOENT, let slash = path.lastIndex(of: "/"), slash > path.startIndex {
            try makeDirectory(String(path[..<slash]))
            return try makeDirectory(path)
        }
        guard errno == EEXIST else { throw systemError("mkdir", path) }
        var status = stat()
        guard stat(path, &status) == 0 else { throw systemError("stat", path) }
        guard status.st_mode & S_IFMT == S_IFDIR else { throw DataDirectoryError.notADirectory(path: path) }
    }

    private static func checkOurs(_ path: String) throws {
        let names = try PosixFileSystem().list(path).filter { !$0.hasPrefix(".") }
        if names.contains(lockName) || names.contains("state") { return }
        let unknown = names.filter { !ownFolders.contains($0) && !knownNames.contains($0) }.sorted()
        guard unknown.isEmpty else { throw DataDirectoryError.notOurs(path: path, found: Array(unknown.prefix(3))) }
    }

    /// Locks the file at `path`, writes this process's id to it, and returns its descriptor.
    private static func takeLock(_ path: String) throws -> Int32 {
        let descriptor = Glibc.open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw systemError("open", path) }
        guard flock(descriptor, LOCK_EX | LOCK_NB) == 0 else {
            defer { close(descriptor) }
            guard errno == EWOULDBLOCK else { throw systemError("flock", path) }
            throw DataDirectoryError.locked(path: path, holder: readHolder(descriptor))
        }
        let text = Array("\(getpid())\n".utf8)
        guard ftruncate(descriptor, 0) == 0, pwrite(descriptor, text, text.count, 0) == text.count else {
            defer { close(descriptor) }
            throw systemError("write", path)
        }
        return descriptor
    }

    private static func readHolder(_ descriptor: Int32) -> Int32? {
        var bytes = [UInt8](repeating: 0, count: 32)
        let count = pread(descriptor, &bytes, bytes.count, 0)
        guard count > 0 else { return nil }
        return Int32(String(decoding: bytes[..<count].prefix { $0 != UInt8(ascii: "\n") }, as: UTF8.self))
    }
}

/// The last failed system call. It omits the log's advice about a full disk, which does not apply here.
private func systemError(_ operation: String, _ path: String) -> WALError {
    .io(operation: operation, path: path, errno: errno)
}

public enum DataDirectoryError: Error, Hashable, Sendable, CustomStringConvertible {
    /// Another process holds the directory's lock. `holder` is its process id, if the lock file has one.
    case locked(path: String, holder: Int32?)
    case notADirectory(path: String)
    /// The directory contains unrelated files. `found` lists some of them.
    case notOurs(path: String, found: [String])

    public var description: String {
        switch self {
        case .locked(let path, let holder):
            "\(path) is locked by \(holder.map { "the process with id \($0)" } ?? "another process"): an agent already "
                + "runs on this data directory. Stop it, or give this one a node.data_dir of its own"
        case .notADirectory(let path): "\(path) is not a directory; move that file away, or correct node.data_dir"
        case .notOurs(let path, let found):
            "\(path) holds something that is not the agent's (\(found.joined(separator: ", "))): choose an empty "
                + "directory"
        }
    }
}
