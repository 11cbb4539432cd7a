import ClusterCore
import Config
import Foundation
import Logging
import MariaDBClient
import NIOPosix
import Platform

/// Starts a server that has skipped syncs, or is going to (`database.durability = "log"`).
extension ManagedMariaDB {
    var checkpointFile: DurabilityCheckpointFile { DurabilityCheckpointFile(paths: paths) }

    package func syncLogFiles() throws {
        let home = options.value(of: "innodb_log_group_home_dir") ?? "."
        try DurableFile.sync((home.hasPrefix("/") ? home : "\(paths.data)/\(home)") + "/ib_logfile0")
        try binlogDirectory.sync()
    }

    /// The agent has seen the process exit, so the page cache still has what it wrote. Once that is on disk, MariaDB's
    /// own crash recovery is safe. If the sync fails, the next start assumes a power cut.
    package func syncAfterExit() async {
        do {
            try await BlockingThread.run("exit-sync") {
                guard checkpointFile.exists else { return }
                try syncLogFiles()
                try checkpointFile.remove()
            }
        } catch {
            logger.warning(
                """
                cannot sync the logs of the stopped database; it recovers as after a power cut: \(error). Check the \
                database's disk and the kernel log (dmesg)
                """)
        }
    }

    /// Leaves InnoDB with a prefix of the commit order. The binlog may be shorter or longer than that, and MariaDB's
    /// own recovery could commit a transaction without the one before it.
    ///
    /// - Returns: The coordinates that InnoDB has recorded, if it reports them.
    func rollBackAfterPowerLoss() async throws -> InnoDBRecordedPosition? {
        logger.notice(
            "the database did not sync its last commits, and the host may have lost power; discarding its binary log, and recovering from the replicated log"
        )
        try await threads.runIfActive(binlogDirectory.discard)
        try await threads.runIfActive(CrashRecoveryMarker(paths: paths).willStart)
        let messages = try await rollBackPrepared()
        try await threads.runIfActive(binlogDirectory.discard)
        return InnoDBRecordedPosition(errorLog: messages)
    }

    /// Restarts a server that has just started, so that its binlog continues with file names that were never used.
    ///
    /// - Returns: The new process, and InnoDB's coordinates. Those are nil, and the names stay, if it reports none.
    func renumberBinlog(of started: LaunchedServer) async throws -> (MariaDBProcess, InnoDBRecordedPosition?) {
        var server = started
        if InnoDBRecordedPosition(errorLog: server.messages) == nil {
            do { try await requestRedoRecovery() } catch {
                await server.process.stop()
                throw error
            }
            await server.process.stop()
            server = try await launch()
        }
        guard let recorded = InnoDBRecordedPosition(errorLog: server.messages) else { return (server.process, nil) }
        await server.process.stop()
        try await threads.runIfActive { try binlogDirectory.reserveNumbers(through: recorded.file) }
        return (try await launch().process, recorded)
    }

    /// InnoDB reports its coordinates only when it has redo log to apply. So this writes some, and lets the next
    /// shutdown skip the checkpoint.
    private func requestRedoRecovery() async throws {
        try await withSession(on: threads) { session in
            try session.query("SET SESSION sql_log_bin = 0")
            try session.query("START TRANSACTION")
            try session.query(
                "INSERT INTO mysql.innodb_table_stats VALUES (\(value: ""), \(value: ""), NOW(), 0, 0, 0)")
            try session.query("ROLLBACK")
            try session.query("SET GLOBAL innodb_fast_shutdown = 2")
        }
    }
}

/// The highest binlog coordinates that InnoDB has stored with a commit.
package struct InnoDBRecordedPosition: Equatable, Sendable {
    /// The file's path as the server named it then. Empty if InnoDB has never committed a logged transaction.
    let path: String
    let offset: UInt64

    /// The prefix of a managed server's binlog paths.
    private static let directory = "./"

    /// Parses the error log of one start; nil if InnoDB ran no crash recovery, and so reported nothing.
    init?(errorLog: String) {
        if let match = errorLog.firstMatch(of: /InnoDB: Last binlog file '(.*)', position (\d+)/),
            let offset = UInt64(match.2)
        {
            (path, self.offset) = (String(match.1), offset)
        } else if errorLog.contains("InnoDB: Starting crash recovery"), errorLog.contains("; transaction id ") {
            (path, offset) = ("", 0)
        } else {
            return nil
        }
    }

    var file: String { path.hasPrefix(Self.directory) ? String(path.dropFirst(Self.directory.count)) : path }

    /// Nil for a binlog in another directory, as before an adoption. Its path may hide later coordinates.
    var position: SourceBinlogPosition? {
        path.isEmpty || path.hasPrefix(Self.directory) ? SourceBinlogPosition(file: file, offset: offset) : nil
    }
}
