import DataTransfer

/// How a copy fits on the disk of the database that it replaces.
package enum CopyDiskSpace: Equatable, Sendable {
    /// The old database stays until the copy follows.
    case besideOld
    /// The old database has to go first.
    case insteadOfOld

    /// - Parameter folder: What the message names when there is no room.
    package static func find(
        dataBytes: UInt64, freeBytes: UInt64, oldBytes: UInt64, in folder: String
    ) throws(CopyError) -> CopyDiskSpace {
        // Preparing writes the log of the copy again, and MariaDB wants some room to start.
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
