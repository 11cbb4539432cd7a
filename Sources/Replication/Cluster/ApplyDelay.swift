import APIModel
import ClusterCore
import Config
import Foundation
import Jobs
import Logging
import NIOPosix
import Platform
import ReplicatedLog

/// Decides how much of the committed log the relay may send to a delayed member's database. (decision 66)
///
/// The log is stored at once. Entries are *released* when `replication.delay_seconds` have passed since their commit, or
/// as far as an administrator's hold allows. Without a delay, everything that is committed is released.
@NodeLoop
package final class ApplyDelay {
    let cluster: ClusterView
    let configuration: Configuration
    let history: NodeEventAndStateWriter
    let logger: Logger
    private let search: Job
    /// Called when ``limit`` may have changed.
    var onChange: @NodeLoop () -> Void = {}
    /// Why the member cannot be held now, as while its data is being replaced; nil if it can. The backend sets this.
    package var obstacleToHolding: @NodeLoop () -> String? = { nil }
    var record: ApplyDelayRecord { didSet { onChange() } }
    /// The entry after which the log lacks transactions. Nothing later is released, with or without a delay.
    package var gap: LSN? { didSet { if gap != oldValue { onChange() } } }
    /// Whether a command is in flight.
    var isChanging: Bool = false
    private(set) var applied: LSN = .zero
    /// The last entry that the schedule has released.
    private var due: LSN = .zero
    /// The last entry that the database has received, or will receive to complete a transaction.
    private var sent: LSN = .zero
    /// When this agent first knew that the log was committed through an entry, oldest first. An entry is due a delay
    /// after that at the latest, even if a wrong clock or `SET TIMESTAMP` has dated it in the future.
    private var arrivals: [(lsn: LSN, at: ClusterCore.Instant)] = []
    private var era: UInt64

    private static let arrivalsPerDelay: Int = 64
    /// How many entries one search covers, so that a long backlog is released while the search continues.
    private static let searchEntriesMax: Int = 100_000

    /// Reads the stored record, so that a hold is in force before any database can connect.
    init(
        _ cluster: ClusterView, configuration: Configuration, history: NodeEventAndStateWriter, jobs: JobRunner,
        logger: Logger
    ) {
        (self.cluster, self.configuration, self.history, self.logger) = (cluster, configuration, history, logger)
        search = jobs.makeJob("finding the transactions that are due")
        era = cluster.lastTerm.era
        let directory: String = configuration.node.dataDirectory
        do { record = try ApplyDelayRecord.read(in: directory) } catch {
            record = .held(through: .zero, since: cluster.clock.date)
            logger.error(
                "cannot read \(ApplyDelayRecord.path(in: directory)), so this member is held. If it was not held before, run `wolfscale delay resume`",
                metadata: ["error": "\(error)"])
        }
    }

    private var delay: Duration { .seconds(configuration.replication.delaySeconds) }

    // MARK: The state

    /// Nil unless this member has a delay or a hold. A hold outlasts the setting.
    package var state: ApplyDelayStatus.State? {
        switch record {
        case .held: .held
        case .suspended: delay > .zero ? .suspended : nil
        case .scheduled: delay == .zero ? nil : couldBeElected ? .inactive : .scheduled
        }
    }

    /// A voter is delayed only once the leader has recorded that, so the setting never stalls a primary or a failover.
    private var couldBeElected: Bool {
        let membership: Membership = cluster.knownMembership
        guard let own = membership[cluster.node] else { return false }
        return own.resumesAsPrimary == true
            || own.role.votes && !own.isDelayed && cluster.resumingPrimary == nil
    }

    /// Whether the database is kept behind the log. It then serves no reads, no copies and no backups.
    package var isInForce: Bool { state?.isInForce == true }
    package var isHeld: Bool { state == .held }

    /// The last entry that the relay may send; nil if it may send all.
    package var limit: LSN? {
        if isInForce { return min(orderedLimit, gap ?? .limit) }
        // A site that is forced to take over must apply all that it has, and is unproven afterwards.
        return cluster.authority == .sole ? nil : gap
    }

    private var orderedLimit: LSN {
        guard case .held(let through, _) = record else { return due }
        // After a forced takeover, other entries may have these numbers.
        return cluster.term(at: through.lsn) ?? through.term == through.term ? through.lsn : .zero
    }

    /// The last entry that the database should have applied by now. Monitors compare with this, not with the commit index.
    package var released: LSN { min(limit ?? cluster.committed, cluster.committed) }

    /// The last entry that can no longer be held back.
    var passed: LSN { max(applied, sent) }

    /// How far the database is behind its schedule; nil if the delay is not in force.
    package var lagSeconds: Double? {
        guard isInForce else { return nil }
        guard !isHeld, applied < released, let age = cluster.ageOfTransaction(after: applied) else { return 0 }
        return max(0, age - delay / .seconds(1))
    }

    /// Nil unless this member has a delay or a hold.
    package var status: ApplyDelayStatus? { state.map(status(in:)) }

    func status(in state: ApplyDelayStatus.State) -> ApplyDelayStatus {
        var status: ApplyDelayStatus = ApplyDelayStatus(
            state: state, delaySeconds: configuration.replication.delaySeconds, appliedLSN: applied,
            releasedLSN: max(released, min(passed, cluster.committed)),
            storedLSN: min(cluster.durable, cluster.committed))
        switch record {
        case .held(_, let since), .suspended(let since): status.since = since.formatted(.iso8601)
        case .scheduled: break
        }
        if state.isInForce { status.behindSeconds = cluster.ageOfTransaction(after: applied) }
        return status
    }

    // MARK: Following the schedule

    func didSend(through lsn: LSN) { sent = max(sent, lsn) }

    /// Releases what has become due. The backend calls this twice a second.
    package func reconcile(applied: LSN) {
        guard state != nil else { return }
        self.applied = applied
        forgetReplacedEntries()
        noteArrivals()
        guard state == .scheduled else { return }
        // Until a diverged member is reloaded, its position counts the entries of another log.
        release(through: min(passed, cluster.committed))
        guard due < cluster.committed else { return }
        search.startIfDue { [self] in
            while state == .scheduled, try await searchOnce() {}
        } onFailure: { [self] error in
            logger.log(
                level: search.consecutiveFailures == 1 ? .warning : .debug,
                """
                this delayed member cannot read its log to find the transactions that are due. The agent retries; \
                check the log with `wolfscale wal inspect`
                """,
                metadata: ["error": "\(error)"])
        }
    }

    /// - Returns: Whether more may be due.
    private func searchOnce() async throws -> Bool {
        let start: LSN = max(due, cluster.log.first.previous)
        let (end, era): (LSN, UInt64) = (min(cluster.committed, start + Self.searchEntriesMax), era)
        let cutoff: Date = cluster.clock.date.addingTimeInterval(-(delay / .seconds(1)))
        let found: LSN = try await cluster.threads.runIfActive { [log = cluster.log] in
            try log.lastEntry(before: cutoff, after: start, through: end)
        }
        guard era == self.era else { return false }
        release(through: found)
        return found == end && end < cluster.committed
    }

    private func release(through lsn: LSN) {
        guard lsn > due else { return }
        due = lsn
        onChange()
    }

    private func noteArrivals() {
        let now: ClusterCore.Instant = cluster.clock.now
        while let oldest = arrivals.first, now - oldest.at >= delay {
            release(through: arrivals.removeFirst().lsn)
        }
        if let last = arrivals.last, now - last.at < delay / Self.arrivalsPerDelay { return }
        arrivals.append((cluster.committed, now))
    }

    /// Only a forced takeover replaces committed entries. Those that follow it have a schedule of their own.
    private func forgetReplacedEntries() {
        guard cluster.lastTerm.era != era else { return }
        era = cluster.lastTerm.era
        let kept: LSN = cluster.eraStart?.previous ?? .zero
        (due, sent) = (min(due, kept), min(sent, kept))
        arrivals = arrivals.map { (min($0.lsn, kept), $0.at) }
        onChange()
    }

    // MARK: Problems

    package var warnings: [Problem] {
        guard let status else { return [] }
        var warnings: [Problem] = []
        let id: String = configuration.node.id
        switch status.state {
        case .held:
            warnings.append(
                Problem(
                    .delayHeld, reason: "this delayed member is \(status.summary), so its log keeps growing",
                    advice: "run `wolfscale delay resume` on \(id) when you have what you need from it"))
        case .suspended:
            warnings.append(
                Problem(
                    .delayOff, reason: "the delay is \(status.summary), so this member protects from no mistake",
                    advice: "run `wolfscale delay resume` on \(id), or remove replication.delay_seconds there"))
        case .inactive:
            let advice: String =
                cluster.capabilities.assignsVotes
                ? "remove the setting on \(id) if its site stays the primary; otherwise upgrade the primary site's agent"
                : "run `wolfscale members role \(id) learner`, or remove the setting there"
            warnings.append(
                Problem(.delayOff, reason: "replication.delay_seconds is \(status.summary)", advice: advice))
        case .scheduled: break
        }
        let excess: Bool = cluster.log.bytes(after: applied) > UInt64(configuration.wal.maxSizeMB) << 20
        if status.state.isInForce, applied > .zero, excess {
            warnings.append(
                Problem(
                    .delayBacklogLarge,
                    reason: "the transactions that this delayed member has yet to apply exceed wal.max_size_mb",
                    action: "keeping them while the disk has room",
                    advice: "raise wal.max_size_mb on \(id) if its disk is large enough, or shorten the delay"))
        }
        return warnings
    }

    /// Why this member's data must not be replaced; nil if it may be.
    ///
    /// - Parameter isAutomatic: Only an administrator may end a delay.
    package func obstacleToReplacingData(isAutomatic: Bool) -> String? {
        let id: String = configuration.node.id
        if isHeld { return SiteOperationPolicy.heldObstacle(at: id) }
        return isInForce && isAutomatic ? "\(id) is delayed, and a new copy would replace its older data" : nil
    }
}

extension ClusterView {
    /// Whether `member` keeps its database behind the log. Its report shows a change before the membership does.
    package func isDelayed(_ member: Member) -> Bool {
        guard let report = recentReport(of: member.number) else { return member.isDelayed }
        return report.delay?.state.isInForce == true
    }

    /// The other members whose databases follow the log at once. Only these can be compared or copied.
    package var undelayedDatabases: [Member] { others.filter { $0.role.hasDatabase && !isDelayed($0) } }
}
