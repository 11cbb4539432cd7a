import Config
import DataTransfer
import Foundation
import Logging
import MariaDBClient
import NIOPosix
import Platform
import Probes

/// Another release of MariaDB on the files that an earlier one has written, as after `apt upgrade`.
extension ManagedServer {
    /// An older series cannot read what a newer one has written, and may damage it. A copy from a member of the older series can
    /// take its place.
    func requireReadableFiles() throws {
        guard let written = UpgradeMark.read(in: paths.data),
            let installed = ServerVersion(programOutput: try version())
        else { return }
        if let failure = Self.obstacle(toStarting: installed, onFilesOf: written) { throw failure }
    }

    static func obstacle(toStarting installed: ServerVersion, onFilesOf written: ServerVersion) -> ControlError? {
        guard installed.series < written.series else { return nil }
        return .damaged(
            "MariaDB \(installed.series) is installed here, and cannot read the files that MariaDB \(written.series) has written. "
                + "Install MariaDB \(written.series) again, or let a copy of a member with MariaDB \(installed.series) replace them"
        )
    }

    /// Each series adds to the system tables. `mariadb-upgrade` brings them up to date, and writes nothing to the binary log.
    ///
    /// - Parameter adopted: the server has run for a while. Then only an upgrade that was interrupted is done again.
    func upgradeTables(adopted: Bool) async {
        do {
            let done = UpgradeMark.read(in: paths.data)
            guard done != nil || !adopted, let running = try await runningReplica(), running.series != done?.series
            else {
                return
            }
            logger.notice(
                "mariadb-upgrade is adapting the system tables to MariaDB \(running.series)",
                metadata: ["from": "\(done?.description ?? "unknown")"])
            try writeLogin()
            let (program, login) = (try ServerProgram.require("mariadb-upgrade"), paths.upgradeOptionFile)
            _ = try await BlockingThread.run("upgrade") {
                try ServerProgram.run(program, ["--defaults-file=" + login, "--silent"])
            }
            try await BlockingThread.run("upgrade") {
                try DurableFile.syncFileSystem(of: paths.data)
                if UpgradeMark.read(in: paths.data)?.series != running.series {
                    try UpgradeMark.write(running, in: paths.data)
                }
            }
            logger.notice("the system tables are those of MariaDB \(running.series)")
        } catch {
            // The server works with older tables, for the most part.
            logger.error("mariadb-upgrade has failed, and runs again at the next start of the database: \(error)")
        }
    }

    /// Its version; nil for a primary. There, statements could wait behind a commit that waits for its quorum.
    private func runningReplica() async throws -> ServerVersion? {
        let administration = administration
        return try await threads.runIfActive {
            let session = try SQLSession(administration)
            defer { session.close() }
            let row = try session.query("SELECT @@version, \(SQLSession.isReadOnly), @@rpl_semi_sync_master_enabled")
                .rows.first
            guard let row, row.dropFirst() == ["1", "0"] else { return nil }
            return row[0].flatMap { ServerVersion($0) }
        }
    }

    private func writeLogin() throws {
        let text = "[client]\nuser=\(AgentAccount.name)\npassword=\(account.password)\nsocket=\(paths.socket)\n"
        try DurableFile.write(text, to: paths.upgradeOptionFile)
    }
}
