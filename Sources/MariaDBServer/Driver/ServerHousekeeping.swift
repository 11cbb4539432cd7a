import Config
import Glibc
import Jobs
import Logging
import MariaDBClient
import NIOPosix
import Platform
import Probes
import Replication

/// Background jobs for a managed server: rotates its log files, and tracks which MariaDB release is installed.
@NodeLoop
final class ServerHousekeeping: UsesLocalDatabase {
    let database: LocalDatabase
    /// The versions of the `mariadbd` executable and of the system tables. A package upgrade replaces the executable
    /// while the server runs.
    private(set) var versions: (program: ServerVersion?, tables: ServerVersion?)
    /// The executable whose version was last read. It is run again only after it has changed.
    private var program: FileStatus?
    private lazy var versionJob = jobs.makeJob("version check")

    private static let versionInterval = Duration.seconds(1)
    private static let rotationInterval = Duration.seconds(10)
    private nonisolated static let filesKept = 5

    init(_ database: LocalDatabase) { self.database = database }

    func refreshVersionsIfDue() {
        guard configuration.database.managed else { return }
        versionJob.startIfDue { [self] in
            let (known, version, data) = (program, versions.program, database.paths.data)
            (program, versions) = try await threads.runIfActive {
                let path = MariaDBExecutable.find("mariadbd")
                let found = path.flatMap { FileStatus($0) }
                let installed = found == known ? version : path.flatMap { MariaDBExecutable.version(of: $0) }
                return (found, (installed, UpgradeInfoFile.read(in: data)))
            }
            versionJob.postpone(by: Self.versionInterval)
        }
    }

    /// Starts to rotate the error, slow and general logs by size, to `NAME.1`, `NAME.2` and so on. Call it once.
    func startLogRotation() {
        let (bytesMax, directory) = (configuration.database.logMaxSizeMB << 20, database.paths.data)
        guard bytesMax > 0, configuration.database.managed else { return }
        var login = server.administration
        login.readTimeout = .seconds(30)
        jobs.makeJob("log rotation").start { [self, login] in
            var reported: String?
            while (try? await clock.sleep(for: Self.rotationInterval)) != nil {
                do {
                    try await BlockingThread.run("log-rotation") {
                        try Self.rotate(login, in: directory, bytesMax: bytesMax)
                    }
                } catch is SQLError {
                    // The server is down, which the monitor reports.
                } catch {
                    if reported != "\(error)" {
                        logger.warning(
                            """
                            cannot rotate a log of MariaDB: \(error). The file keeps growing; check that the agent's \
                            user may write to its folder
                            """)
                    }
                    reported = "\(error)"
                }
            }
        }
    }

    private nonisolated static func rotate(_ login: SQLConfiguration, in directory: String, bytesMax: Int) throws {
        let session = try SQLSession(login)
        defer { session.close() }
        let files =
            try session.query(
                """
                SELECT @@log_error, IF(@@global.slow_query_log AND @@log_output LIKE '%FILE%', @@slow_query_log_file, NULL), \
                IF(@@general_log AND @@log_output LIKE '%FILE%', @@general_log_file, NULL)
                """
            ).rows.first ?? []
        for case (let kind, let file?) in zip(["ERROR", "SLOW", "GENERAL"], files) {
            let path = file.hasPrefix("/") ? file : directory + "/" + file
            // If the log file is missing, it was moved and the server still writes to it, so it is only reopened.
            if let status = FileStatus(path, followingLinks: false) {
                guard status.type == S_IFREG, status.bytes >= bytesMax else { continue }
                let names = [path] + (1...filesKept).map { "\(path).\($0)" }
                for (old, new) in zip(names, names.dropFirst()).reversed() where access(old, F_OK) == 0 {
                    try DurableFile.move(old, to: new)
                }
            }
            // Without LOCAL, the statement would be a transaction that only this server has.
            try session.query("FLUSH LOCAL \(word: kind) LOGS")
        }
    }
}
