import ClusterCore
import Jobs
import Logging
import Platform
import ReplicatedLog
import Replication

/// The backend of a member that has a vote and a log, but no database.
@NodeLoop
package final class WitnessBackend: DatabaseBackend {
    package let environment: NodeEnvironment
    private let consensus: Consensus
    private lazy var logRestart = jobs.makeJob("log restart")
    /// Whether the entries that only this log has are exported.
    private var hasExported = false

    package init(_ consensus: Consensus) {
        environment = consensus.environment
        self.consensus = consensus
    }

    package var appliedLSN: LSN { cluster.committed }
    package var state: DatabaseServingState { .absent }

    package func start() {}
    package func stop() {}
    package func leadershipChanged(to view: LocalLeadershipState) {}
    package func stepDown(to target: NodeNumber?, abandoning: Bool) {}

    /// Restarts a log that the leader cannot continue. There is no database to copy first.
    package func reconcile() {
        guard cluster.divergedAt != nil || cluster.isLeftBehind,
            let report = cluster.leader.flatMap(cluster.recentReport), report.term == cluster.term
        else { return }
        let isFromOlderEra = cluster.lastTerm.era < cluster.term.era
        let firstAbandoned: LSN? = cluster.firstAbandoned(by: report)
        logRestart.startIfDue { [self] in
            if !hasExported, isFromOlderEra, let firstAbandoned {
                try consensus.exportAbandoned(from: max(firstAbandoned, cluster.log.first))
                hasExported = true
            }
            try await consensus.restartLog()
            hasExported = false
        } onFailure: { [logger] in
            logger.info("cannot restart the log yet", metadata: ["reason": "\($0)"])
        }
    }
}
