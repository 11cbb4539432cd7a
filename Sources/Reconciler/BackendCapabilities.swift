import APIModel
import MariaDBClient
import NIOCore
import Orphans
import Platform
import Replication
import WANLink

/// What backups, restores and imports need from the local database.
@NodeLoop
package protocol JobDatabase: AnyObject, Sendable {
    var isPrimary: Bool { get }
    /// The agent's own login.
    var login: SQLConfiguration { get }
    /// The agent's administrative session; nil while the server is down.
    var runner: SQLRunner? { get }
    /// Whether the database is healthy enough to be backed up.
    var isFitForBackup: Bool { get }
    var versionText: String? { get }
    /// The scheduled events that an administrator has disabled, as `schema.name`; nil if unknown.
    var disabledEvents: [String]? { get }
    func openBackupCopy(isSpooled: Bool) -> CopyStream
}

/// The repair commands of a database whose process and files the agent controls.
@NodeLoop
package protocol ServerRepair: AnyObject, Sendable {
    /// Shuts the server down cleanly and starts the installed release. Returns when the shutdown has begun.
    func restart() throws(AdministrationError)
    /// Accepts a database whose content is in doubt as complete.
    func trust() throws(AdministrationError)
    func requestRebuild(_ options: ByteBuffer)
    /// Provisions a new member from a copy instead of replaying the log.
    func beginWithCopy()
}

/// The repair commands of a database that the agent reaches only by SQL.
@NodeLoop
package protocol SiteRepair: AnyObject, Sendable {
    func retryBridge(acceptingOrphans: Bool) async throws(AdministrationError) -> BridgeRetryResult
    func reloadSite(_ request: SiteReloadRequest) async throws(AdministrationError) -> SiteReloadStatus
    var reloadStatus: SiteReloadStatus { get }
    /// The transaction at which the applier has stopped; nil if it has not.
    func conflict() async throws -> BridgeConflict?

    /// A login for reading table definitions, which is available before any node has been probed.
    var catalogLogin: SQLConfiguration? { get }
    var isDiverged: Bool { get }
    /// The current leader's report; nil until it has sent one.
    var leaderReport: PeerReport? { get }
    /// Waits until the orphans of a diverged site are exported.
    func awaitExport() async throws
    /// Whether the site has diverged, and `folder` has all its orphans. Throws if a newer export supersedes `folder`.
    func isWaiting(for folder: OrphanFolder) async throws -> Bool
    /// Undoes the orphans in `folder`, and lets the site follow the primary.
    ///
    /// - Returns: Why the site needs a reload instead; nil when it rejoins.
    func rejoin(undoing folder: OrphanFolder, isDryRun: Bool) async throws -> String?
}

/// Runs `body`, and reports any failure that is not an ``AdministrationError`` as one that may be retried.
@NodeLoop
package func administer<Value>(_ body: @NodeLoop () async throws -> Value) async throws(AdministrationError) -> Value {
    do { return try await body() } catch {
        throw error as? AdministrationError ?? .unavailable(reason: "\(error)", retryAfterSeconds: 1)
    }
}
