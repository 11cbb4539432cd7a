import ClusterCore
import Config
import DataTransfer
import Jobs
import Logging
import MariaDBClient
import Platform
import Probes
import Replication

/// Runs a ``ServerPrefetcher`` for each server that applies a backlog. Nothing waits for it, and no decision rests on
/// it, so its failure only makes the applier slower. (decision 63)
@NodeLoop
package final class PrefetchService: NodeComponent {
    private struct Server {
        let job: Job
        let statistics: PrefetchStatistics
        var hasLoggedDenial: Bool = false
    }

    package let environment: NodeEnvironment
    private var servers: [SQLConfiguration.Address: Server] = [:]
    /// The committed LSN at each of the last calls of ``reconcile(servers:applied:)``, the oldest first.
    private var recentlyCommitted: [LSN] = []
    private var neededUntil: ClusterCore.Instant = .zero

    /// A database has a backlog if it lacks this many entries, or any entry that was committed over a second ago.
    private static let backlogEntriesMin: Int = 256
    /// A prefetcher outlasts its backlog, because an applier that needs it would at once fall behind again.
    private static let linger: Duration = .seconds(5)

    package init(_ environment: NodeEnvironment) { self.environment = environment }

    /// Starts and stops prefetchers. Called twice a second.
    package func reconcile(servers logins: [SQLConfiguration], applied: LSN) {
        guard configuration.replication.prefetchConnections > 0 else { return }
        recentlyCommitted = recentlyCommitted.suffix(3) + [applyDelay.released]
        if applied < recentlyCommitted[0] || applied + Self.backlogEntriesMin <= applyDelay.released {
            neededUntil = clock.now + Self.linger
        }
        let isNeeded: Bool = clock.now < neededUntil
        for (address, server) in servers {
            if !server.hasLoggedDenial, let denial = server.statistics.values.firstDenial {
                servers[address]?.hasLoggedDenial = true
                logger.warning(
                    """
                    a table cannot be prefetched, because the agent's account may not read it. Replication continues, \
                    but is slower while that table is not in memory. To speed it up, grant SELECT on it at this server
                    """,
                    metadata: ["server": "\(address)", "reason": "\(denial)"])
            }
            // A Galera node can still be busy long after the node with the channel has caught up.
            // At a delayed member, the window never empties, because the log continues with what is not due.
            let isBusy: Bool = isNeeded || server.statistics.values.windowPages > 0 && !applyDelay.isInForce
            if isBusy, logins.contains(where: { $0.address == address }) { continue }
            server.job.cancel()
            server.job.reset()
        }
        for login in logins {
            let server: Server = server(at: login.address)
            guard isNeeded else { continue }
            server.job.startIfDue { [self] in
                try await prefetch(at: login, statistics: server.statistics)
            } onFailure: { [self] error in
                server.statistics.update { $0.errors += 1 }
                logger.log(
                    level: server.job.consecutiveFailures == 1 ? .notice : .debug,
                    "prefetching has paused; replication continues, but is slower while the data is not in memory",
                    metadata: ["server": "\(login.address)", "reason": "\(error)"])
            }
        }
    }

    private func server(at address: SQLConfiguration.Address) -> Server {
        if let known = servers[address] { return known }
        let job: Job = jobs.makeJob("prefetching at \(address)", backoff: Backoff(from: .seconds(1), upTo: .seconds(8)))
        let server: Server = Server(job: job, statistics: PrefetchStatistics())
        servers[address] = server
        return server
    }

    private func prefetch(at login: SQLConfiguration, statistics: PrefetchStatistics) async throws {
        let prefetcher: ServerPrefetcher = ServerPrefetcher(
            login, log: cluster.log, readersMax: configuration.replication.prefetchConnections,
            statistics: statistics)
        try await withTaskCancellationHandler {
            try await withCheckedThrowingContinuation { (continuation: CheckedContinuation<Void, any Error>) in
                OneShotThread("prefetch") { continuation.resume(with: Result(catching: prefetcher.run)) }
            }
        } onCancel: {
            prefetcher.stop()
        }
    }

    package var metrics: [MetricFamily] {
        let all: [(server: String, values: PrefetchStatistics.Values)] =
            servers.map { ("\($0.key)", $0.value.statistics.values) }.sorted { $0.server < $1.server }
        func family(
            _ kind: MetricFamily.Kind, _ name: String, _ help: String, _ value: (PrefetchStatistics.Values) -> Double
        ) -> MetricFamily {
            .each(kind, name, help, all) { (["server": $0.server], value($0.values)) }
        }
        return [
            family(.gauge, "wolfscale_prefetch_readers", "Sessions that read ahead; 0 while none is needed.") {
                Double($0.readers)
            },
            family(.gauge, "wolfscale_prefetch_window_pages", "How far ahead of the applier pages are read.") {
                Double($0.windowPages)
            },
            family(.counter, "wolfscale_prefetch_lookups_total", "Index entries read ahead of the applier.") {
                Double($0.lookups)
            },
            family(
                .counter, "wolfscale_prefetch_late_lookups_total",
                "Lookups that were dropped, because the applier got there first."
            ) { Double($0.lateLookups) },
            family(.counter, "wolfscale_prefetch_pages_read_total", "Pages that the lookups read from disk.") {
                Double($0.pagesRead)
            },
            family(
                .counter, "wolfscale_prefetch_seconds_total",
                "How long the lookups waited for the disk, in place of the applier."
            ) { $0.seconds },
            family(.counter, "wolfscale_prefetch_errors_total", "Failed statements and connections of prefetching.") {
                Double($0.errors)
            },
        ]
    }
}
