import Backups
import Config
import Galera
import Logging
import MariaDBClient
import Platform

/// Restores all data into an empty Galera cluster: first on a scratch server, and from there by SQL.
package struct GaleraRestore {
    private let configuration: Configuration

    /// Checks the target, before hours are spent on restoring the backup.
    package init(_ configuration: Configuration) throws {
        self.configuration = configuration
        _ = try target()
    }

    private func target() throws -> GaleraRestoreTarget {
        let target = try GaleraRestoreTarget(configuration, clock: SystemClock())
        guard !configuration.hasLog else {
            throw CLIError(
                "\(configuration.node.dataDirectory) has the log of an agent, and a restored cluster needs a new one. Stop the "
                    + "agent, and move that directory aside")
        }
        return target
    }

    /// - Returns: Messages about objects in which the cluster differs from the backup.
    package func run(
        to point: BackupRestorePlan, scope: RestoreScope, from catalog: BackupCatalog, on scratch: ScratchRestoreServer,
        _ progress: @escaping (String) -> Void
    ) async throws -> [String] {
        let session = try await scratch.restore(point, scope: scope, from: catalog, of: configuration, progress)
        session.close()
        progress("writing the data into the Galera cluster")
        let disabled = catalog.disabledEvents(at: point, Logger(label: "wolfscale"))
        var meter = RestoreProgressMeter(totalBytes: point.copy.dataBytes, report: progress)
        let target = try target()
        do { return try target.load(from: session.configuration, disabledEvents: disabled) { meter.update($0) } } catch
        {
            throw CLIError(
                """
                the Galera cluster has only a part of the data: \(error). Run the command again. If the cluster refuses \
                the same object again, see /usr/share/doc/wolfscale/docs/run/backup.md#if-a-restore-fails
                """)
        }
    }
}
