import APIModel
import ClusterCore

/// What the HTTP API changes in the cluster. Any node may be asked; one that does not lead throws
/// ``AdministrationError/notLeader(_:)`` and the API passes the request on, once.
public protocol ClusterAdministration: Sendable {
    func addMember(_ request: MemberAddition) async throws(AdministrationError) -> MembershipChange
    /// - Parameter id: the member's `node.id`.
    func removeMember(id: String) async throws(AdministrationError) -> MembershipChange
    /// Gives a member another role. Returns when the log has committed that; a voter-to-be votes when it has caught up.
    func changeRole(id: String, _ request: RoleChangeRequest) async throws(AdministrationError) -> MembershipChange
    /// Hands the leadership over, to `request.to` or to the best member. Returns when the new leader is known.
    func switchover(_ request: SwitchoverRequest) async throws(AdministrationError) -> SwitchoverResult
    /// Has a member's database replaced by a copy of another member's. Returns when the member has been told.
    func rebuild(id: String, _ request: RebuildRequest) async throws(AdministrationError) -> MemberStatus
    /// Stops automatic repairs in the whole cluster for so many seconds; 0 lets them go on. Never passed on.
    func pause(_ request: PauseRequest) async throws(AdministrationError) -> PauseResult
    /// Restarts this node's database, for another release of MariaDB. Returns when that has begun. Never passed on.
    func restartDatabase() async throws(AdministrationError) -> MemberStatus
    /// Lets this node's database continue although it is in doubt, when there is no other to copy. Never passed on.
    func trustDatabase() async throws(AdministrationError) -> MemberStatus

    /// Gives this node a new certificate, and a new key if the old one was stolen. Never passed on.
    func renewCertificate(_ request: CertificateRenewalRequest) async throws(AdministrationError) -> RenewedCertificate
    /// Makes this node the cluster by itself, when most hosts are lost. Never passed on.
    func recover(_ request: RecoveryRequest) async throws(AdministrationError) -> RecoveryPlan
    /// Begins to compare the members' rows; ``NodeStatus/verification`` tells how it goes.
    func verify(_ request: VerificationRequest) async throws(AdministrationError) -> VerificationStatus
    /// Ends a comparison that is under way.
    func stopVerification() async throws(AdministrationError) -> VerificationStatus
    /// Brings the data of a running server into the cluster.
    func importData(_ request: ImportRequest) async throws(AdministrationError) -> ImportStatus
    /// Makes an account for a command that restores tables.
    func makeRestoreAccount(_ request: RestoreAccountRequest) async throws(AdministrationError) -> RestoreAccount
    /// Begins a copy of this node's database for the backups. Never passed on.
    func backUp() async throws(AdministrationError) -> BackupStatus
    /// Lets this node's site of a bridge try again after an administrator mended what stopped it. Never passed on.
    func retryBridge(_ request: BridgeRetryRequest) async throws(AdministrationError) -> BridgeRetry
    /// Replaces the data of this node's site of a bridge by the other site's. Returns when it has begun. Never passed on.
    func reloadSite(_ request: SiteReloadRequest) async throws(AdministrationError) -> SiteReloadStatus
    func siteReload() async throws(AdministrationError) -> SiteReloadStatus
    /// The row at which the applier of this node's site stopped. Never passed on.
    func bridgeConflict() async throws(AdministrationError) -> BridgeConflict
    /// This node's exports of orphans, the oldest first. No request about orphans is passed on.
    func orphanExports() async throws(AdministrationError) -> [OrphanExportSummary]
    /// - Parameter first: ``OrphanPage/next`` of the previous page, or 0.
    func orphans(in export: String, from first: Int) async throws(AdministrationError) -> OrphanPage
    /// Writes an export's transactions to the primary, and lets a diverged site rejoin. Returns when that is done.
    func applyOrphans(in export: String, _ request: OrphanRequest) async throws(AdministrationError) -> OrphanReport
    /// Gives an export's transactions up, and lets a diverged site rejoin. The files are kept.
    func discardOrphans(in export: String, _ request: OrphanRequest) async throws(AdministrationError) -> OrphanReport
}
