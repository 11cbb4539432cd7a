import APIModel
import ClusterCore
import Jobs
import Platform
import Probes
import Replication

/// Loads a Galera cluster that stands in the place of a destroyed site: a seeded one, or an empty one whose agent has just
/// joined.
///
/// The membership keeps the old cluster's record until the reload replaces it. So the new cluster's GTIDs, which have
/// restarted, are never compared with the log, and the reload continues the old sequence.
@NodeLoop
final class RebuiltSiteLoader: UsesBridgeActionExecutor {
    let bridge: BridgeActionExecutor
    private let reload: SiteDataReload
    private let check: Job
    /// Only a join shows that a cluster with another UUID is meant to be this site.
    private var hasJustJoined: Bool
    private(set) var warning: String?

    private static let checkInterval: Duration = .seconds(2)

    init(_ reload: SiteDataReload) {
        self.reload = reload
        bridge = reload.bridge
        check = reload.bridge.jobs.makeJob("the check for a rebuilt site", backoff: .fixed(Self.checkInterval))
        hasJustJoined = reload.bridge.cluster.last == .zero
    }

    func reconcile() {
        // The old cluster's last GTID is known only once the log has arrived, up to this agent's admission.
        guard let expected = site.expected, cluster.membershipLSN <= cluster.committed else { return }
        let isKnown: Bool = site.endpoints.contains { $0.observation?.stateID == expected.stateID }
        if isKnown || reload.status.state != .none { (hasJustJoined, warning) = (false, nil) }
        guard !isKnown, !reload.job.isRunning, reload.job.state != .failed, reload.obstacle == nil, !cluster.isPaused,
            let node = site.endpoints.first(where: { $0.verdict == .mismatched })
        else { return }
        check.startIfDue { [self] in
            check.postpone(by: Self.checkInterval)
            let isSeeded: Bool = try await reload.copies.seedPosition(at: node.address) != nil
            guard isSeeded || hasJustJoined, try await SiteDataReloadTarget.find(bridge).isNew else { return }
            if !isSeeded, try await !site.summary().contents.isEmpty {
                warning =
                    "this site's Galera cluster was rebuilt and has tables, so it is not loaded automatically. To "
                    + "replace them with the primary site's data, run `wolfscale bridge reload` here"
            } else if isSeeded ? !reload.job.isRunning : reload.status.state == .none {
                reload.begin(mayErase: false)
            }
        }
    }
}
