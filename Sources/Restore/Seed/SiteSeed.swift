import Backups
import ClusterCore
import Config
import DataTransfer
import Foundation
import Galera
import Logging
import MariaDBClient
import MariaDBServer
import NIOCore
import Platform
import Probes

/// Fills the data directory of a site's first Galera node with files. (docs/decisions/0060)
///
/// Each method leaves the GTID position of the data in a ``SeedRecord``, from which the site's agent
/// continues once the cluster runs.
package struct SiteSeed {
    package struct Outcome {
        package let position: GTIDPosition
        /// What the administrator must do before the node starts.
        package let advice: [String]
    }

    private let directory: SeedDirectory
    private let host: RestoreHost
    private let progress: (String) -> Void

    /// Files that describe the server from which the data has come.
    private static var leftovers: Regex<Substring> {
        /(?:xtrabackup|mariadb_backup)_\w+|donor_galera_info|backup-my\.cnf|wolfscale-copy|(?:binlog|relay)\S*\.(?:[0-9]+|index|state)(?:\.idx)?|\S+\.info/
    }

    package init(into directory: SeedDirectory, progress: @escaping (String) -> Void) {
        self.directory = directory
        self.progress = progress
        host = RestoreHost(options: directory.node.lines, setIn: "the node's option file")
    }

    /// Receives a state transfer from a node of the primary site. Blocks.
    package func copyPrimarySite(over link: SeedLink) throws -> Outcome {
        var receiver: PhysicalCopyReceiver = try makeReceiver()
        // No replicated log shares this disk, so one sync at the end is enough.
        receiver.unsyncedBytesMax = .max
        progress("asking \(link.address) for a copy")
        let download: SeedDownload = try SeedDownload(over: link, report: progress)
        defer { download.close() }
        let header: PhysicalCopyHeader = try receiver.begin(from: download)
        for warning in try host.require(download.answer.settings, isPhysical: true) { progress("warning: \(warning)") }
        let program: String = try TemporaryServer.program(for: header.version, isPhysical: true, on: host)
        try directory.requireRoom(for: header.dataBytes)
        progress("receiving about \(header.dataBytes >> 20) MB")
        var meter: RestoreProgressMeter = RestoreProgressMeter(totalBytes: header.dataBytes, report: progress)
        var claim: Result<CopyClaim?, any Error> = .success(nil)
        try receiver.receive(from: download) {
            meter.update($0)
        } received: {
            if download.answer.sendsClaim { claim = Result { try CopyClaim.read(from: download) } }
            download.close()
            progress("preparing the files")
        }
        guard case .inTable(let position)? = PhysicalCopyReceiver.mark(in: directory.draft) else {
            throw CLIError(
                """
                the copy does not record its GTID position. Check that the donor has log_bin on, and run the command \
                again
                """)
        }
        return try finish(program, download.answer.settings) { session in
            try prove(
                try claim.get(), at: position, session,
                otherwise: CopyClaim.remedy + ". Then run the command again")
            return SeedRecord(bridge: download.answer.bridge, position: position, isRestored: false)
        }
    }

    /// Copies an administrator's own `mariadb-backup`, and asks the primary site's agent for its position. Blocks.
    package func copyBackup(in source: String, locatedOver link: SeedLink) throws -> Outcome {
        let original: BackupInfoFiles = BackupInfoFiles(in: source)
        guard original.isFullBackup, let version = original.serverVersion, let binlog = original.binlogPosition else {
            throw CLIError(
                """
                \(source) is not the unpacked --target-dir of a full mariadb-backup, of all tables of a node with a \
                binary log. Correct --backup-dir, or seed without it
                """
            )
        }
        let program: String = try TemporaryServer.program(for: version, isPhysical: true, on: host)
        try directory.requireRoom(for: DirectorySize.bytes(of: source))
        if let file = BackupFolderDamage.truncatedFile(in: source) {
            throw CLIError("\(source)/\(file) is truncated or unreadable. Copy the backup again")
        }
        progress("copying \(source)")
        try MariaDBExecutable.run(
            try MariaDBExecutable.require("cp"), ["-aT", "--reflink=auto", source + "/.", directory.draft])
        progress("preparing the files")
        try makeReceiver().prepare()
        if let table = BackupFolderDamage.tableWithoutData(in: directory.draft) {
            throw CLIError(
                "\(source) lacks the data file of \(table). Copy the backup again, or seed without --backup-dir")
        }
        if let release = ServerVersion(version) { try UpgradeInfoFile.write(release, in: directory.draft) }
        guard let (stateID, seqno) = BackupInfoFiles(in: directory.draft).galeraPosition else {
            throw CLIError(
                """
                \(source) is not the backup of a Galera node. Back up a node of the primary site, or seed without \
                --backup-dir
                """)
        }
        let coordinates: BackupCoordinates = try withServer(program, SiteServerSettings([:])) { session in
            BackupCoordinates(
                stateID: stateID, seqno: seqno, binlog: binlog, replicated: try Self.replicatedPosition(session),
                positionRows: try PositionTable.read(session))
        }
        let (answer, reader, channel) = try link.askFirst(.locate(coordinates))
        let claim: Result<CopyClaim?, any Error> = Result { answer.sendsClaim ? try CopyClaim.read(from: reader) : nil }
        channel.close(promise: nil)
        guard let position = answer.position else {
            throw CLIError("\(link.address) reports no position for this backup; run the same release on both hosts")
        }
        return try finish(program, answer.settings) { session in
            try prove(
                try claim.get(), at: position, session, otherwise: "Make a new backup, or seed without --backup-dir")
            return SeedRecord(bridge: answer.bridge, position: position, isRestored: false)
        }
    }

    /// Restores one of the bridge's stored backups, and the log after it.
    package func restore(_ point: BackupRestorePlan, from catalog: BackupCatalog, with configuration: Configuration)
        async throws -> Outcome
    {
        guard point.copy.site != nil, let bridge = catalog.clusterID else {
            throw CLIError("these are not the backups of a Galera cluster; use `wolfscale restore`")
        }
        let program: String = try TemporaryServer.program(
            for: point.copy.version, isPhysical: !point.copy.isLogical, on: host)
        // The node's option file may say where this host has the keys.
        var configuration: Configuration = configuration
        if KeyManagementPlugin.options(among: configuration.database.serverOptions).isEmpty {
            configuration.database.serverOptions += KeyManagementPlugin.options(among: host.options)
        }
        let scratch: ScratchRestoreServer = try ScratchRestoreServer(in: directory.work)
        defer { scratch.remove() }
        try scratch.proveStoredBackups(
            in: catalog, on: RestoreHost(options: configuration.database.serverOptions), progress
        ) { $0.id == point.copy.id }
        try await scratch.restore(point, from: catalog, of: configuration, progress).close()
        try scratch.stop()
        try DurableFile.move(MariaDBPaths(dataDirectory: scratch.folder).data, to: directory.draft)
        let settings: SiteServerSettings = point.copy.siteSettings
        let disabled: [String]? = catalog.disabledEvents(at: point, Logger(label: "wolfscale"))
        return try finish(program, settings) { session in
            // Domain 0 is the scratch server's own.
            let applied: [GTID] = try Self.replicatedPosition(session).gtids.filter { $0.domain != 0 }
            let position: GTIDPosition = GTIDPosition(applied + (settings.baseline?.gtids ?? []))
            return SeedRecord(bridge: bridge, position: position, isRestored: true, disabledEvents: disabled)
        }
    }

    /// Throws unless the draft's InnoDB and rows agree with the log at `position`.
    ///
    /// - Parameter claim: Nil if the agent has sent none.
    private func prove(_ claim: CopyClaim?, at position: GTIDPosition, _ session: SQLSession, otherwise remedy: String)
        throws
    {
        guard let claim else {
            return progress("the copy is not compared with the log, because the agent runs an earlier release")
        }
        // The comparison changes the settings of its session.
        let reader: SQLSession = try SQLSession(session.configuration)
        defer { reader.close() }
        guard let reason = try claim.contradiction(in: BackupInfoFiles(in: directory.draft), reader) else { return }
        throw CLIError("the copy does not stand at its position \(position): \(reason). \(remedy)")
    }

    private func makeReceiver() throws -> PhysicalCopyReceiver {
        try .forRestore(into: directory.draft, log: directory.work + "/prepare.log", on: host)
    }

    private static func replicatedPosition(_ session: SQLSession) throws(SQLError) -> GTIDPosition {
        try session.query("SELECT @@global.gtid_slave_pos").scalar.flatMap { GTIDPosition($0) } ?? GTIDPosition()
    }

    /// Removes what belongs to the source's site, writes the record, and moves the files into place.
    private func finish(
        _ program: String, _ settings: SiteServerSettings, makeRecord: (SQLSession) throws -> SeedRecord
    )
        throws -> Outcome
    {
        let record: SeedRecord = try withServer(program, settings) { session in
            let record: SeedRecord = try makeRecord(session)
            try record.write(session)
            // Events run only at the primary site.
            try session.query(
                "UPDATE mysql.event SET status = 'SLAVESIDE_DISABLED', modified = modified WHERE status = 'ENABLED'")
            for table in [
                "gtid_slave_pos", "wsrep_allowlist", "wsrep_cluster", "wsrep_cluster_members", "wsrep_streaming_log",
                "wolfscale_site",
                "wolfscale_position", "wolfscale_primary",
            ] {
                _ = try session.rowsIfTableExists("DELETE FROM mysql.\(identifier: table)")
            }
            // Each site's agent has an account of its own.
            try session.query("FLUSH PRIVILEGES")
            for account in [settings.agentAccount, "\(literal: AgentAccount.name)@localhost"].compactMap(\.self) {
                try session.query("DROP USER IF EXISTS \(account)")
            }
            return record
        }
        for name in try FileManager.default.contentsOfDirectory(atPath: directory.draft)
        where name.wholeMatch(of: Self.leftovers) != nil && FileStatus("\(directory.draft)/\(name)/.") == nil {
            try DurableFile.remove("\(directory.draft)/\(name)")
        }
        try directory.publish()
        return Outcome(position: record.position.position, advice: directory.node.advice(for: settings))
    }

    private func withServer<Value>(
        _ program: String, _ settings: SiteServerSettings, _ body: (SQLSession) throws -> Value
    )
        throws -> Value
    {
        try TemporaryServer.run(program, onCopy: directory.draft, settings, log: directory.work + "/server.log", body)
    }
}
