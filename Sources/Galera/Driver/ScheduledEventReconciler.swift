import ClusterCore
import Jobs
import Logging
import MariaDBClient
import Platform
import Reconciler
import Replication

/// Keeps each scheduled event running on one node of the primary site, and records the events for the next primary.
@NodeLoop
final class ScheduledEventReconciler: GaleraSiteComponent {
    let site: GaleraSite
    /// Why some events that should run here do not.
    private(set) var warnings: [String] = []
    private lazy var job = jobs.makeJob("reading the scheduled events", backoff: .fixed(Self.interval))
    private var eventsToEnable: Set<ExactText> = []
    private var attempts = 0

    private static let interval = Duration.seconds(5)
    private static let attemptsMax = 5

    init(_ site: GaleraSite) { self.site = site }

    func reconcile() {
        guard case .sourcing(.running(let id), _) = site.state else {
            warnings = []
            return job.reset()
        }
        job.startIfDue { try await self.updateEvents(runningAt: id) }
    }

    private func updateEvents(runningAt id: GaleraNodeID) async throws {
        let writable = site.endpoints.filter(\.isWritable)
        // Just after a promotion, no probe has seen a writable node yet, so the next check is not delayed.
        if !writable.isEmpty { job.postpone(by: Self.interval) }
        var nodes: [SiteEventSchedulerState.Node] = []
        for endpoint in writable {
            // The node may have been fenced since the last probe.
            guard let events = try await endpoint.connection.scheduledEvents() else { return }
            nodes.append(events)
        }
        let isComplete = writable.count == site.endpoints.count
        guard let plan = SiteEventSchedulerState.plan(nodes, isComplete: isComplete, known: site.events) else { return }
        site.events = plan.events
        if plan.toEnable != eventsToEnable { (eventsToEnable, attempts) = (plan.toEnable, 0) }
        if plan.toEnable.isEmpty {
            warnings = []
        } else {
            // Galera replicates ALTER EVENT before it checks the definer, so a refusal would apply to one node only.
            do { try await site[id].require(.events) } catch let error as MissingPrivilegesError {
                return report(["scheduled events do not run at \(error)"])
            }
        }
        // Each ALTER EVENT is a replicated transaction, so the attempts are limited.
        guard !plan.toEnable.isEmpty, attempts < Self.attemptsMax,
            case .sourcing(.running(id), _) = site.state
        else { return }
        attempts += 1
        report(try await site[id].connection.enableEvents(plan.toEnable))
    }

    private func report(_ failures: [String]) {
        if failures != warnings { for failure in failures { logger.warning("\(failure)") } }
        warnings = failures
    }
}
