import ClusterCore
import Platform

/// The local database as ``ReplicaRebuild`` sees it.
@NodeLoop
protocol RebuildableDatabase: AnyObject, Sendable {
    var files: any ReplaceableDataDirectory { get }
    var roleState: DatabaseRoleState { get }
    var appliedLSN: LSN { get }
    /// Why only a copy can repair the database; nil if it is undamaged.
    var damage: String? { get }
    /// The GTID position at which the applier has stopped permanently; otherwise nil.
    var stoppedAt: String? { get }
    var doubt: DataIntegrityRisk? { get }
    /// Whether the orphans of a diverged database have been exported.
    var hasExported: Bool { get }
    /// Whether the database has writes that a forced recovery discarded from the log.
    var hasAbandonedWrites: Bool { get }
    func handle(_ event: DatabaseRoleInput)
    /// Accepts a database whose content is in doubt as complete.
    func trust()
    func exportOrphans() async throws
    func recordReplacement(holding position: GTIDPosition) async
}

extension MariaDBSupervisor: RebuildableDatabase {
    var files: any ReplaceableDataDirectory { server }
    var roleState: DatabaseRoleState { role.state }
    var hasAbandonedWrites: Bool { records.flags.contains(.hasAbandonedWrites) }
    func recordReplacement(holding position: GTIDPosition) async { await records.replaced(holding: position) }
}
