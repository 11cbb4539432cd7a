import DataTransfer

/// How a copy fits on the disk of the database that it replaces.
package enum CopyDiskSpace: Equatable, Sendable {
    /// There is room to keep the old database until the copy replicates.
    case besideOld
    /// The copy fits only if the old database is deleted first.
    case insteadOfOld

    /// Throws if the copy does not fit at all. `folder` is used only in that error.
    package static func find(
        dataBytes: UInt64, freeBytes: UInt64, oldBytes: UInt64, in folder: String
    ) throws(CopyError) -> CopyDiskSpace {
        // `mariadb-backup --prepare` rewrites the redo log, and MariaDB needs some space to start.
        let needed = dataBytes + dataBytes / 8 + (256 << 20)
        if freeBytes >= needed { return .besideOld }
        guard freeBytes + oldBytes >= needed else {
            throw CopyError(
                "\(folder) has \(freeBytes >> 20) MB free, and \(oldBytes >> 20) MB in the old database. The copy needs \(needed >> 20) "
                    + "MB; make room, and it is tried again")
        }
        return .insteadOfOld
    }
}
