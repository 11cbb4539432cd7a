import ClusterCore
import Platform
import Replication

/// The local database as ``Rebuild`` sees it.
@NodeLoop
protocol RebuildableDatabase: AnyObject, Sendable {
    var roleState: DatabaseState { get }
    var appliedLSN: LSN { get }
    /// Why only a copy can repair the database; nil if it is undamaged.
    var damage: String? { get }
    /// The GTID position at which the applier has stopped permanently; nil if it has not.
    var stoppedAt: String? { get }
    var doubt: IntegrityDoubt? { get }
    /// Whether the orphans of a diverged database have been exported.
    var hasExported: Bool { get }
    /// Whether the database has writes that a forced recovery discarded from the log.
    var hasAbandonedWrites: Bool { get }
    func handle(_ event: DatabaseEvent)
    /// Accepts a database whose content is in doubt as complete.
    func trust()
    func exportOrphans() async throws
    func recordReplacement(holding position: GTIDPosition) async

    // MARK: The blocking steps of installing a copy, as documented in `DatabaseServer`

    nonisolated func copyReceiver() throws -> CopyReceiver
    nonisolated func check(_ copy: CopyHeader) throws
    nonisolated func makeRoom(for copy: CopyHeader) throws
    nonisolated func finishReplacing() throws
    nonisolated func removeReplaced() throws
}

extension DatabaseDriver: RebuildableDatabase {
    var roleState: DatabaseState { role.state }
    var hasAbandonedWrites: Bool { records.flags.contains(.hasAbandonedWrites) }
    func recordReplacement(holding position: GTIDPosition) async { await records.replaced(holding: position) }

    nonisolated func copyReceiver() throws -> CopyReceiver { try server.copyReceiver() }
    nonisolated func check(_ copy: CopyHeader) throws { try server.check(copy) }
    nonisolated func makeRoom(for copy: CopyHeader) throws { try server.makeRoom(for: copy) }
    nonisolated func finishReplacing() throws { try server.finishReplacing() }
    nonisolated func removeReplaced() throws { try server.removeReplaced() }
}
