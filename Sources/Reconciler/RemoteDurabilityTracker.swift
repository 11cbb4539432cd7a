import ClusterCore
import Jobs
import Platform
import Replication

/// Lets clients of a bridge wait until their writes are at two sites. It works at every site, from Raft's own state, so
/// it sends no messages. (B8, decision 48)
@NodeLoop
package final class RemoteDurabilityTracker: NodeComponent, RemoteDurabilityWaiter {
    private struct Waiter {
        let position: GTIDPosition
        let deadline: ClusterCore.Instant
        let continuation: CheckedContinuation<Bool, Never>
    }

    package let environment: NodeEnvironment
    private let backend: any ServingStateSource
    /// At most one for each client connection.
    private var waiters: [Waiter] = []
    private lazy var polling: Job = jobs.makeJob("remote durability")

    private static let pollInterval: Duration = .milliseconds(2)

    package init(_ backend: any ServingStateSource) {
        environment = backend.environment
        self.backend = backend
    }

    package func waitForRemoteSite(toStore position: GTIDPosition, timeout: Duration) async -> RemoteConfirmation {
        guard cluster.hasStandbyGaleraSite, let filter = ShippedGTIDFilter(cluster.membership) else {
            return .unconfirmed(reason: Durability.remoteRequirement)
        }
        guard position.isEmpty || position.gtids.contains(where: { filter.domains.contains($0.domain) }) else {
            return .unconfirmed(reason: "it is local to one Galera node and is never shipped; use InnoDB tables")
        }
        let isConfirmed = await withCheckedContinuation { continuation in
            guard !cluster.isStopping else { return continuation.resume(returning: false) }
            waiters.append(
                Waiter(position: filter.apply(to: position), deadline: clock.now + timeout, continuation: continuation))
            if waiters.count == 1 { polling.start { [self] in try await poll() } }
        }
        if isConfirmed { return .confirmed }
        return .unconfirmed(
            reason: cluster.isStopping ? "the agent is stopping" : "the wait timed out; see `wolfscale status`")
    }

    /// Runs while there are waiters, and reads the log once for all of them.
    private func poll() async throws {
        defer { for waiter in exchange(&waiters, with: []) { waiter.continuation.resume(returning: false) } }
        var stored: (end: RaftLogPosition, position: GTIDPosition)?
        while true {
            if let end = endAtTwoSites, end != stored?.end {
                stored = try? (end, await cluster.position(through: end.lsn))
            }
            // A new leader may have replaced the entries that were read.
            if stored?.end.term != cluster.term { stored = nil }
            resumeWaiters(coveredBy: stored?.position)
            if waiters.isEmpty { return }
            try await clock.sleep(for: Self.pollInterval)
        }
    }

    /// Resumes the waiters that `stored` confirms, and those that have timed out.
    private func resumeWaiters(coveredBy stored: GTIDPosition?) {
        let now = clock.now
        waiters = waiters.filter { waiter in
            // After a crash, the GTIDs jump past those of lost transactions, so that the log seems to cover them.
            let isConfirmed =
                stored?.covers(waiter.position) == true
                && !waiter.position.gtids.contains(where: cluster.membership.galeraKnown.position.covers)
            guard isConfirmed || waiter.deadline <= now else { return true }
            waiter.continuation.resume(returning: isConfirmed)
            return false
        }
    }

    /// The last committed entry that both the leader's site and a standby site have.
    private var endAtTwoSites: RaftLogPosition? {
        guard let lsn = endAtStandbySite.map({ min($0, cluster.committed) }) else { return nil }
        // Only an entry of the current term is known to be in the leader's log. After a forced failover, the old
        // primary site has committed entries that no other site has.
        return cluster.term(at: lsn) == cluster.term ? RaftLogPosition(lsn: lsn, term: cluster.term) : nil
    }

    private var endAtStandbySite: LSN? {
        guard let leader = cluster.leaderMember, leader.galera != nil else { return nil }
        // Until the primary site is checked after a restart, a write there may get a GTID that the log has already.
        let state = cluster.isLeader ? backend.state : cluster.reports[leader.number]?.content.database
        guard leader.galera?.unproven == nil, state == .primary || state == .draining else { return nil }
        guard cluster.isLeader else { return Self.hasData(backend.state) ? cluster.durable : nil }
        return cluster.otherSites.filter { Self.hasData(cluster.reports[$0.number]?.content.database ?? .absent) }
            .compactMap { cluster.progress(of: $0.number)?.match }.max()
    }

    /// The log alone protects nothing at a witness, or at a site that still needs a copy of the data.
    private static func hasData(_ state: DatabaseServingState) -> Bool { state != .absent && state != .provisioning }
}

extension ClusterView {
    package var hasStandbyGaleraSite: Bool { membership.members.count(where: { $0.galera != nil }) > 1 }
}
