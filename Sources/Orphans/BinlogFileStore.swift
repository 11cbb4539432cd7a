import ClusterCore
import DataTransfer
import Foundation
import Platform
import Synchronization

/// Takes a copy of a part of a server's binlog, file by file. All methods block on the disk.
package protocol BinlogFileStore: Sendable {
    /// - Parameter number: Counts from 1.
    func write(_ file: [UInt8], number: Int) throws
    /// Empties the store for another attempt.
    func reset() throws
}

/// An export is for a DBA, so its files are not encrypted.
extension OrphanExportFolder: BinlogFileStore {
    package func write(_ file: [UInt8], number: Int) throws {
        try DurableFile.write(file, to: "\(directory)/binlog." + String(format: "%06ld", number))
    }

    package func reset() throws {
        try? FileManager.default.removeItem(atPath: directory)
        try DurableFile.makeDirectory(directory)
    }
}

/// A copy of a binlog that only the agent reads. It is encrypted, and disappears with this object.
package final class TemporaryBinlog: BinlogFileStore {
    private let directory: String
    private let events: Mutex<RowFile?> = Mutex(nil)

    package init(in directory: String) { self.directory = directory }

    package func write(_ file: [UInt8], number: Int) throws {
        try events.withLock { events in
            if events == nil { events = try RowFile(temporaryIn: directory) }
            for start in stride(from: OrphanBinlogReader.magic.count, to: file.count, by: OrphanBinlogReader.readBytes)
            {
                try events?.append(file[start...].prefix(OrphanBinlogReader.readBytes))
            }
        }
    }

    package func reset() { events.withLock { $0 = nil } }

    package func reader() -> OrphanBinlogReader {
        let file: RowFile? = events.withLock { $0 }
        var position: UInt64 = RowFile.start
        return OrphanBinlogReader(shared: GTIDState()) {
            guard let file, position < file.end else { return nil }
            return try file.read(at: &position)
        }
    }
}
