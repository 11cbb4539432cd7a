import ClusterCore
import DataTransfer
import Foundation
import Glibc
import Platform
import Probes

/// Unpacks a copy that another member sends, and makes a data directory of it.
package struct PhysicalCopyReceiver: Sendable {
    /// The directory into which the copy is unpacked. Its old content is deleted first.
    var directory: String
    /// The programs `mariadb-backup` and `mbstream`.
    var backupProgram: String
    var unpackProgram: String
    /// The log file of `mariadb-backup` and `mbstream`.
    var log: String
    /// Whether to reject a copy in which a table lacks its data file. A restore accepts it, as better than nothing.
    package var needsAllData = true
    /// How much is unpacked between syncs. Flushing gigabytes at once would stall the replicated log on the same disk.
    package var unsyncedBytesMax: UInt64 = 8 << 20
    /// Returns lines that override the donor's options in `backup-my.cnf`, such as the path of its key file.
    package var localOptions: @Sendable (_ recorded: String) -> [String] = { _ in [] }

    /// The name of the file that marks a copy as complete, and records its position.
    private static let markName = "wolfscale-copy"

    package init(directory: String, backupProgram: String, unpackProgram: String, log: String) {
        self.directory = directory
        self.backupProgram = backupProgram
        self.unpackProgram = unpackProgram
        self.log = log
    }

    /// Waits for the donor's first message, with its size and version. Changes nothing on disk.
    package func begin(from source: any BlockingByteReader) throws -> PhysicalCopyHeader {
        switch try PhysicalCopyCodec.read(from: source) {
        case .begin(let beginning)?: return beginning
        case .failed(let reason)?: throw DataTransferError("the donor cannot give a copy: \(reason)")
        case nil, .request?, .data?, .end?:
            throw DataTransferError(
                "the donor ended the connection before the copy began; the log of the donor's agent says why")
        }
    }

    /// Receives, unpacks and prepares the copy. Blocks for minutes or hours.
    ///
    /// - Parameter progress: Called with the number of bytes unpacked so far.
    /// - Parameter received: Called when the transfer is complete, and only local work remains.
    package func receive(from source: any BlockingByteReader, progress: (UInt64) -> Void, received: () -> Void = {})
        throws
    {
        try DurableFile.remove(directory)
        try DurableFile.makeDirectory(directory)
        unlink(log)
        var removals = DatabaseRemovalFilter()
        let end = try unpack(source, through: &removals, progress)
        received()
        try prepare()
        // Only a database that existed at the end of the copy has a `db.opt` in it.
        for name in removals.directories where FileStatus("\(directory)/\(name)/db.opt") == nil {
            try DurableFile.remove("\(directory)/\(name)")
        }
        if needsAllData, let known = end.withoutData,
            let table = DatadirTableLister(in: directory).withoutData.subtracting(known).min()
        {
            throw DataTransferError(
                """
                the copy lacks the data of the table \(table); it is made again. If this repeats, run CHECK TABLE for \
                it on all members
                """)
        }
        if let tables = end.tables.flatMap({ ServerVersion($0) }) { try UpgradeInfoFile.write(tables, in: directory) }
        let logged = end.binlogPosition.flatMap { GTIDPosition($0) } ?? GTIDPosition()
        let recorded: GTIDPosition = end.wasPrimary ? try recordedPosition() : GTIDPosition()
        try Self.mark(directory, as: recorded.gtids.isEmpty ? .inTable(atLeast: logged) : .position(recorded))
    }

    /// Makes the unpacked files consistent, and independent of any others on this host.
    package func prepare() throws {
        // A link to a table's DATA DIRECTORY would lead to the live file, if this host is the one that was copied.
        for path in FileManager.default.subpaths(atPath: directory) ?? [] where path.hasSuffix(".isl") {
            try DurableFile.remove("\(directory)/\(path)")
        }
        // `mariadb-backup` has recorded the page size and the encryption plugin in `backup-my.cnf`.
        let own = directory + "/backup-my.cnf"
        if let recorded = FileManager.default.text(atPath: own), case let lines = localOptions(recorded), !lines.isEmpty
        {
            try DurableFile.write(([recorded, "[mysqld]"] + lines + [""]).joined(separator: "\n"), to: own)
        }
        let defaults = FileManager.default.fileExists(atPath: own) ? "--defaults-file=" + own : "--no-defaults"
        try run([backupProgram, defaults, "--prepare", "--use-memory=128M", "--target-dir=" + directory])
        // The copy of a Galera node includes its last binlog file, which would not fit a new server's.
        guard let binlog = BackupInfoFiles(in: directory).binlogFile, !binlog.contains("/") else { return }
        try DurableFile.remove("\(directory)/\(binlog)")
    }

    private func unpack(
        _ source: any BlockingByteReader, through removals: inout DatabaseRemovalFilter, _ progress: (UInt64) -> Void
    ) throws -> PhysicalCopyTrailer {
        let (output, input) = try BlockingFileDescriptor.pipe()
        let started = Result {
            try ChildProcess.spawn([unpackProgram, "-x", "-C", directory], log: log, input: output)
        }
        output.close()
        let end: PhysicalCopyTrailer
        let child: pid_t
        do {
            defer { input.close() }
            child = try started.get()
            do { end = try pass(source, through: &removals, to: input, progress) } catch {
                ChildProcess.killAndReap(child)
                throw error
            }
        }
        guard ChildProcess.wait(for: child) == 0 else {
            throw DataTransferError("the copy could not be unpacked: \(ChildProcess.lastError(in: log))")
        }
        return end
    }

    private func pass(
        _ source: any BlockingByteReader, through removals: inout DatabaseRemovalFilter,
        to input: BlockingFileDescriptor, _ progress: (UInt64) -> Void
    ) throws -> PhysicalCopyTrailer {
        func write(_ bytes: [UInt8]) throws(DataTransferError) {
            do throws(BlockingFileDescriptor.Failure) { try input.write(bytes) } catch {
                throw DataTransferError("the copy could not be unpacked: \(ChildProcess.lastError(in: log))")
            }
        }
        // One sync runs in the background while more data arrives, which bounds the amount of unsynced data.
        var sync: OneShotThread<Void>?
        var bytes: UInt64 = 0
        var synced: UInt64 = 0
        while true {
            switch try PhysicalCopyCodec.read(from: source) {
            case .data(let piece)?:
                try write(removals.filter(piece))
                bytes += UInt64(piece.count)
                progress(bytes)
                if bytes - synced > unsyncedBytesMax {
                    try sync?.join()
                    sync = OneShotThread("copy-sync") { try DurableFile.syncFileSystem(of: directory) }
                    synced = bytes
                }
            case .end(let end)?:
                try write(removals.pending)
                try sync?.join()
                return end
            case .failed(let reason)?: throw DataTransferError("the donor could not finish the copy: \(reason)")
            case nil:
                throw DataTransferError(
                    """
                    the connection to the donor ended in the middle of the copy; check the network, and the log of the \
                    donor's agent
                    """)
            case .request?, .begin?:
                throw DataTransferError("the donor sent an unexpected message; run the same release on all members")
            }
        }
    }

    private func run(_ arguments: [String]) throws {
        let child = try ChildProcess.spawn(arguments, log: log)
        guard ChildProcess.wait(for: child) == 0 else {
            throw DataTransferError("the copy could not be prepared: \(ChildProcess.lastError(in: log))")
        }
    }

    // MARK: The copy's GTID position

    private func recordedPosition() throws -> GTIDPosition {
        if let position = BackupInfoFiles(in: directory).binlogPosition, !position.isEmpty { return position }
        throw DataTransferError(
            """
            the copy does not record its GTID position; check that mariadb-backup has the same version as the server \
            on both hosts
            """)
    }

    /// Syncs the copy, then marks it as complete. The server that starts on it adopts the marker's position.
    package static func mark(_ directory: String, as mark: PositionMarker) throws {
        try DurableFile.syncFileSystem(of: directory)
        try DurableFile.write(mark.text, to: "\(directory)/\(markName)")
    }

    /// Whether the directory holds a copy on which no server has run yet.
    package static func isUnused(_ directory: String) -> Bool { mark(in: directory) != nil }

    /// The GTID position at which a copied data directory starts to replicate.
    package enum PositionMarker: Equatable, Sendable {
        case position(GTIDPosition)
        /// The copy's `gtid_slave_pos`, or this position where it is later.
        case inTable(atLeast: GTIDPosition)

        /// An empty file stands for ``inTable(atLeast:)``.
        fileprivate static let emptyText: String = "empty"

        fileprivate var text: String {
            switch self {
            case .position(let position): position.gtids.isEmpty ? Self.emptyText : position.description
            case .inTable(let least): ">=\(least)"
            }
        }
    }

    /// Reads the position marker; nil unless the directory holds a complete, unused copy.
    package static func mark(in directory: String) -> PositionMarker? {
        guard let text = FileManager.default.text(atPath: "\(directory)/\(markName)") else { return nil }
        if text == PositionMarker.emptyText { return .position(GTIDPosition()) }
        guard text.isEmpty || text.hasPrefix(">=") else { return GTIDPosition(text).map { .position($0) } }
        return .inTable(atLeast: GTIDPosition(String(text.dropFirst(2))) ?? GTIDPosition())
    }

    /// Removes the marker after the server has adopted its position.
    package static func removeMark(in directory: String) throws { try DurableFile.remove("\(directory)/\(markName)") }
}

/// How a copy fits on the disk of the database that it replaces.
package enum RebuildDiskSpacePlan: Equatable, Sendable {
    /// There is room to keep the old database until the copy replicates.
    case besideOld
    /// The copy fits only if the old database is deleted first.
    case insteadOfOld

    /// Throws if the copy does not fit at all. `folder` is used only in that error.
    package static func find(
        dataBytes: UInt64, freeBytes: UInt64, oldBytes: UInt64, in folder: String
    ) throws(DataTransferError) -> RebuildDiskSpacePlan {
        // `mariadb-backup --prepare` rewrites the redo log, and MariaDB needs some space to start.
        let needed = dataBytes + dataBytes / 8 + (256 << 20)
        if freeBytes >= needed { return .besideOld }
        guard freeBytes + oldBytes >= needed else {
            throw DataTransferError(
                "\(folder) has \(freeBytes >> 20) MB free, and \(oldBytes >> 20) MB in the old database. The copy needs \(needed >> 20) "
                    + "MB; make room, and it is tried again")
        }
        return .insteadOfOld
    }
}
