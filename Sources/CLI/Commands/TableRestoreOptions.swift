import ArgumentParser
import Backups
import ClusterCore
import Config
import Foundation
import Logging
import MariaDBClient
import Platform
import Probes

/// The options of `restore --table` and `restore --schema`, which restore tables from a backup beside the live ones.
struct TableRestoreOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp("Bring back this table, as shop.orders; may be given several times.", valueName: "table"))
    var table: [String] = []
    @Option(help: ArgumentHelp("Bring back all tables and views of this schema.", valueName: "schema"))
    var schema: String?
    @Option(
        name: .customLong("as"),
        help: ArgumentHelp(
            "The new name: of a table for a single one, else of a schema. Not needed for what was dropped.",
            valueName: "name"))
    var newName: String?
    @Flag(help: "Print what was restored as JSON, and nothing else.") var json = false

    /// The tables to restore; nil for a restore of the whole data directory.
    func request(_ options: ConfigurationOptions) throws -> RestoredTables? {
        let selection: RestoredTables.Selection
        switch (table.isEmpty, schema) {
        case (true, nil):
            guard newName == nil else { throw CommandFailure("--as needs --table or --schema") }
            return nil
        case (false, _?): throw CommandFailure("give --table or --schema, not both")
        case (true, let schema?): selection = .schema(schema)
        case (false, nil):
            let usual = try options.loadIfPresent()?.database.database
            selection = .tables(
                try table.map { text in
                    guard let name = TableName(text, in: usual) else {
                        throw CommandFailure("--table takes a schema and a table, as shop.orders, not \(text)")
                    }
                    return name
                })
        }
        do throws(RestoredTables.Failure) { return try RestoredTables(selection, as: newName) } catch {
            throw CommandFailure(error.description)
        }
    }

    func run(
        _ request: RestoredTables, _ backup: RestoredBackup, _ configuration: Configuration, directory: String?
    ) async throws {
        StandardErrorLog.bootstrap(level: .error, format: .text)
        let say: @Sendable (String) -> Void = { [json] text in
            if !json { FileHandle.standardOutput.write(Data((text + "\n").utf8)) }
        }
        do {
            let login = try await ClusterLogin.make(configuration)
            defer { login.end() }
            let restore = TableRestore(request, cluster: login.login)
            try restore.check()
            let point = try await backup.point(configuration, say)
            let moment = point.moment(backup.target)
            say("restoring what was there at \(moment)")
            let server = try ScratchServer(in: directory ?? configuration.backupCheckDirectory)
            server.whenInterrupted {
                restore.undo()
                login.end()
            }
            defer { server.remove() }
            let session = try await ScratchRestore(
                catalog: backup.catalog, server: server, serverOptions: configuration.database.serverOptions,
                logger: Logger(label: "wolfscale")
            ).run(to: point, say)
            session.close()
            let free = try DiskSpace(of: configuration.node.dataDirectory).availableBytes
            let result = try restore.run(from: session.configuration, freeBytes: free, say)
            if json { return try result.printAsJSON() }
            for table in result.tables {
                say("\(table.restoredAs) has the \(table.rows) rows of \(table.table) as of \(moment)")
            }
            for note in result.notes { say(note) }
        } catch let error as CommandFailure { throw error } catch {
            throw CommandFailure("nothing was restored: \(error)")
        }
    }
}

extension RestorePoint {
    /// Describes the restore point for messages.
    fileprivate func moment(_ target: RestoreTarget) -> String {
        if case .time(let time) = target { return Moment.show(time) }
        let time = time.map { Moment.show($0) }
        return gtid.map { gtid in "GTID \(gtid)" + (time.map { ", written at \($0)" } ?? "") } ?? time ?? "the end"
    }
}
