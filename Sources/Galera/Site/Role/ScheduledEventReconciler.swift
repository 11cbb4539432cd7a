import ClusterCore
import Jobs
import Logging
import MariaDBClient
import MariaDBWire
import Platform
import Reconciler
import ReplicatedLog
import Replication

/// Keeps each scheduled event running on one node of the primary site, and records the events for the next primary.
/// (Decision 72)
@NodeLoop
final class ScheduledEventReconciler: GaleraSiteComponent {
    let site: GaleraSite
    /// Why some events that should run here do not.
    private(set) var warnings: [String] = []
    private lazy var job = jobs.makeJob("reading the scheduled events", backoff: .fixed(Self.interval))
    private lazy var reportJob = jobs.makeJob("recording the primary site's scheduled events")
    private var reports: ReportedEventStateFilter = ReportedEventStateFilter()
    private var eventsToEnable: Set<ExactText> = []
    private var attempts = 0

    private static let interval = Duration.seconds(5)
    private static let attemptsMax = 5
    /// A capture that is further behind must not keep the events of a lost node from running.
    private static let captureWaitMax: Duration = .seconds(2)
    private static let pollInterval: Duration = .milliseconds(50)

    init(_ site: GaleraSite) { self.site = site }

    func reconcile() {
        guard case .sourcing(.running(let id), _) = site.state else {
            warnings = []
            return job.reset()
        }
        job.startIfDue { try await self.updateEvents(runningAt: id) }
    }

    /// Call this with each state that the primary site reports.
    func receive(_ reported: SiteEventSchedulerState) {
        guard reported != site.events else { return }
        reportJob.startIfDue { [self, term = cluster.term] in
            let logged: GTIDPosition = try await site.position(through: cluster.committed)
            guard cluster.term == term else { return }
            site.events = reports.receive(reported, term: term, known: site.events, logged: logged)
        }
    }

    private func updateEvents(runningAt id: GaleraNodeID) async throws {
        let writable = site.endpoints.filter(\.isWritable)
        // Just after a promotion, no probe has seen a writable node yet, so the next check is not delayed.
        guard !writable.isEmpty else { return }
        job.postpone(by: Self.interval)
        let domain: UInt32 = try site.requireDomain()
        let logged: GTIDPosition = try await site.position(through: cluster.last)
        var nodes: [SiteEventSchedulerState.Node] = []
        for endpoint in writable {
            // The node may have been fenced since the last probe.
            guard let events = try await endpoint.connection.scheduledEvents() else { return }
            nodes.append(events)
        }
        let isComplete = writable.count == site.endpoints.count
        // A node can be behind the log or ahead of it.
        let oldest: GTID? = logged[domain].flatMap { last in
            ([last] + nodes.compactMap { $0.readAfter[domain] }).min { $0.sequence < $1.sequence }
        }
        let newest: GTIDPosition = GTIDPosition(logged.gtids + nodes.compactMap { $0.readBefore[domain] })
        let known: SiteEventSchedulerState? = try await knownState(through: newest, of: nodes)
        guard var plan = SiteEventSchedulerState.plan(nodes, isComplete: isComplete, known: known) else { return }
        plan.events.readAfter = GTIDState(logged.excluding(domain).gtids + [oldest].compactMap(\.self))
        plan.events.readBefore = GTIDState(newest.gtids)
        try Task.checkCancellation()
        site.events = plan.events
        if plan.toEnable != eventsToEnable {
            eventsToEnable = plan.toEnable
            attempts = 0
        }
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

    /// The recorded state, brought forward to `end` if `nodes` do not show the status of every event.
    private func knownState(through end: GTIDPosition, of nodes: [SiteEventSchedulerState.Node]) async throws
        -> SiteEventSchedulerState?
    {
        guard var state = site.events, let start = state.readAfter?.position, SiteEventSchedulerState.needsLog(nodes)
        else { return site.events }
        let limit: ClusterCore.Instant = clock.now + Self.captureWaitMax
        while clock.now < limit, try await !site.position(through: cluster.last).covers(end) {
            try await clock.sleep(for: Self.pollInterval)
        }
        for statement in try await readLog({ try $0.scheduledEventStatements(after: start, through: end) }) {
            state.apply(statement, ignoresSchemaCase: nodes.contains(where: \.ignoresSchemaCase))
        }
        return state
    }

    private func report(_ failures: [String]) {
        if failures != warnings { for failure in failures { logger.warning("\(failure)") } }
        warnings = failures
    }
}

extension Log {
    private static let scanBytesMax: Int = 1 << 20

    /// The statements between two positions that can concern a scheduled event, as far as the log retains them. This
    /// blocks.
    fileprivate func scheduledEventStatements(after start: GTIDPosition, through end: GTIDPosition) throws
        -> [ScheduledEventStatement]
    {
        var statements: [ScheduledEventStatement] = []
        var lsn: LSN = first
        if case .success(let retained) = try retainedStart(for: start) { lsn = retained }
        let final: LSN = last
        while lsn <= final {
            let batches: [LogBatch] = try read(from: lsn, bytesMax: Self.scanBytesMax)
            guard let lastRead = batches.last?.last else { break }
            for batch in batches where batch.kind == .transactions {
                for entry in try batch.entries() {
                    guard let gtid = entry.gtid, !start.covers(gtid), end.covers(gtid),
                        let statement = ScheduledEventStatement(entry.body)
                    else { continue }
                    statements.append(statement)
                }
            }
            lsn = lastRead.next
        }
        return statements
    }
}
