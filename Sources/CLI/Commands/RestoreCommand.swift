import Agent
import ArgumentParser
import Backups
import ClusterCore
import Config
import Foundation
import Logging
import MariaDBClient
import Platform
import Restore
import Synchronization

struct RestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore", abstract: "Restore tables, or a whole cluster, from a backup.",
        discussion: """
            With --table or --schema, the tables come into the running cluster as they were, beside the present ones. Existing data is \
            never overwritten.

            Without them, this makes a new cluster's first node. Start the agent afterwards: its database then applies the log of the backup, up to \
            the moment that you named. With the configuration of a Galera bridge, it fills that site's empty cluster instead. \
            With --inspect the agent runs at once, beside a running cluster, so that you can fetch what \
            was lost; Ctrl-C ends it.
            """)

    @OptionGroup var options: ConfigFileOption
    @Option(
        help: ArgumentHelp("A folder or s3://BUCKET/PREFIX; backup.destination if not given.", valueName: "destination")
    )
    var from: PathArgument?
    @Option(
        help: ArgumentHelp(
            "The point in time to restore, such as 14:05 (today), \"2026-12-17 14:05\" or 2026-12-17T14:05:00Z; the latest if not given.",
            valueName: "time"))
    var to: String?
    @Option(help: ArgumentHelp("The last transaction to restore, as 0-1-42.", valueName: "gtid"))
    var toGtid: String?
    @Flag(help: "If the end of the stored log is missing, restore as far as possible.") var allowIncomplete = false
    @OptionGroup var skips: RestoreSkipOptions
    @OptionGroup var versions: S3ObjectVersionOptions
    @OptionGroup var tables: TableRestoreOptions
    @Option(
        help: ArgumentHelp(
            "Where the new node goes, or the scratch server for --table and for Galera; node.data_dir or backup.check_dir if not given.",
            valueName: "directory"))
    var dataDir: PathArgument?
    @Option(help: ArgumentHelp("The key of the backups; backup.encryption_key_file if not given.", valueName: "file"))
    var keyFile: PathArgument?
    @Flag(help: "Start a server on the restored data now, on this machine only, without a configuration.") var inspect =
        false

    static let remedy: String = "See /usr/share/doc/wolfscale/docs/run/backup.md#if-a-restore-fails"

    func run() async throws {
        var target = try RestoreTargetPoint(to: to, gtid: toGtid)
        if allowIncomplete, target == .latest { target = .latestAvailable }
        var scope: RestoreScope = try skips.scope()
        if let request = try tables.request(options) {
            scope.selection = request.selection
            if inspect {
                throw CLIError("--inspect starts a server for all data; leave out --table and --schema")
            }
            let configuration = try options.load()
            let backup = RestoreSourceAndTarget(
                catalog: try catalog(for: configuration), target: target, without: scope.skippedTransactions)
            return try await tables.run(request, scope, backup, configuration, directory: dataDir?.path)
        }
        if !inspect, case let configuration = try options.load(), configuration.replication.mode == .async {
            return try await restoreGalera(to: target, scope, configuration)
        }
        // The scratch server needs the original server options, such as the page size.
        let known = inspect ? try options.loadIfPresent() : nil
        var configuration =
            try inspect ? Configuration.scratch(dataDir?.path, like: known ?? Configuration()) : options.load()
        if let dataDir {
            configuration.node.dataDirectory = URL(fileURLWithPath: dataDir.path).standardizedFileURL.path
        }
        let catalog = try catalog(for: inspect && from == nil ? try options.load() : known ?? configuration)
        StderrLogHandler.bootstrap(level: .warning, format: .text)
        let isSilent = tables.json && !inspect
        let point: BackupRestorePlan
        do {
            point = try BackupRestorePlan.find(target, without: scope.skippedTransactions, in: catalog)
            guard inspect || point.copy.site == nil else {
                throw CLIError(
                    "these are the backups of a Galera cluster. Restore them with the configuration of a bridge, or use --schema or --inspect"
                )
            }
            configuration.database.serverOptions = point.copy.serverOptions(
                adding: configuration.database.serverOptions)
            if !isSilent { announce(point) }
            let logger = Logger(label: "wolfscale")
            try ClusterRestore(catalog: catalog, configuration: configuration, logger: logger) {
                if !isSilent { printUnbuffered($0) }
            }
            .run(to: point, scope: scope, runsEvents: !inspect)
            configuration.database.serverOptions += point.copy.keyOptions(
                besides: configuration.database.serverOptions,
                unpackedIn: MariaDBPaths(dataDirectory: configuration.node.dataDirectory).data)
        } catch let error as CLIError { throw error } catch {
            throw CLIError(
                "nothing was restored: \(error)".addingRemedy(
                    Self.remedy))
        }
        if isSilent {
            return try ["data_dir": configuration.node.dataDirectory, "copy": point.copy.id, "lsn": "\(point.end)"]
                .printAsJSON()
        }
        guard inspect else {
            return print("restored to \(configuration.node.dataDirectory); now start the agent: wolfscale start")
        }
        let paths = MariaDBPaths(dataDirectory: configuration.node.dataDirectory)
        printUnbuffered("applying the log")
        let ready = Task {
            do { try await RestoredServerConnector.whenComplete(paths).close() } catch let error as CLIError {
                return printError("\(error)\nThe server has the data up to there: mariadb -S \(paths.socket)")
            }
            printUnbuffered("everything is there. Ask the server: mariadb -S \(paths.socket)\nCtrl-C ends it")
        }
        defer { ready.cancel() }
        try await runAgent(configuration: configuration, mode: .resume, stopsOnHangup: true)
    }

    private func restoreGalera(to target: RestoreTargetPoint, _ scope: RestoreScope, _ configuration: Configuration)
        async throws
    {
        StderrLogHandler.bootstrap(level: .warning, format: .text)
        do {
            let (restore, catalog) = (try GaleraRestore(configuration), try catalog(for: configuration))
            let point = try BackupRestorePlan.find(target, without: scope.skippedTransactions, in: catalog)
            if !tables.json { announce(point) }
            let scratch = try ScratchRestoreServer(in: dataDir?.path ?? configuration.backupCheckDirectory)
            defer { scratch.remove() }
            let notes = try await restore.run(to: point, scope: scope, from: catalog, on: scratch) {
                if !tables.json { printUnbuffered($0) }
            }
            for note in notes { printError(note) }
            if tables.json { return try ["copy": point.copy.id, "lsn": "\(point.end)"].printAsJSON() }
            print(
                "the Galera cluster has the data. Set a new backup.destination, and start the agent: wolfscale-setup --yes"
            )
        } catch let error as CLIError { throw error } catch {
            throw CLIError(
                "nothing was restored: \(error)".addingRemedy(
                    Self.remedy))
        }
    }

    private func announce(_ point: BackupRestorePlan) {
        let moment = point.time.map { ", written at \(RestoreTimeFormat.show($0))" } ?? ""
        printUnbuffered("restoring the copy \(point.copy.id) and the log to entry \(point.end)\(moment)")
        for note in point.copy.site?.notes ?? [] { printUnbuffered("about this copy: \(note)") }
    }

    private func catalog(for configuration: Configuration) throws -> BackupCatalog {
        let keys = KeyRing(configuration, backupKeyFile: keyFile?.path)
        var catalog = try configuration.openBackups(at: from?.path, keys: keys, versionsUntil: versions.cutoff())
        guard try !keys.backupKeys().isEmpty else { return catalog }
        let hasWarned = Atomic(false)
        catalog.onPlainObject {
            guard !hasWarned.exchange(true, ordering: .relaxed) else { return }
            printError(
                """
                warning: the destination has unencrypted backups, whose origin the key cannot confirm. Restore one \
                only if you trust everybody who can write to the destination
                """)
        }
        return catalog
    }
}

/// What a restore leaves out, so that it can get past an error.
struct RestoreSkipOptions: ParsableArguments {
    @Option(help: ArgumentHelp("Do not replay this transaction; may be given several times.", valueName: "gtid"))
    var skipGtid: [String] = []
    @Option(
        help: ArgumentHelp(
            "Leave this table of a logical backup empty, as shop.log; may be given several times.", valueName: "table"))
    var skipTable: [String] = []

    func scope() throws(CLIError) -> RestoreScope {
        var scope: RestoreScope = RestoreScope()
        for text in skipGtid {
            guard let gtid = GTID(text) else { throw CLIError("--skip-gtid takes a GTID like 0-1-42, not \(text)") }
            scope.skippedTransactions.insert(gtid)
        }
        for text in skipTable {
            guard let table = TableName(text) else {
                throw CLIError("--skip-table takes a schema and a table, as shop.log, not \(text)")
            }
            scope.skippedTables.insert(table)
        }
        return scope
    }
}
