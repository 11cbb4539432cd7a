import Backups
import ClusterCore
import Config
import Foundation
import Glibc
import MariaDBClient
import MariaDBServer
import Platform
import Restore

/// Starts a server as the agent would, but on a port and socket that no client knows, and stops it again.
struct AdoptionTrialServer {
    struct StartFailure: Error, CustomStringConvertible { let description: String }

    let configuration: Configuration
    /// The OS user of the agent; nil for the current user.
    let owner: String?

    /// The variables that a trial on an empty database changes, because it runs beside the live server.
    static let replacedPrefixes = [
        "innodb_buffer_pool", "innodb_adaptive_hash_index_cells", "large_page", "locked_in_memory", "event_scheduler",
        "extra_port",
    ]

    private static let startTimeout = Duration.seconds(600)

    /// Runs on a new, empty database, while the existing server is still up.
    ///
    /// - Parameter plugins: The libraries that the real data would load.
    func onEmptyDatabase(_ adopted: AdoptedServerOptions, plugins: [String]) throws -> MariaDBSettingsSnapshot {
        let (real, folder) = (configuration.node.dataDirectory, configuration.node.dataDirectory + ".trial")
        let paths = MariaDBPaths(dataDirectory: folder)
        var options = try options(paths)
        options.extra =
            plugins.map { "plugin_load_add=\($0)" } + ScratchServerOptions.make(from: adopted.lines(for: paths)) + [
                "extra_port=0"
            ]

        try DurableFile.remove(folder)
        defer { try? DurableFile.remove(folder) }
        try DurableFile.makeDirectory(URL(filePath: folder).deletingLastPathComponent().path, mode: 0o755)
        try DurableFile.makeDirectory(paths.temporary)
        try adopted.copyFiles(to: paths)
        let statements = try AgentAccount.load(paths).statements + [options.binlogExpiry]
        try giveToOwner(folder)
        do {
            try DataDirectoryInstaller(directory: paths.data, options: options).run()
        } catch { throw StartFailure(description: "\(error)") }

        var profile = try run(
            options, initStatements: statements, login: AgentAccount.load(paths).login(paths),
            stopSignal: SIGKILL)
        profile.variables = profile.variables.mapValues { $0.replacing(folder, with: real) }
        return profile
    }

    /// Runs the trial server on the adopted data, without writing accounts or a binlog.
    func onAdoptedData() throws -> MariaDBSettingsSnapshot {
        let paths = MariaDBPaths(dataDirectory: configuration.node.dataDirectory)
        try DurableFile.makeDirectory(paths.temporary)
        // Preserve the buffer pool dump for the real start.
        let arguments = ["--skip-log-bin", "--skip-innodb-buffer-pool-load-at-startup"]
        return try run(
            options(paths), arguments, initStatements: ["SET GLOBAL innodb_buffer_pool_dump_at_shutdown = OFF"],
            login: SQLConfiguration(address: .unix(paths.socket), user: NSUserName()), stopSignal: SIGTERM)
    }

    private func options(_ paths: MariaDBPaths) throws -> MariaDBOptionFileBuilder {
        var options = MariaDBOptionFileBuilder(
            configuration, number: NodeNumber(1), user: geteuid() == 0 ? owner ?? "root" : nil)
        (options.paths, options.port, options.socket) = (paths, try FreePortProbe.freePort(), nil)
        return options
    }

    private func run(
        _ options: MariaDBOptionFileBuilder, _ arguments: [String] = [], initStatements: [SQL],
        login: SQLConfiguration,
        stopSignal: CInt
    ) throws -> MariaDBSettingsSnapshot {
        let paths = options.paths
        try DurableFile.write(options.render(), to: paths.optionFile)
        try DurableFile.write(initStatements.script, to: paths.initFile)
        try DurableFile.write("", to: paths.errorLog)
        try giveToOwner(paths.run, paths.errorLog)
        let server = try ChildProcess.spawn(
            [try MariaDBExecutable.require("mariadbd"), paths.marker] + arguments, log: paths.errorLog)
        var hasEnded = false
        defer {
            if !hasEnded {
                kill(server, stopSignal)
                if ChildProcess.wait(for: server, within: .seconds(120)) == nil { ChildProcess.killAndReap(server) }
            }
        }
        let deadline = ContinuousClock.now + Self.startTimeout
        while true {
            do { return try MariaDBSettingsSnapshot(SQLSession(login), pid: server) } catch let error as SQLError {
                hasEnded = ChildProcess.wait(for: server, within: .zero) != nil
                // Error numbers 2000 to 2999 come from the client library, and mean that the server is not up yet.
                guard !hasEnded, (2000..<3000).contains(error.errno), ContinuousClock.now < deadline else {
                    throw StartFailure(description: Self.errors(in: paths.errorLog) ?? "\(error)")
                }
                usleep(20_000)
            }
        }
    }

    private func giveToOwner(_ paths: String...) throws {
        guard let owner, geteuid() == 0 else { return }
        try MariaDBExecutable.run("/bin/chown", ["-R", "\(owner):"] + paths)
    }

    private static func errors(in log: String) -> String? {
        let lines = FileManager.default.text(atPath: log)?.split(separator: "\n") ?? []
        let errors = lines.compactMap { line in line.firstRange(of: "[ERROR] ").map { line[$0.upperBound...] } }
        return errors.isEmpty ? nil : errors.prefix(3).joined(separator: "; ")
    }
}
