import APIModel
import ClusterCore
import Config
import Jobs
import Logging
import NIOPosix
import Platform
import ReplicatedLog

/// The immutable dependencies that all components of a node share.
///
/// Nothing here can change Raft's state. The few components that do so are given ``Consensus`` as well.
@NodeLoop
package final class NodeEnvironment {
    package let configuration: Configuration
    package nonisolated let identity: MemberIdentity
    package let logger: Logger
    package nonisolated let clock: any NodeClock
    /// The pool for blocking work, such as file I/O.
    package let threads: any BlockingWorkPool
    package let cluster: ClusterView
    package let peers: PeerMessenger
    package let history: NodeEventAndStateWriter
    package let jobs: JobRunner
    package let logDisk: DiskStallMonitor
    package let applyDelay: ApplyDelay

    package init(
        configuration: Configuration, identity: MemberIdentity, replica: ReplicatedLog, store: NodeStateStore,
        transport: any PeerTransport, clock: any NodeClock, threads: any BlockingWorkPool, logger: Logger
    ) {
        self.configuration = configuration
        self.identity = identity
        self.logger = logger
        self.clock = clock
        self.threads = threads
        cluster = ClusterView(replica, clock: clock, threads: threads)
        history = NodeEventAndStateWriter(store, clock: clock, logger: logger) { [cluster] in
            RaftLogPosition(lsn: cluster.committed, term: cluster.term)
        }
        peers = PeerMessenger(cluster, transport: transport, history: history, logger: logger)
        jobs = JobRunner(clock: clock, logger: logger)
        applyDelay = ApplyDelay(cluster, configuration: configuration, history: history, jobs: jobs, logger: logger)
        logDisk = DiskStallMonitor(
            directory: configuration.node.dataDirectory + "/wal", marker: ".wal", limit: configuration.stallLimit,
            logger: logger)
    }
}

/// Gives a component short names for its ``NodeEnvironment``.
@NodeLoop
package protocol NodeComponent: AnyObject, Sendable {
    var environment: NodeEnvironment { get }
}

extension NodeComponent {
    package var configuration: Configuration { environment.configuration }
    package var identity: MemberIdentity { environment.identity }
    package var logger: Logger { environment.logger }
    package var clock: any NodeClock { environment.clock }
    package var threads: any BlockingWorkPool { environment.threads }
    package var cluster: ClusterView { environment.cluster }
    package var peers: PeerMessenger { environment.peers }
    package var history: NodeEventAndStateWriter { environment.history }
    package var jobs: JobRunner { environment.jobs }
    package var applyDelay: ApplyDelay { environment.applyDelay }
}

extension NodeEnvironment {
    /// The problem of a log whose disk hangs or fails, or whose files were deleted.
    package func logProblem(leads: Bool) -> Problem? {
        guard let fault = logDisk.fault else { return nil }
        guard logDisk.isEmptied else { return Problem(stall: fault, leads: leads) }
        return Problem(
            .filesDeleted, reason: fault,
            advice:
                "stop the agent, remove that directory, and run `wolfscale join HOST:PORT` with another member's address"
        )
    }
}
