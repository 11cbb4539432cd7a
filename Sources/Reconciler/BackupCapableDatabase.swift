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
    case streamed(any StreamedBackupSource)
}

/// A database whose files the agent copies with `mariadb-backup`.
@NodeLoop
package protocol PhysicalBackupSource: AnyObject, Sendable {
    var versionText: String? { get }
    func openBackupCopy(isSpooled: Bool) -> DatabaseCopyResponse
}

/// A database on other hosts, which the agent copies over the network.
@NodeLoop
package protocol StreamedBackupSource: AnyObject, Sendable {
    /// Identifies the writes that this database has and the log lacks. Earlier backups do not have new ones.
    var unloggedWrites: String { get }
    /// Begins a consistent copy that has at least the log through `lsn`.
    func openStream(containing lsn: LSN) async throws -> BackupStream
    /// Why this host cannot restore all of a backup with these ``BackupStream/settings``, and what to do; nil if it can.
    func restoreObstacle(settings: [String: String], isPhysical: Bool) async throws -> String?
}

/// A copy of a whole database that has begun.
package struct BackupStream: Sendable {
    /// Passes the encoded copy to a consumer, and blocks until all is read.
    package typealias Dump = @Sendable (_ consume: ([UInt8]) throws -> Void) throws -> Void

    /// How a physical copy proves its position.
    package struct Proof: Sendable {
        /// Encodes what the copy must hold if it ends with this entry.
        package var claim: @Sendable (LSN) async throws -> [UInt8]
        /// The error for a copy that contradicts its claim for this reason.
        package var rejection: @Sendable (String) -> any Error

        package init(
            claim: @escaping @Sendable (LSN) async throws -> [UInt8],
            rejection: @escaping @Sendable (String) -> any Error
        ) {
            self.claim = claim
            self.rejection = rejection
        }
    }

    /// Whether the copy consists of the server's files, or else of statements.
    package var isPhysical: Bool
    /// The server's estimate of the size of all rows and indexes.
    package var dataBytes: UInt64
    /// The server's `version`, and the options that another server needs to hold the same data.
    package var settings: [String: String]
    /// Messages about what the copy lacks.
    package var notes: [String] = []
    /// Nil for a logical copy, which reads its position in its snapshot.
    package var proof: Proof?
    package var dump: Dump
    /// The entry through which the copy has exactly the log. A physical copy knows that only after its ``dump``.
    package var end: @Sendable () async throws -> LSN
    /// Ends the copy, and makes a running ``dump`` throw.
    package var close: @Sendable () -> Void

    package init(
        isPhysical: Bool, dataBytes: UInt64, settings: [String: String], dump: @escaping Dump,
        end: @escaping @Sendable () async throws -> LSN, close: @escaping @Sendable () -> Void
    ) {
        (self.isPhysical, self.dataBytes, self.settings) = (isPhysical, dataBytes, settings)
        (self.dump, self.end, self.close) = (dump, end, close)
    }
}
