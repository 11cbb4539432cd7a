import APIModel
import ClusterCore
import MariaDBClient
import Platform
import Replication
import WANLink

/// What backups and restores need from the local database.
@NodeLoop
package protocol BackupCapableDatabase: AnyObject, Sendable {
    var isPrimary: Bool { get }
    /// The agent's administrative session; nil while no server is usable.
    var runner: SQLRunner? { get }
    /// Whether the database is healthy enough to be backed up.
    var isFitForBackup: Bool { get }
    /// The scheduled events that an administrator has disabled, as `schema.name`; nil if unknown.
    var disabledEvents: [String]? { get }
    var backupMethod: BackupMethod { get }
    /// Throws unless the agent's account can create an account with all privileges.
    func requireRestorePrivileges() async throws(AdministrationError)
}

extension BackupCapableDatabase {
    package func requireRestorePrivileges() async throws(AdministrationError) {}
}

package enum BackupMethod {
    case physical(any PhysicalBackupSource)
    case logical(any LogicalBackupSource)
}

/// A database whose files the agent copies with `mariadb-backup`.
@NodeLoop
package protocol PhysicalBackupSource: AnyObject, Sendable {
    var versionText: String? { get }
    func openBackupCopy(isSpooled: Bool) -> DatabaseCopyResponse
}

/// A database that the agent reaches only by SQL.
@NodeLoop
package protocol LogicalBackupSource: AnyObject, Sendable {
    /// Identifies the writes that this database has and the log lacks. Earlier backups do not have new ones.
    var unloggedWrites: String { get }
    /// Opens a consistent snapshot that has at least the log through `lsn`.
    func openSnapshot(containing lsn: LSN) async throws -> LogicalSnapshot
}

/// An open read view of a whole database.
package struct LogicalSnapshot: Sendable {
    /// Passes the encoded definitions and rows to a consumer, and blocks until all are read.
    package typealias Dump = @Sendable (_ consume: ([UInt8]) throws -> Void) throws -> Void

    /// The snapshot has exactly the log through this entry.
    package var lsn: LSN
    /// The server's estimate of the size of all rows and indexes.
    package var dataBytes: UInt64
    /// The server's `version`, and the options that another server needs to hold the same data.
    package var settings: [String: String]
    package var dump: Dump
    /// Ends the snapshot, and makes a running ``dump`` throw.
    package var close: @Sendable () -> Void

    package init(
        lsn: LSN, dataBytes: UInt64, settings: [String: String], dump: @escaping Dump,
        close: @escaping @Sendable () -> Void
    ) {
        self.lsn = lsn
        self.dataBytes = dataBytes
        self.settings = settings
        self.dump = dump
        self.close = close
    }
}
