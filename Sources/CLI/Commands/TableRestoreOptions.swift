import APIModel
import ArgumentParser
import Backups
import ClusterCore
import Config
import Foundation
import Galera
import MariaDBClient
import MariaDBWire
import Platform
import Probes
import Restore
import WANLink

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
            let login = try await TemporarySQLAccount.make(configuration)
            defer { login.end() }
            let restore = TableRestore(request, cluster: login.login)
            try restore.check()
            let point = try await backup.point(configuration, say)
            let moment = point.moment(backup.target)
            say("restoring what was there at \(moment)")
            let server = try ScratchRestoreServer(in: directory ?? configuration.backupCheckDirectory)
            server.whenInterrupted {
                restore.undo()
                login.end()
            }
            defer { server.remove() }
            let session = try await server.restore(point, scope: scope, from: backup.catalog, of: configuration, say)
            session.close()
            let free = try DiskSpace(of: configuration.node.dataDirectory).availableBytes
            let result = try restore.run(from: session.configuration, freeBytes: free, say)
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
            throw CLIError("nothing was restored: \(error)".addingRemedy("Fix the cause, and run this command again"))
        }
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

/// A temporary SQL account with which a command writes to the leader through the proxy. Without a proxy it connects to
/// the local database, which is writable only on the leader.
struct TemporarySQLAccount {
    let login: SQLConfiguration

    static func make(_ configuration: Configuration) async throws -> TemporarySQLAccount {
        let password = "Ws1-" + (0..<24).map { _ in String(UInt8.random(in: 0...255), radix: 16) }.joined()
        let request = RestoreAccountRequest(passwordHash: NativePassword.stored(password))
        let api = try LocalAgentClient(configuration)
        if !configuration.proxy.enabled, try await !api.status().database.writable {
            throw CLIError(
                "this host does not lead, and has no proxy. Run the command on the leader's host, or set proxy.enabled = true"
            )
        }
        let account: TemporaryRestoreAccount = try await api.call(
            .post, "/cluster/restore-account", body: request, timeout: .seconds(60))
        var login = SQLConfiguration(
            address: configuration.sqlAddress, user: account.user, password: password, connectTimeout: .seconds(30))
        if configuration.proxy.enabled, let address = PeerAddress(configuration.proxy.bindAddress)?.wildcardAsLoopback {
            login.address = .tcp(host: address.host, port: address.port)
            if configuration.proxy.tlsRequired { login.tls = SQLConfiguration.TLS(verifiesServer: false) }
        } else if configuration.capabilities.discoversServers, let node = try configuration.syncedGaleraNode() {
            (login.address, login.tls) = (node.address, node.tls)
        }
        try await waitUntilUsable(login)
        return TemporarySQLAccount(login: login)
    }

    /// Waits until the new account has been replicated to this site.
    private static func waitUntilUsable(_ login: SQLConfiguration) async throws {
        let accessDenied: UInt32 = 1045
        let deadline = ContinuousClock.now + .seconds(30)
        while true {
            do throws(SQLError) { return try SQLSession(login).close() } catch {
                guard error.errno == accessDenied else { throw error }
                guard ContinuousClock.now < deadline else {
                    throw CLIError(
                        "the account for the restore has not arrived here (\(error)). Run the command on the leader's host"
                    )
                }
                try await Task.sleep(for: .seconds(1))
            }
        }
    }

    /// Drops the temporary account. Safe to call from any thread.
    func end() {
        do throws(SQLError) {
            let session = try SQLSession(login)
            defer { session.close() }
            try session.query("DROP USER \(literal: login.user)@'%'")
        } catch {
            printError(
                """
                the account \(login.user) is left behind, and is dropped by a later restore (\(error)). To remove it \
                now, run DROP USER on the leader
                """)
        }
    }
}
