import ClusterCore
import Config
import Cryptography
import Platform
import ReplicatedLog
import Replication

/// Tracks which backup encryption keys this member and the others have.
@NodeLoop
package final class BackupKeyTracker: NodeComponent {
    package let environment: NodeEnvironment
    package var ring: KeyRing
    /// The key ids that each member last reported. They are kept while that member restarts.
    private var reported: [NodeNumber: [String]?] = [:]

    init(_ environment: NodeEnvironment) {
        self.environment = environment
        ring = KeyRing(environment.configuration)
    }

    /// The ids of this member's backup keys, the preferred one first.
    var ownIDs: [String] { policy.own.map { "\($0.id)" } }

    func update() {
        for (member, report) in cluster.reports
        where report.content.backupKeys != nil || report.content.canMakeBackups == true {
            reported[member] = .some(report.content.backupKeys)
        }
    }

    /// Reads the key files again if the backup key was unreadable.
    func reloadIfUnreadable() async throws {
        guard (try? ring.backupKeys()) == nil else { return }
        ring = try await BlockingThread.run("keys") { [configuration] in KeyRing(configuration) }
    }

    var policy: BackupKeyPolicy {
        var policy = BackupKeyPolicy(own: (try? ring.backupKeys()) ?? [])
        for member in cluster.others { policy.others[member.id] = reported[member.number] }
        return policy
    }

    /// Whether a catalog was opened with the current keys, and encrypts as the key policy requires.
    func isCurrent(_ catalog: BackupCatalog) -> Bool {
        let (store, policy) = (catalog.store, policy)
        return store.keys.map(\.id) == ring.all.map(\.id) && store.writesFormat1 == policy.hasEarlierRelease
            && policy.choose(current: store.writeKey, isNew: false)?.id == catalog.currentKey
    }

    /// - Parameter current: The id of the key that encrypts new backups.
    func warnings(current: String?) -> [String] {
        var all = policy.others.compactMapValues { $0 }
        all[identity.nodeID] = ownIDs
        let wanted = Set(([current] + all.values.map(\.first)).compactMap(\.self))
        return wanted.sorted().compactMap { key in
            let lacking = all.filter { !$0.value.contains(key) }.keys.sorted()
            guard !lacking.isEmpty, lacking.count < all.count else { return nil }
            let effect = key == current ? "so backups cannot be made or restored there" : "so backups do not use it yet"
            return
                "the backup key \(key) is missing on \(lacking.joined(separator: ", ")), \(effect). Give all hosts the same key file; see `wolfscale keys`"
        }
    }
}
