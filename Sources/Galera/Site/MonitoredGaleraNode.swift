import ClusterCore
import Jobs
import MariaDBClient
import Platform
import Probes
import Replication
import WANLink

/// One Galera node: the connection to it, and its last known state.
@NodeLoop
final class MonitoredGaleraNode {
    /// How the agent learned of a Galera node.
    enum DiscoveryState {
        /// The node is listed in `[[galera.endpoint]]`.
        case configured
        /// The cluster lists a member at this address, which has not answered yet.
        case candidate
        case discovered
        /// The node left the cluster long ago, or another endpoint leads to the same node.
        case removed
    }

    var origin: DiscoveryState
    /// When the cluster last listed this node as a member.
    var listedAt: ClusterCore.Instant
    nonisolated let id: GaleraNodeID
    nonisolated let address: PeerAddress
    nonisolated let weight: Int
    let connection: any SiteNode
    /// The login for jobs that read or write tables in sessions of their own, such as copies and comparisons.
    nonisolated let login: SQLConfiguration
    let watchdog: GaleraFencingWatchdog
    let polling: Job
    /// Corrects the node's `read_only`, and removes a leftover replica channel.
    let repairing: Job

    /// Checks that a fenced node guards its fence.
    let guarding: Job
    var tracker: GaleraHealthDebouncer
    var drift: ReadOnlyDriftTracker = ReadOnlyDriftTracker()
    private let clock: any NodeClock
    /// Whether the node is known to have been read-only ever since it started.
    var hasStayedFenced: Bool = false
    /// The run of the node's server that this agent has opened for a drill; nil if it has fenced the node since.
    var drillRun: String?
    /// The result of the last successful probe. It is kept while the node is unreachable.
    var observation: GaleraObservation?
    /// When that probe began.
    var observedAt: ClusterCore.Instant = .zero
    /// When the last finished probe began; nil before the first.
    var probedAt: ClusterCore.Instant?
    var roundTripMS: Double?
    /// Whether the last probe got no answer at all. A host whose server is stopped refuses it instead.
    var hasTimedOut: Bool = false
    /// Whether the node committed nothing between its last two probes.
    var isIdle: Bool = false
    /// When the node last got a ``BinlogSyncPoint``, or was realigned.
    var syncPointSetAt: ClusterCore.Instant?
    /// Why the node's binlog does not continue the log, and the log's GTID sequence number when that was found.
    var defect: (cause: BinlogDefect, logEnd: UInt64)?

    nonisolated static let controlDeadline = Duration.seconds(8)

    init(_ address: PeerAddress, weight: Int, origin: DiscoveryState, in site: GaleraSite) {
        id = GaleraNodeID(site.allEndpoints.count)
        self.address = address
        self.weight = weight
        self.origin = origin
        login = site.login.configuration(at: address)
        connection = site.connector.node(at: address)
        watchdog = GaleraFencingWatchdog(connection, at: address, site.environment)
        polling = site.jobs.makeJob("polling \(address)")
        repairing = site.jobs.makeJob("repairing \(address)")
        guarding = site.jobs.makeJob("guarding the fence of \(address)", backoff: .fixed(.seconds(1)))
        clock = site.clock
        listedAt = site.clock.now
        tracker = GaleraHealthDebouncer(now: listedAt)
    }

    nonisolated var name: String { address.description }
    /// The node's name for people, such as `a1 (10.0.0.1:3306)`.
    var label: String { observation.flatMap { $0.nodeName.isEmpty ? nil : "\($0.nodeName) (\(name))" } ?? name }
    var verdict: GaleraNodeVerdict { tracker.assessment.verdict }
    var isReachable: Bool { verdict != .unreachable }
    /// The last observation, unless the node's sync point is based on a newer one.
    var observationSinceSyncPoint: GaleraObservation? {
        guard let syncPointSetAt else { return observation }
        return observedAt > syncPointSetAt ? observation : nil
    }
    var isWritable: Bool { verdict.isUsable && observation?.isReadOnly == false }

    /// - Parameter need: The transactions that must be in the node's binary logs; nil if none are read.
    func candidate(for need: BinlogRangeNeededByReader?) -> GaleraNodeCandidate {
        GaleraNodeCandidate(
            id: id, weight: weight, assessment: tracker.assessment, since: tracker.since,
            missing: need.flatMap {
                $0.missing(whenLogsBeginAfter: observation?.binlogStart) ?? defect?.cause.description
            })
    }

    /// Reads the node's state, whichever cluster it belongs to.
    ///
    /// - Parameter inSync: First waits until the node has applied everything that its cluster has certified.
    func observe(inSync: Bool, deadline: Duration = controlDeadline) async throws(SQLError) -> GaleraObservation {
        try await connection.observe(inSync: inSync, deadline: deadline)
    }

    func fence() async throws(SQLError) {
        drift.forget()
        drillRun = nil
        try await connection.fence()
        drift.settle(isReadOnly: true, at: clock.now)
        observation?.isReadOnly = true
        observation?.runsEvents = false
    }

    /// Stops and deletes the bridge's replica channel. After this returns, the channel applies nothing.
    /// - Returns: The node's state between the channel's stop and its removal; nil unless the applier had failed.
    @discardableResult
    func removeChannel(deadline: Duration = .seconds(10)) async throws(SQLError) -> GaleraObservation? {
        let name = ChannelSource.bridgeChannel
        try await connection.stopChannel(name, deadline: deadline)
        let hasFailed = try await connection.channelStatus(name, deadline: deadline)?.sqlFailure != nil
        let seen = hasFailed ? try await observe(inSync: false, deadline: deadline) : nil
        try await connection.deleteChannel(name, deadline: deadline)
        return seen
    }

    /// Throws a ``MissingPrivilegesError`` unless the agent's account can use the feature on this node.
    func require(_ feature: BridgeFeature) async throws {
        guard let obstacle = try await connection.privilegeObstacle(to: feature) else { return }
        throw MissingPrivilegesError(description: "\(name): \(obstacle)")
    }

    func close() {
        polling.cancel()
        watchdog.close()
        repairing.cancel()
        guarding.cancel()
        connection.close()
    }
}
