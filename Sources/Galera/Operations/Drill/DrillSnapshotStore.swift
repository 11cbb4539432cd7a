import APIModel
import ClusterCore
import Config
import DataTransfer
import Jobs
import Logging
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
    /// An estimate of the time that the ``save(from:)`` in flight will still take.
    var secondsLeft: Int? { get }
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
    private let clock: any NodeClock
    private let logger: Logger
    private var saving: (writer: DrillSnapshotWriter, since: ClusterCore.Instant)?
    private var distrusted: VolatileTables = VolatileTables()

    private var path: String { configuration.node.dataDirectory + "/drill.snapshot" }

    init(_ configuration: Configuration, login: SQLLogin, clock: any NodeClock, logger: Logger) {
        self.configuration = configuration
        self.login = login
        self.clock = clock
        self.logger = logger
    }

    var secondsLeft: Int? {
        guard let (writer, since) = saving else { return nil }
        return TransferEstimate.secondsLeft(
            doneBytes: writer.savedBytes, totalBytes: writer.totalBytes, elapsed: clock.now - since)
    }

    func save(from node: PeerAddress) async throws {
        distrusted = VolatileTables()
        let wanted: Int = configuration.galera.compareSessions
        let sessions: Int = try await ReadingSessions.count(wanted: wanted, at: [login.configuration(at: node)])
        let (reader, writer): (SiteCopyReader, DrillSnapshotWriter) = try await BlockingThread.run("drill") {
            [path, configuration, login = login.configuration(at: node)] in
            let session: SQLSession = try SQLSession(login)
            defer { session.close() }
            guard try session.query("XA RECOVER").rows.isEmpty else {
                throw DataTransferError("\(node) has a prepared XA transaction; try again when that has ended")
            }
            let version: FencedSiteVersion = try FencedSiteVersion([login])
            let reader: SiteCopyReader = try SiteCopyReader(login, sessions: sessions)
            return (reader, try DrillSnapshotWriter(reader, at: version, to: path, keys: KeyRing(configuration)))
        }
        ReadingSessions.note(reader.snapshots.count, of: wanted, to: logger)
        saving = (writer, clock.now)
        defer { saving = nil }
        try await withTaskCancellationHandler {
            try await BlockingThread.run("drill") { try writer.run() }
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
