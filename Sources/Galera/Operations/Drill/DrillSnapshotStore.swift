import APIModel
import Config
import DataTransfer
import Jobs
import MariaDBClient
import Orphans
import Platform
import Replication
import WANLink

/// The steps of a drill that read and write the site's data. ``SiteDrill`` does everything before and after them.
@NodeLoop
package protocol DrillSnapshotStore: AnyObject, Sendable {
    /// Keeps all that a fenced node holds. Returns when that is on disk.
    func save(from node: PeerAddress) async throws
    /// Makes the fenced site equal to the snapshot again.
    ///
    /// - Parameters:
    ///   - nodes: All nodes of the site. The rows are written through the first.
    ///   - binlog: All that the site has written since the snapshot; nil if that is unknown.
    /// - Returns: What was done, and messages about what could not be restored.
    func restore(into nodes: [PeerAddress], binlog: TemporaryBinlog?) async throws -> (
        counts: DrillStatus.Discarded, notes: [String]
    )
    func remove() throws
}

/// Keeps the snapshot in `<data_dir>/drill.snapshot`.
@NodeLoop
final class FileDrillSnapshotStore: DrillSnapshotStore {
    private let configuration: Configuration
    private let login: SQLLogin
    private var distrusted: VolatileTables = VolatileTables()

    private var path: String { configuration.node.dataDirectory + "/drill.snapshot" }

    init(_ configuration: Configuration, login: SQLLogin) { (self.configuration, self.login) = (configuration, login) }

    func save(from node: PeerAddress) async throws {
        distrusted = VolatileTables()
        let reader: SiteCopyReader = try await BlockingThread.run("drill") { [login = login.configuration(at: node)] in
            let session: SQLSession = try SQLSession(login)
            defer { session.close() }
            guard try session.query("XA RECOVER").rows.isEmpty else {
                throw DataTransferError("\(node) has a prepared XA transaction; try again when that has ended")
            }
            return try SiteCopyReader(login)
        }
        try await withTaskCancellationHandler {
            try await BlockingThread.run("drill") { [path, configuration] in
                try DrillSnapshot.save(reader, to: path, keys: KeyRing(configuration))
            }
        } onCancel: {
            reader.interrupt()
        }
    }

    func restore(into nodes: [PeerAddress], binlog: TemporaryBinlog?) async throws -> (
        counts: DrillStatus.Discarded, notes: [String]
    ) {
        let attempt: DrillRestore = try await BlockingThread.run("drill") {
            [path, configuration, distrusted, logins = nodes.map { login.configuration(at: $0) }] in
            try DrillRestore(
                DrillSnapshot(at: path, keys: KeyRing(configuration)), into: logins, distrusted: distrusted,
                scratchDirectory: configuration.node.dataDirectory)
        }
        defer { attempt.close() }
        return try await withTaskCancellationHandler {
            try await BlockingThread.run("drill") { try attempt.run(binlog: binlog) }
        } onCancel: {
            attempt.close()
        }
    }

    func remove() throws { try DurableFile.remove(path) }
}
