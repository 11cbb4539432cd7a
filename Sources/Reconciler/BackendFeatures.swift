import APIModel
import MariaDBClient
import NIOCore
import Orphans
import Platform
import Replication
import Verification

/// The features that not every backend has. A command whose feature is nil is refused.
@NodeLoop
package protocol BackendFeatures: AnyObject, Sendable {
    var comparison: (any DataVerificationBackend)? { get }
    var backupSource: (any BackupCapableDatabase)? { get }
    var importTarget: (any ImportCapableDatabase)? { get }
    var serverRepair: (any ServerRepairOperations)? { get }
    var siteRepair: (any SiteRepairOperations)? { get }
}

/// What imports need from the local database.
@NodeLoop
package protocol ImportCapableDatabase: AnyObject, Sendable {
    var isPrimary: Bool { get }
    /// The agent's own login.
    var login: SQLConfiguration { get }
    /// The agent's administrative session; nil while the server is down.
    var runner: SQLRunner? { get }
}

/// The repair commands of a database whose process and files the agent controls.
@NodeLoop
package protocol ServerRepairOperations: AnyObject, Sendable {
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
package protocol SiteRepairOperations: AnyObject, Sendable {
    func repairPlan(hasPendingOrphans: Bool) -> SiteRepairPlan
    var raisedCounters: RaisedCounters { get }
    func retryBridge(acceptingOrphans: Bool) async throws(AdministrationError) -> BridgeRetryResult
    func setService(_ request: NodeServiceRequest) async throws(AdministrationError) -> GaleraNodeStatus
    func reloadSite(_ request: SiteReloadRequest) async throws(AdministrationError) -> SiteDataReloadStatus
    func resyncSite(_ request: SiteReloadRequest) async throws(AdministrationError) -> SiteDataReloadStatus
    var reloadStatus: SiteDataReloadStatus { get }
    func adoptSite(_ request: SiteAdoptionRequest) async throws(AdministrationError) -> SiteAdoptionStatus
    var adoptionStatus: SiteAdoptionStatus { get }
    func startDrill(_ request: DrillStartRequest) async throws(AdministrationError) -> DrillStatus
    func endDrill(_ request: DrillEndRequest) throws(AdministrationError) -> DrillStatus
    var drillStatus: DrillStatus { get }
    /// Stops the operation that has the site, if that is safe, and returns when it has stopped.
    func cancelOperation() async throws(AdministrationError) -> SiteCancellation
    /// The transaction at which the applier has stopped; otherwise nil.
    func conflict() async throws -> BridgeApplyConflict?

    /// A login for reading table definitions, which is available before any node has been probed.
    var catalogLogin: SQLConfiguration? { get }
    var isDiverged: Bool { get }
    /// The current leader's report; nil until it has sent one.
    var leaderReport: PeerStatusReport? { get }
    /// Why the agent's account can neither apply nor undo orphans; nil if it can.
    func orphanPrivilegeObstacle() async -> String?
    /// Waits until the orphans of a diverged site are exported.
    func awaitExport() async throws
    /// Whether the site has diverged, and `folder` has all its orphans. Throws if a newer export supersedes `folder`.
    func isWaiting(for folder: OrphanExportFolder) async throws -> Bool
    /// Undoes the orphans in `folder`, and lets the site follow the primary.
    ///
    /// - Returns: Why the site needs a reload instead; nil when it rejoins.
    func rejoin(undoing folder: OrphanExportFolder, isDryRun: Bool) async throws -> String?
}
