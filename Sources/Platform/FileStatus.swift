import CLinux
import CoreFoundation
import Foundation
import Glibc

/// The result of `stat`. Two values of one path are equal while the file is unchanged.
package struct FileStatus: Sendable, Equatable {
    /// `S_IFREG`, `S_IFDIR`, `S_IFLNK` and so on.
    package let type: mode_t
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
        (device, inode) = (status.st_dev, status.st_ino)
        (changedSeconds, changedNanoseconds) = (status.st_ctim.tv_sec, status.st_ctim.tv_nsec)
    }
}
