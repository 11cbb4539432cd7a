import ArgumentParser
import Backups
import ClusterCore
import Config
import Foundation
import MariaDBClient
import Platform
import Probes
import Restore

/// The options of `restore --table` and `restore --schema`, which restore tables from a backup beside the live ones.
struct TableRestoreOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp("Restore this table, as shop.orders; may be given several times.", valueName: "table"))
    var table: [String] = []
    @Option(help: ArgumentHelp("Restore all tables and views of this schema.", valueName: "schema"))
    var schema: String?
    @Option(
        name: .customLong("as"),
        help: ArgumentHelp(
            "The new name: of a table for a single one, else of a schema. Not needed for what was dropped.",
            valueName: "name"))
    var newName: String?
    @Flag(help: "Print what was restored as JSON, and nothing else.") var json = false

    /// The tables to restore; nil for a restore of the whole data directory.
    func request(_ options: ConfigFileOption) throws -> TableRestoreRequest? {
        let selection: TableRestoreRequest.Selection
        switch (table.isEmpty, schema) {
        case (true, nil):
            guard newName == nil else {
                throw CLIError("--as needs --table or --schema; add one of them to say what to restore")
            }
            return nil
        case (false, _?): throw CLIError("give --table or --schema, not both")
        case (true, let schema?): selection = .schema(schema)
        case (false, nil):
            let usual = try options.loadIfPresent()?.database.database
            selection = .tables(
                try table.map { text in
                    guard let name = TableName(text, in: usual) else {
                        throw CLIError("--table takes a schema and a table, as shop.orders, not \(text)")
                    }
                    return name
                })
        }
        return try TableRestoreRequest(selection, as: newName)
    }

    func run(
        _ request: TableRestoreRequest, _ scope: RestoreScope, _ backup: RestoreSourceAndTarget,
        _ configuration: Configuration,
        directory: String?
    ) async throws {
        StderrLogHandler.bootstrap(level: .error, format: .text)
        let say: @Sendable (String) -> Void = { [json] text in if !json { printUnbuffered(text) } }
        do {
            try await TemporarySQLAccount.requireRoute(configuration)
            let server = try ScratchRestoreServer(in: directory ?? configuration.backupCheckDirectory)
            defer { server.remove() }
            // No account exists during the hours that the scratch server may take.
            try await use(request, writing: [], configuration, server) { try $0.check() }
            let point = try await backup.point(configuration, say)
            let moment = point.moment(backup.target)
            say("restoring what was there at \(moment)")
            let session = try await server.restore(point, scope: scope, from: backup.catalog, of: configuration, say)
            session.close()
            let source: SQLConfiguration = session.configuration
            let free = try DiskSpace(of: configuration.node.dataDirectory).availableBytes
            let schemas: [String] = try TableRestore.writtenSchemas(of: request, in: source)
            let result: TableRestore.Result = try await use(request, writing: schemas, configuration, server) {
                try $0.check()
                return try $0.run(from: source, freeBytes: free, say)
            }
            if json { return try result.printAsJSON() }
            for table in result.tables {
                say("\(table.restoredAs) has the \(table.rows) rows of \(table.table) as of \(moment)")
                guard point.copy.site != nil, table.engine != "InnoDB" else { continue }
                say(
                    "warning: \(table.table) uses \(table.engine), and Galera replicates only InnoDB. These are the rows that "
                        + "one node at the site of \(point.copy.node) had, and they are written to one node")
            }
            for note in result.notes { say(note) }
        } catch let error as CLIError { throw error } catch {
            throw CLIError("nothing was restored: \(error)".addingRemedy(RestoreCommand.remedy))
        }
    }

    /// Runs one step of the restore under an account that exists only for that step.
    private func use<Value: Sendable>(
        _ request: TableRestoreRequest, writing schemas: [String], _ configuration: Configuration,
        _ server: ScratchRestoreServer, _ step: @escaping @Sendable (TableRestore) throws -> Value
    ) async throws -> Value {
        let account: TemporarySQLAccount = try await TemporarySQLAccount(writing: schemas, configuration)
        let restore: TableRestore = TableRestore(request, as: account.name, cluster: account.login)
        server.whenInterrupted {
            restore.undo()
            account.releaseAndWait()
        }
        defer { server.whenInterrupted {} }
        return try await account.use { try step(restore) }
    }
}

extension BackupRestorePlan {
    /// Describes the restore point for messages.
    fileprivate func moment(_ target: RestoreTargetPoint) -> String {
        if case .time(let time) = target { return RestoreTimeFormat.show(time) }
        let time = time.map { RestoreTimeFormat.show($0) }
        return gtid.map { gtid in "GTID \(gtid)" + (time.map { ", written at \($0)" } ?? "") } ?? time ?? "the end"
    }
}
