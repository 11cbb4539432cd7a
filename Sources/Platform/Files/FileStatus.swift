import CLinux
import CoreFoundation
import Foundation
import Glibc

/// The result of `stat`. Two values of one path are equal while the file is unchanged.
package struct FileStatus: Sendable, Equatable {
    /// The file type: `S_IFREG`, `S_IFDIR`, `S_IFLNK` and so on.
    package let type: mode_t
    package let permissions: mode_t
    package let bytes: Int
    package let user: uid_t
    package let group: gid_t
    package let device: dev_t
    package let inode: ino_t
    private let changedSeconds: Int
    private let changedNanoseconds: Int

    /// Calls `stat`, which blocks. If the result is nil, `errno` holds the reason.
    package init?(_ path: String, followingLinks: Bool = true) {
        var status = stat()
        guard (followingLinks ? stat(path, &status) : lstat(path, &status)) == 0 else { return nil }
        (type, bytes, user, group) = (status.st_mode & S_IFMT, status.st_size, status.st_uid, status.st_gid)
        (device, inode, permissions) = (status.st_dev, status.st_ino, status.st_mode & 0o777)
        (changedSeconds, changedNanoseconds) = (status.st_ctim.tv_sec, status.st_ctim.tv_nsec)
    }
}

extension FileManager {
    /// The content of a text file; nil if it cannot be read.
    package func text(atPath path: String) -> String? {
        contents(atPath: path).map { String(decoding: $0, as: UTF8.self) }
    }

    /// The names in a directory; none if there is no such directory. One that cannot be read is an error.
    package func names(inDirectory path: String) throws(AgentError) -> [String] {
        guard let directory = opendir(path) else {
            let code: CInt = errno
            if code == ENOENT || code == ENOTDIR { return [] }
            throw AgentError("cannot read \(path): \(String(cString: strerror(code))). Check its owner and its disk")
        }
        closedir(directory)
        do { return try contentsOfDirectory(atPath: path) } catch {
            throw AgentError("cannot read \(path): \(error.readableReason). Check its owner and its disk")
        }
    }

    /// `path` itself if it exists, and otherwise its closest ancestor that does.
    package func nearestExistingPath(to path: String) -> String {
        var url = URL(fileURLWithPath: path)
        while !fileExists(atPath: url.path), url.path != "/" { url.deleteLastPathComponent() }
        return url.path
    }
}

/// Tests a data directory's lock file to find out whether an agent is running on it.
package enum AgentLockProbe {
    package enum State: Equatable {
        case held
        case free
        case unreadable
    }

    package static func holder(dataDirectory: String) -> State {
        let descriptor = open(dataDirectory + "/lock", O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return errno == EACCES ? .unreadable : .free }
        defer { close(descriptor) }
        if flock(descriptor, LOCK_SH | LOCK_NB) == 0 { return .free }
        return errno == EWOULDBLOCK ? .held : .unreadable
    }

}
