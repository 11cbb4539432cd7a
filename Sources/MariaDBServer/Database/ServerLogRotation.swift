import Foundation
import Glibc
import Logging
import MariaDBClient
import Platform

/// Rotates the error, slow and general logs of a managed server by size, to `NAME.1`, `NAME.2` and so on.
@NodeLoop
package final class ServerLogRotation {
    private let server: any DatabaseServer
    private let bytesMax: Int
    private let logger: Logger
    private var polling: Task<Void, Never>?

    private nonisolated static let filesKept = 5
    private static let interval = Duration.seconds(10)

    package init(_ server: any DatabaseServer, maxSizeMB: Int, logger: Logger) {
        self.server = server
        self.logger = logger
        bytesMax = maxSizeMB << 20
    }

    package func start() {
        guard bytesMax > 0, let directory = server.dataDirectory else { return }
        var login = server.administration
        login.readTimeout = .seconds(30)
        polling = Task { [login, bytesMax] in
            var reported: String?
            while (try? await Task.sleep(for: Self.interval)) != nil {
                do {
                    try await BlockingThread.run("log-rotation") {
                        try Self.rotate(login, in: directory, bytesMax: bytesMax)
                    }
                } catch is SQLError {
                    // The server is down, which the monitor reports.
                } catch {
                    if reported != "\(error)" { logger.warning("cannot rotate a log of MariaDB: \(error)") }
                    reported = "\(error)"
                }
            }
        }
    }

    package func stop() { polling?.cancel() }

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
            // A missing file was moved away, and the server still writes to it.
            if let status = FileStatus(path, followingLinks: false) {
                guard status.type == S_IFREG, status.bytes >= bytesMax else { continue }
                let names = [path] + (1...filesKept).map { "\(path).\($0)" }
                for (old, new) in zip(names, names.dropFirst()).reversed() where access(old, F_OK) == 0 {
                    try DurableFile.move(old, to: new)
                }
            }
            // Without LOCAL, the statement would be a transaction that only this server has.
            try session.query("FLUSH LOCAL \(kind) LOGS")
        }
    }
}
