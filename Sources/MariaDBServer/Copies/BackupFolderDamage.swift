import Foundation
import NIOCore

/// Finds what an interrupted transfer leaves in a `mariadb-backup` folder. `--prepare` notices neither kind.
package enum BackupFolderDamage {
    /// Where a tablespace's first page has its size in pages, its first unused page and its flags.
    private static let sizeOffset: Int = 46

    /// An InnoDB file that ends before its last used page. Ask before the backup is prepared, which may extend it.
    package static func truncatedFile(in directory: String) -> String? {
        FileManager.default.subpaths(atPath: directory)?.sorted().first {
            $0.hasSuffix(".ibd") && isTruncated("\(directory)/\($0)")
        }
    }

    /// A table without its data file. Ask after the backup is prepared, which may create and rename files.
    package static func tableWithoutData(in directory: String) -> String? {
        DatadirTableLister(in: directory).withoutData.min()
    }

    private static func isTruncated(_ path: String) -> Bool {
        guard let file = FileHandle(forReadingAtPath: path) else { return true }
        defer { file.closeFile() }
        let header: ByteBuffer = ByteBuffer(bytes: (try? file.read(upToCount: 64)) ?? Data())
        guard let length = try? file.seekToEnd(),
            let (size, used, flags) = header.getMultipleIntegers(at: sizeOffset, as: (UInt32, UInt32, UInt32).self)
        else { return true }
        return length < UInt64(min(size, used)) * pageBytes(flags)
    }

    private static func pageBytes(_ flags: UInt32) -> UInt64 {
        let hasFullCRC32: Bool = flags & 1 << 4 != 0
        let shifts: [UInt32] = hasFullCRC32 ? [flags & 15] : [flags >> 1 & 15, flags >> 6 & 15]
        return shifts.first { $0 != 0 }.map { 512 << $0 } ?? 16_384
    }
}
