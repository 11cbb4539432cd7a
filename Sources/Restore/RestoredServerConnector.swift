import Backups
import ClusterCore
import Config
import Foundation
import Logging
import MariaDBClient
import MariaDBServer
import Platform

package enum RestoredServerConnector {
    /// How long the server may fail at one transaction. Its agent repairs some errors in that time.
    private static let applierErrorLimit: Duration = .seconds(30)
    /// The same for a statement, whose failure is final.
    private static let statementErrorLimit: Duration = .seconds(3)

    /// Waits until the server has applied the whole log, which it shows by becoming writable.
    ///
    /// - Parameter check: Throws to stop waiting.
    /// - Parameter progress: Called periodically with the server's GTID position.
    package static func whenComplete(
        _ paths: MariaDBPaths, check: () throws -> Void = {}, _ progress: (String) -> Void = { _ in }
    ) async throws -> SQLSession {
        var reportedAt = ContinuousClock.now
        var failing: (position: String?, since: ContinuousClock.Instant)?
        while true {
            try check()
            // The login fails while the server is starting.
            if let session = try? SQLSession(AgentAccount.load(paths).login(paths)),
                let row = try? session.query("SELECT \(SQLSession.isReadOnly), @@gtid_slave_pos").rows.first
            {
                if row.first == "0" { return session }
                let error = (try? session.query("SHOW ALL SLAVES STATUS"))?.dictionaries.first?["Last_SQL_Error"] ?? ""
                session.close()
                if failing?.position != row[1] { failing = nil }
                if !error.isEmpty {
                    let since = failing?.since ?? .now
                    failing = (row[1], since)
                    guard .now - since < (error.contains(" on query. ") ? statementErrorLimit : applierErrorLimit)
                    else {
                        throw failure(error, after: row[1] ?? "", paths)
                    }
                }
                if let position = row.last ?? nil, !position.isEmpty, ContinuousClock.now - reportedAt > .seconds(5) {
                    reportedAt = .now
                    progress(position)
                }
            }
            try await Task.sleep(for: .milliseconds(200))
        }
    }

    private static func failure(_ error: String, after position: String, _ paths: MariaDBPaths) -> CLIError {
        // Only the error log names the transaction that has failed.
        let log: Data = FileManager.default.contents(atPath: paths.errorLog)?.suffix(1 << 20) ?? Data()
        let gtid: Substring? = String(decoding: log, as: UTF8.self).matches(of: /Gtid ([0-9]+-[0-9]+-[0-9]+)/).last?.1
        let skip: String =
            gtid.map { "To restore without this transaction, add --skip-gtid \($0). Otherwise restore" } ?? "Restore"
        return CLIError(
            "the log cannot be applied to the backup after '\(position)': \(error). \(skip) an earlier moment. "
                + "Then run `wolfscale verify` and `wolfscale backup now`")
    }
}

extension ScratchRestoreServer {
    /// How long the scratch server may take to apply the log before the restore fails.
    private static let applyTimeout = Duration.seconds(24 * 3_600)
    /// The scratch agent would start its server again for ever. A restore gives up after this many failures.
    private static let startFailuresMax: Int = 5

    /// Restores a backup with the server options of the `live` node. Returns a session once the log is applied.
    package func restore(
        _ point: BackupRestorePlan, scope: RestoreScope = RestoreScope(), from catalog: BackupCatalog,
        of live: Configuration,
        _ progress: @escaping (String) -> Void
    ) async throws -> SQLSession {
        let options: [String] = point.copy.serverOptions(adding: live.database.serverOptions)
        var values: [String: SettingValue] = try Configuration.scratchValues(folder, options, like: live)
        let logger = Logger(label: "wolfscale")
        progress("unpacking the copy \(point.copy.id)")
        try ClusterRestore(catalog: catalog, configuration: Configuration(values), logger: logger, progress: progress)
            .run(to: point, scope: scope)
        let keys: [String] = point.copy.keyOptions(
            besides: options, unpackedIn: MariaDBPaths(dataDirectory: folder).data)
        if !keys.isEmpty { values = try Configuration.scratchValues(folder, options + keys, like: live) }
        try ConfigurationTemplate.render(values).write(
            toFile: folder + "/wolfscale.toml", atomically: true, encoding: .utf8)
        let agent = try start()
        progress("applying the log")
        let end = point.gtid.map { " of \($0)" } ?? ""
        let deadline = ContinuousClock.now + Self.applyTimeout
        return try await RestoredServerConnector.whenComplete(MariaDBPaths(dataDirectory: folder)) {
            guard ContinuousClock.now < deadline else {
                throw CLIError(
                    """
                    the restored server has not applied the log within \(Self.applyTimeout). Check this host's load \
                    and disk, or restore a moment that is closer to a full backup
                    """)
            }
            try requireProgress(of: agent)
        } _: {
            progress("applying the log: at \($0)\(end)")
        }
    }

