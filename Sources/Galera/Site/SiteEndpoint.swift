import ClusterCore
import MariaDBClient
import Platform
import Probes
import WANLink

/// One Galera node: the sessions that probe and change it, and what is known of it.
@NodeLoop
package final class SiteEndpoint {
    enum Origin {
        /// From `[[galera.endpoint]]`.
        case configured
        /// The cluster lists a member at this address, which has not answered yet.
        case candidate
        case discovered
        /// It left the cluster long ago, or another endpoint leads to the same node.
        case removed
    }

    var origin: Origin
    /// When the cluster last listed it as a member.
    var listedAt = SystemClock().now
    nonisolated let id: EndpointID
    package nonisolated let host: String
    package nonisolated let port: Int
    nonisolated let weight: Int
    /// Short statements with a short deadline: a node that hangs is known to hang.
    nonisolated let probe: SQLRunner
    package nonisolated let control: SQLRunner
    let watchdog: NodeWatchdog

    package private(set) var tracker: EndpointTracker
    /// The last time that it answered; kept when it answers no more.
    private(set) var observation: GaleraObservation?
    /// When the last finished probe began; zero before the first.
    private(set) var probedAt = ClusterCore.Instant.zero
    var polling: Task<Void, Never>?
    private(set) var roundTripMS: Double?
    /// A change of `read_only`, or the removal of a channel that does not belong there, is under way.
    var repairing: Task<Void, Never>?

    package nonisolated var name: String { address.description }

    nonisolated var address: PeerAddress { PeerAddress(host: host, port: port) }

    init(
        _ id: EndpointID, _ endpoint: PeerAddress, weight: Int, origin: Origin, login: SQLLogin, probeDeadline: Duration
    ) {
        self.id = id
        host = endpoint.host
        port = endpoint.port
        self.weight = weight
        self.origin = origin
        watchdog = NodeWatchdog(login, host: host, port: port)
        probe = SQLRunner(
            login.configuration(host: host, port: port, initStatements: GaleraProbe.initStatements),
            deadline: probeDeadline, name: "probe-\(endpoint.host):\(endpoint.port)")
        control = SQLRunner(
            login.configuration(host: host, port: port, initStatements: []), deadline: .seconds(5),
            name: "control-\(endpoint.host):\(endpoint.port)")
        tracker = EndpointTracker(now: SystemClock().now)
    }

    /// - Parameter need: What is to be read from its binary logs; nil for nothing.
    func candidate(for need: BinlogNeed?) -> EndpointCandidate {
        EndpointCandidate(
            id: id, weight: weight, assessment: tracker.assessment, since: tracker.since,
            missing: need?.missing(whenLogsBeginAfter: observation?.binlogStart))
    }

    /// Whether it answered lately.
    package var isReachable: Bool { tracker.assessment.verdict != .unreachable }

    func saw(_ seen: GaleraObservation, roundTripMS: Double) {
        observation = seen
        self.roundTripMS = roundTripMS
    }

    /// - Parameter runsEvents: nil when that was left as it was.
    func wasSet(readOnly: Bool, runsEvents: Bool?) {
        observation?.isReadOnly = readOnly
        if let runsEvents { observation?.runsEvents = runsEvents }
    }

    /// - Returns: whether the verdict changed.
    func judge(_ sample: ProbeSample, begun: ClusterCore.Instant) -> Bool {
        probedAt = begun
        return tracker.handle(sample, now: SystemClock().now)
    }

    func close() {
        polling?.cancel()
        watchdog.close()
        repairing?.cancel()
        probe.close()
        control.close()
    }
}

/// Keeps every agent from feeding half a copy.
enum ReloadMark {
    static let unfinished =
        "this site holds only a part of the other site's data. Run `wolfscale bridge reload` here if that does not go on by itself"

    /// Has a row while the cluster holds a part of a copy.
    static let table = "mysql.wolfscale_reload"

    @NodeLoop static func isUnfinished(at endpoint: SiteEndpoint) async throws(SQLError) -> Bool {
        do throws(SQLError) {
            return try await endpoint.control.query("SELECT COUNT(*) FROM \(table)").scalar != "0"
        } catch {
            // There was never a copy.
            if error.errno == 1146 { return false }
            throw error
        }
    }
}
