import ClusterCore
import Foundation
import Logging
import MariaDBClient
import Probes
import Reconciler
import Replication

/// Events run at the primary site only, each on one node. There they are watched, so that the next primary site knows which to run.
extension BridgeDriver {
    private static let eventsInterval = Duration.seconds(5)
    private static let eventAttemptsMax = 5

    func lookAtEvents() {
        guard case .sourcing(.running(let id), _) = bridge.state else { return eventsSeenAt = nil }
        let now = ContinuousClock.now
        guard eventsTask == nil, eventsSeenAt.map({ now - $0 >= Self.eventsInterval }) ?? true else { return }
        eventsSeenAt = now
        eventsTask = Task { [weak self] in
            do { try await self?.updateEvents(runningAt: id) } catch {
                self?.logger.debug("the events of this site are not known", metadata: ["error": "\(error)"])
            }
            self?.eventsTask = nil
        }
    }

    private func updateEvents(runningAt id: EndpointID) async throws {
        let open = site.endpoints.filter {
            $0.tracker.assessment.verdict.isUsable && $0.observation?.isReadOnly == false
        }
        // Just opened, and not seen so yet.
        if open.isEmpty { eventsSeenAt = nil }
        var nodes: [SiteEvents.Node] = []
        for endpoint in open {
            let rows = try await endpoint.control.query("SELECT CONCAT(db, '.', name), status FROM mysql.event").rows
            // Asked now: the node may have been made writable, or fenced, since the last probe.
            let state = try await endpoint.control.query("SELECT @@GLOBAL.event_scheduler, \(SQLSession.isReadOnly)")
                .rows
                .first
            guard let state, state[1] == "0" else { return }
            let pairs = rows.compactMap { row in row[0].flatMap { name in row[1].map { (name, $0) } } }
            nodes.append(
                SiteEvents.Node(
                    runs: state[0] == "ON",
                    statuses: Dictionary(pairs) { first, _ in first }))
        }
        let isComplete = open.count == site.endpoints.count
        guard let plan = SiteEvents.plan(nodes, isComplete: isComplete, known: site.events) else { return }
        if site.events != plan.events {
            site.events = plan.events
            delegate?.siteEventsChanged(plan.events)
        }
        if plan.toEnable != eventsToEnable { (eventsToEnable, eventAttempts) = (plan.toEnable, 0) }
        // Each attempt is a transaction. What does not help is not repeated for ever.
        guard !plan.toEnable.isEmpty, eventAttempts < Self.eventAttemptsMax,
            case .sourcing(.running(id), _) = bridge.state
        else { return }
        eventAttempts += 1
        let failures = try await site[id].control.run(deadline: .seconds(60)) { session throws(SQLError) in
            try EventScheduler.enableEvents(session) { event, _ in plan.toEnable.contains(event) }
        }
        if failures != eventFailures { for failure in failures { logger.warning("\(failure)") } }
        eventFailures = failures
    }
}