    /// Throws if the scratch agent will never make its server writable.
    private func requireProgress(of agent: pid_t) throws(CLIError) {
        let hasExited: Bool = ChildProcess.wait(for: agent, within: .zero) != nil
        let log: Data = FileManager.default.contents(atPath: folder + "/agent.log") ?? Data()
        let end: String = String(decoding: log.suffix(16_000), as: UTF8.self)
        if hasExited {
            throw CLIError("the restore's temporary agent has exited. Its log ends with:\n\(end.suffix(2_000))")
        }
        if let reason = end.firstMatch(of: /critical the database has diverged: (.*)/)?.1 {
            throw CLIError("the restored server cannot apply the log, because \(reason). Restore an earlier moment")
        }
        let failures: [Substring] = end.matches(of: /(?:it does not start|cannot make the database writable): (.*)/)
            .map(\.1)
        if failures.count >= Self.startFailuresMax, let line = failures.last {
            let reason: String = String(line).cut(at: " advice=")?.before ?? String(line)
            if reason.contains(/error 1\d{3}:/) {
                throw CLIError("the restored server cannot apply the log: \(reason). Restore an earlier moment")
            }
            throw CLIError(
                "the restored server does not start: \(reason). If the data needs an encryption plugin or another "
                    + "server option, add it to database.server_options. Also check this host's free memory and disk space"
            )
        }
    }
}

extension Configuration {
    /// The settings of a temporary node that listens on loopback only.
    fileprivate static func scratchValues(_ directory: String, _ options: [String], like live: Configuration) throws
        -> [String: SettingValue]
    {
        let socket: String = MariaDBPaths(dataDirectory: directory).socket
        guard socket.utf8.count <= MariaDBPaths.socketBytesMax else {
            throw CLIError(
                "a temporary server cannot listen on \(socket), because a socket's path is limited to "
                    + "\(MariaDBPaths.socketBytesMax) bytes. Name a shorter folder, or a symbolic link to this one")
        }
        return [
            "node.id": .text("restored"), "node.bind_address": .text("127.0.0.1:0"), "node.data_dir": .text(directory),
            "database.host": .text("127.0.0.1"), "database.port": .integer(try FreePortProbe.freePort()),
            "database.server_options": .list(ScratchServerOptions.make(from: ScratchServerOptions.confine(options))),
            "replication.prefetch_connections": .integer(live.replication.prefetchConnections),
            "api.enabled": .boolean(false), "proxy.enabled": .boolean(false), "log.level": .text("warning"),
        ]
    }

    fileprivate init(_ values: [String: SettingValue]) {
        self.init()
        for setting in SettingDefinition.all { if let value = values[setting.key] { setting.write(&self, value) } }
    }

    /// The configuration of the temporary node that `wolfscale restore --inspect` runs.
    package static func scratch(_ directory: String?, like live: Configuration) throws -> Configuration {
        guard let directory else { throw CLIError("--inspect needs --data-dir DIRECTORY, an empty one") }
        return Configuration(try scratchValues(directory, live.database.serverOptions, like: live))
    }
}

/// Derives a scratch server's options from the live server's: it keeps what the data needs, but uses less memory.
package enum ScratchServerOptions {
    private static let leftOut = ["innodb_buffer_pool", "large_pages", "memlock", "event_scheduler"]
    private static let namingFiles: [String] = [
        "innodb_data_home_dir", "innodb_log_group_home_dir", "innodb_undo_directory", "innodb_temp_data_file_path",
        "innodb_tmpdir", "aria_log_dir_path", "slave_load_tmpdir", "general_log", "slow_query_log", "log_slow_query",
        "log_bin_index", "relay_log_index", "relay_log_info_file", "master_info_file", "server_audit_file_path",
    ]
    private static let poolBytes: ClosedRange<UInt64> = 128 << 20...4 << 30

    package static func make(from options: [String], availableBytes: UInt64 = availableMemory) -> [String] {
        let kept = options.filter { !leftOut.contains(where: OptionFileLine(argument: $0).name.hasPrefix) }
        let pool = min(max(availableBytes / 4, poolBytes.lowerBound), poolBytes.upperBound)
        // Scheduled events must not modify the restored data.
        return kept + ["innodb_buffer_pool_size=\(pool >> 20)M", "event_scheduler=OFF"]
    }

    /// The options with which a server writes nothing outside its own folder.
    package static func confine(_ options: [String]) -> [String] {
        // Without symbolic links, DATA DIRECTORY is ignored.
        options.filter { !namingFiles.contains(where: OptionFileLine(argument: $0).name.hasPrefix) } + [
            "symbolic_links=0"
        ]
    }

    private static var availableMemory: UInt64 {
        let text = FileManager.default.text(atPath: "/proc/meminfo")
        return text?.firstMatch(of: /MemAvailable: +([0-9]+) kB/).flatMap { UInt64($0.1) }.map { $0 << 10 } ?? 0
    }
}
