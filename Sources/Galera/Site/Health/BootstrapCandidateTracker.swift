import ClusterCore
import Foundation
import Platform
import Probes
import Replication

/// Keeps the site's ``BootstrapCandidate`` up to date, and stores it for the next start of the agent.
@NodeLoop
final class BootstrapCandidateTracker: GaleraSiteComponent {
    let site: GaleraSite
    private var latest: BootstrapCandidate?
    private var nextSave: ClusterCore.Instant = .zero

    /// The candidate changes with every poll, so it is stored only this often while a node runs.
    private static let saveInterval: Duration = .seconds(10)

    init(_ site: GaleraSite) {
        self.site = site
        latest = site.memory.bootstrapCandidate
    }

    /// Nil while any node answers: a bootstrap beside a running node could split the cluster.
    var candidate: BootstrapCandidate? { site.endpoints.contains(where: \.isReachable) ? nil : latest }

    func record(_ endpoint: MonitoredGaleraNode, _ seen: GaleraObservation) {
        guard seen.isPrimaryComponent, seen.isReady, seen.stateID == site.expected?.stateID else { return }
        let new = BootstrapCandidate(
            endpoint: endpoint.name, name: seen.nodeName, seqno: seen.lastCommitted, seenAt: clock.date)
        if new.supersedes(latest) { latest = new }
    }

    func saveIfDue() {
        guard candidate != nil || clock.now >= nextSave else { return }
        site.memory.bootstrapCandidate = latest
        nextSave = clock.now + Self.saveInterval
    }
}
