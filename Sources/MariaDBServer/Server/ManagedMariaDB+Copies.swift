import CDispatch
import ClusterCore
import Config
import DataTransfer
import Foundation
import Glibc
import Logging
import MariaDBClient
import NIOPosix
import Platform
import Probes

/// A managed server's data as the source of a copy, and its replacement by one.
extension ManagedMariaDB {
    package func copySource(isPrimary: Bool) throws -> PhysicalCopyDonor.MariabackupSettings {
        let options = """
            [mariadb-backup]
            user=\(AgentAccount.name)
            password=\(account.password)
            socket=\(paths.socket)
            datadir=\(paths.data)
            """
        try DurableFile.write(options, to: paths.backupOptionFile)
        return PhysicalCopyDonor.MariabackupSettings(
            program: try MariaDBExecutable.require("mariadb-backup"), optionFile: paths.backupOptionFile,
            dataDirectory: paths.data, workDirectory: paths.run, version: try version(), isPrimary: isPrimary)
    }

    package func copyReceiver() throws -> PhysicalCopyReceiver {
        PhysicalCopyReceiver(
            directory: paths.copy, backupProgram: try MariaDBExecutable.require("mariadb-backup"),
            unpackProgram: try MariaDBExecutable.require("mbstream"), log: paths.run + "/copy-received.log")
    }

    func version() throws -> String {
        try MariaDBExecutable.run(try MariaDBExecutable.require("mariadbd"), ["--version"])
    }

    package func check(_ copy: PhysicalCopyHeader) throws {
        let own = try version()
        if let theirs = ServerVersion(programOutput: copy.version), let ours = ServerVersion(programOutput: own),
            (theirs.major, theirs.minor) > (ours.major, ours.minor)
        {
            throw DataTransferError(
                "the donor runs MariaDB \(theirs) and this node \(ours). A copy never goes to an older series: upgrade this node, "
                    + "or name another donor (--from)")
        }
        try requireReplaceable()
        try removeLeftovers()
        _ = try room(for: copy)
    }

    /// Checks that a copy can be created beside the data directory, and renamed into its place.
    private func requireReplaceable() throws(DataTransferError) {
        var (own, folder) = (stat(), stat())
        guard stat(parentDirectory, &folder) == 0, access(parentDirectory, W_OK) == 0,
            stat(paths.files, &own) != 0 || own.st_dev == folder.st_dev
        else {
            throw DataTransferError(
                "no copy can take the place of \(paths.files): the agent must own the folder above it, on the same disk. Stop the agent, "
                    + "move the files into a folder of their own on that disk, and make \(paths.data) a link to it")
        }
    }

    private var parentDirectory: String { URL(fileURLWithPath: paths.files).deletingLastPathComponent().path }

    /// Deletes an interrupted copy, and the old data directory that an earlier copy replaced.
    func removeLeftovers() throws {
        for path in [paths.copy, paths.replaced] { try DurableFile.remove(path) }
    }

    package func makeRoom(for copy: PhysicalCopyHeader) throws {
        guard try room(for: copy) == .insteadOfOld else { return }
        logger.warning(
            """
            there is no room for the old database beside the copy, so the old database is removed first. If this copy \
            fails, the host has no database until another succeeds; more free space avoids that next time
            """,
            metadata: ["path": "\(paths.files)"])
        try DurableFile.move(paths.files, to: paths.replaced)
        try DurableFile.remove(paths.replaced)
    }

    private func room(for copy: PhysicalCopyHeader) throws -> RebuildDiskSpacePlan {
        try RebuildDiskSpacePlan.find(
            dataBytes: copy.dataBytes, freeBytes: try DiskSpace(of: parentDirectory).availableBytes,
            oldBytes: UnloggedWritesMarker(paths: paths).areSuspected ? 0 : DirectorySize.bytes(of: paths.files),
            in: parentDirectory)
    }

    /// Replaces the data directory with the completed copy. The server must be stopped. If interrupted, this is
    /// repeated at the next start.
    package func finishReplacing() throws {
        guard PhysicalCopyReceiver.mark(in: paths.copy) != nil else { return }
        let unlogged = UnloggedWritesMarker(paths: paths)
        if FileManager.default.fileExists(atPath: paths.files) {
            try DurableFile.remove(paths.replaced)
            if unlogged.areSuspected {
                try unlogged.keepDatabase(at: clock.date)
            } else {
                try DurableFile.move(paths.files, to: paths.replaced)
            }
        }
        try unlogged.clear()
        try DurableFile.move(paths.copy, to: paths.files)
    }

    package func removeReplaced() throws {
        guard FileManager.default.fileExists(atPath: paths.replaced) else { return }
        try DurableFile.remove(paths.replaced)
        logger.notice("removed the database that the copy has replaced", metadata: ["path": "\(paths.replaced)"])
    }

    /// Initializes the empty binlog of a fresh copy with the copy's GTID position, so that it continues the cluster's
    /// history.
    func adoptPositionOfCopy() async throws {
        guard let mark = PhysicalCopyReceiver.mark(in: paths.data) else { return }
        try await withSession(on: threads) { session in
            let position: GTIDPosition
            switch mark {
            case .position(let recorded): position = recorded
            case .inTable(let least):
                guard var found = GTIDPosition(try session.query("SELECT @@global.gtid_slave_pos").scalar ?? "") else {
                    throw ServerControlError.wrongState("the copy does not know its position")
                }
                found.advance(to: least)
                position = found
            }
            try MariaDBAdminSession.setPosition(position, session)
            try PhysicalCopyReceiver.removeMark(in: paths.data)
        }
    }
}
