import ClusterCore
import MariaDBClient
import NodeRuntime
import Probes

/// One configured Galera node: two sessions, one to look at it and one to change it, and what is known of it.
@NodeLoop
package final class SiteEndpoint {
    nonisolated let id: EndpointID
    package nonisolated let host: String
    package nonisolated let port: Int
    nonisolated let weight: Int
    /// Short statements with a short deadline: a node that hangs is known to hang.
    nonisolated let probe: SQLRunner
    package nonisolated let control: SQLRunner

    package private(set) var tracker: EndpointTracker
    /// The last time that it answered; kept when it answers no more.
    private(set) var observation: GaleraObservation?
    private(set) var observedAt: ClusterCore.Instant?
    private(set) var roundTripMS: Double?
    /// A change of `read_only`, or the removal of a channel that does not belong there, is under way.
    var repairing: Task<Void, Never>?

    package nonisolated var name: String { "\(host):\(port)" }

    init(_ id: EndpointID, _ endpoint: Configuration.GaleraEndpoint, login: SQLLogin, probeDeadline: Duration) {
        self.id = id
        host = endpoint.host
        port = endpoint.port
        weight = endpoint.weight
        probe = SQLRunner(
            login.configuration(host: host, port: port, initStatements: GaleraProbe.initStatements),
            deadline: probeDeadline, name: "probe-\(endpoint.host):\(endpoint.port)")
        control = SQLRunner(
            login.configuration(host: host, port: port, initStatements: []), deadline: .seconds(5),
            name: "control-\(endpoint.host):\(endpoint.port)")
        tracker = EndpointTracker(now: Consensus.now)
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
        observedAt = Consensus.now
        self.roundTripMS = roundTripMS
    }

    /// - Parameter runsEvents: nil when that was left as it was.
    func wasSet(readOnly: Bool, runsEvents: Bool?) {
        observation?.isReadOnly = readOnly
        if let runsEvents { observation?.runsEvents = runsEvents }
    }

    /// - Returns: whether the verdict changed.
    func judge(_ sample: ProbeSample) -> Bool { tracker.handle(sample, now: Consensus.now) }

    func close() {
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
