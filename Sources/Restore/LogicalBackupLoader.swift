import Backups
import ClusterCore
import Config
import DataTransfer
import Foundation
import Galera
import MariaDBClient
import MariaDBServer
import Platform

/// Turns a logical base backup into a data directory like an unpacked physical one, on which the log is then applied.
struct LogicalBackupLoader {
    let copy: BaseBackupMetadata
    let configuration: Configuration

    /// An interrupted load is discarded, so nothing needs to be synced meanwhile.
    private static let loadOptions: [String] = ["--innodb-flush-log-at-trx-commit=0", "--innodb-doublewrite=0"]

    /// Creates ``MariaDBPaths/copy``. Blocks.
    ///
    /// - Returns: Messages about objects that could not be restored.
    func run(_ subset: LogicalBackup.Subset?, from source: any BlockingByteReader, progress: (UInt64) -> Void) throws
        -> [String]
    {
        let program = try MariaDBExecutable.require("mariadbd")
        let options = MariaDBOptionFileBuilder(
            configuration, number: NodeNumber(1), user: geteuid() == 0 ? "root" : nil)
        let paths = options.paths
        let account = try AgentAccount.load(paths)
        try DurableFile.remove(paths.copy)
        try DurableFile.makeDirectory(paths.temporary)
        try DataDirectoryInstaller(directory: paths.copy, options: options).run()
        try DurableFile.write(options.render(), to: paths.optionFile)
        try DurableFile.write(account.statements.script, to: paths.initFile)

        let command: [String] =
            paths.timeZonePrefix + [program, paths.marker, "--datadir=\(paths.copy)"] + Self.loadOptions
        let login = account.login(paths, timeout: .seconds(60))
        return try TemporaryServer.run(command, login: login, log: paths.errorLog) {
            try LogicalBackup.load(subset, from: source, settings: copy.siteSettings, into: login, progress: progress)
        }
    }
}

extension BaseBackupMetadata {
    var siteSettings: SiteServerSettings { SiteServerSettings(site?.settings ?? [:]) }

    /// The options of a server that restores this backup, given `database.server_options`.
    package func serverOptions(adding configured: [String]) -> [String] {
        guard site != nil else { return configured }
        // Each site writes in its own GTID domain, and parallel appliers keep no order between domains.
        return siteSettings.serverOptions + siteSettings.pluginOptions(on: RestoreHost(options: configured))
            + configured + ["slave_parallel_threads=0"]
    }

    /// What a server with these `options` needs besides, to get the keys of this backup once it is unpacked. The
    /// record lacks the key file's password, and that of an earlier release says nothing about keys.
    package func keyOptions(besides options: [String], unpackedIn directory: String) -> [String] {
        site == nil ? [] : KeyManagementPlugin(recordedIn: directory)?.serverOptions(besides: options) ?? []
    }

    /// Why this host cannot restore all of a Galera site's backup, and what to do. Blocks.
    package func restoreObstacles(given configuration: Configuration) -> [String] {
        guard site != nil else { return [] }
        return RestoreHost(options: configuration.database.serverOptions)
            .obstacles(to: siteSettings, isPhysical: !isLogical).map(\.message)
    }
}
