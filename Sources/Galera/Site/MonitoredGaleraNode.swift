import ClusterCore
import DataTransfer
import Jobs
import MariaDBClient
import Platform
import Probes
import Reconciler
import Replication
import WANLink

/// One Galera node: the sessions that probe and control it, and its last known state.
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
    nonisolated let login: SQLConfiguration
    /// The session for probes. Its deadline is short, so that a hung node is noticed quickly.
    nonisolated let probe: SQLRunner
    nonisolated let control: SQLRunner
    let watchdog: GaleraFencingWatchdog
    let polling: Job
    /// Corrects the node's `read_only`, and removes a leftover replica channel.
    let repairing: Job

    var tracker: GaleraHealthDebouncer
    /// The result of the last successful probe. It is kept while the node is unreachable.
    var observation: GaleraObservation?
    /// When the last finished probe began; nil before the first.
    var probedAt: ClusterCore.Instant?
    var roundTripMS: Double?

    nonisolated static let controlDeadline = Duration.seconds(8)

    init(_ address: PeerAddress, weight: Int, origin: DiscoveryState, in site: GaleraSite) {
        id = GaleraNodeID(site.allEndpoints.count)
        self.address = address
        self.weight = weight
        self.origin = origin
        login = site.login.configuration(at: address)
        watchdog = GaleraFencingWatchdog(site.login, at: address, site.environment)
        probe = SQLRunner(
            site.login.configuration(at: address, initStatements: GaleraProbe.initStatements),
            deadline: max(.milliseconds(400), site.probeInterval * 3 / 2), name: "probe-\(address)")
        control = SQLRunner(login, deadline: .seconds(5), name: "control-\(address)")
        polling = site.jobs.makeJob("polling \(address)")
        repairing = site.jobs.makeJob("repairing \(address)")
        listedAt = site.clock.now
        tracker = GaleraHealthDebouncer(now: listedAt)
    }

    nonisolated var name: String { address.description }
    var verdict: GaleraNodeVerdict { tracker.assessment.verdict }
    var isReachable: Bool { verdict != .unreachable }
    var isWritable: Bool { verdict.isUsable && observation?.isReadOnly == false }

    /// - Parameter need: The transactions that must be in the node's binary logs; nil if none are read.
    func candidate(for need: BinlogRangeNeededByReader?) -> GaleraNodeCandidate {
        GaleraNodeCandidate(
            id: id, weight: weight, assessment: tracker.assessment, since: tracker.since,
            missing: need?.missing(whenLogsBeginAfter: observation?.binlogStart))
    }

    /// Reads the node's state, whichever cluster it belongs to.
    ///
    /// - Parameter inSync: First waits until the node has applied everything that its cluster has certified.
    func observe(inSync: Bool, deadline: Duration = controlDeadline) async throws(SQLError) -> GaleraObservation {
        try await control.run(deadline: deadline) { session throws(SQLError) in
            inSync
                ? try GaleraProbe.observeInSync(session, channel: GaleraSite.channelName)
                : try GaleraProbe.observe(session, channel: GaleraSite.channelName)
        }
    }

    /// Sets `read_only`, and stops scheduled events, whose definers may be exempt from it.
    func fence() async throws(SQLError) {
        try await control.run(deadline: Self.controlDeadline) { session throws(SQLError) in
            try EventSchedulerControl.switchEvents(on: false, session)
            try session.query("SET SESSION lock_wait_timeout=6")
            try session.query("SET GLOBAL read_only = ON")
        }
        observation?.isReadOnly = true
        observation?.runsEvents = false
    }

    /// Changes `server_id` until the node restarts. The server allows that only without `wsrep_gtid_mode`, so the site
    /// must be fenced. The compound statement restores the mode even if the agent is killed.
    func setServerID(_ id: UInt32) async throws(SQLError) {
        try await control.run(deadline: Self.controlDeadline) { session throws(SQLError) in
            try session.between("SET SESSION sql_mode = 0", and: "SET SESSION sql_mode = DEFAULT") {
                () throws(SQLError) in
                try session.query(
                    """
                    BEGIN NOT ATOMIC
                      DECLARE was_on BOOL DEFAULT @@GLOBAL.wsrep_gtid_mode;
                      DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN SET GLOBAL wsrep_gtid_mode = was_on; RESIGNAL; END;
                      SET GLOBAL wsrep_gtid_mode = OFF;
                      SET GLOBAL server_id = \(id);
                      SET GLOBAL wsrep_gtid_mode = was_on;
                    END
                    """)
            }
        }
    }

    /// Stops and deletes the bridge's replica channel. After this returns, the channel applies nothing.
    /// - Returns: The node's state between the channel's stop and its removal; nil unless the applier had failed.
    @discardableResult
    func removeChannel(deadline: Duration = .seconds(10)) async throws(SQLError) -> GaleraObservation? {
        let name = GaleraSite.channelName
        return try await control.run(deadline: deadline) { session throws(SQLError) in
            // Stopping a stopped channel causes only a warning, ER_SLAVE_NOT_RUNNING.
            let noSuchChannel: UInt32 = 1617
            try session.attempt("STOP SLAVE '\(name)'", tolerating: noSuchChannel)
            let channels = try session.queryChannels("SHOW ALL SLAVES STATUS").dictionaries.map { ReplicaStatusRow($0) }
            let hasFailed = channels.contains { $0.name == name && $0.sqlFailure != nil }
            let seen = hasFailed ? try GaleraProbe.observe(session, channel: name) : nil
            do throws(SQLError) { try session.queryChannels("RESET SLAVE '\(name)' ALL") } catch {
                guard error.errno == noSuchChannel else { throw error }
            }
            return seen
        }
    }

    /// Runs `statement` with the GTID sequence number `sequence`, or a higher one if the cluster is already past it. That
    /// can be so although its binlogs are not, because transactions that changed nothing take a number too.
    ///
    /// - Returns: The sequence number that the transaction got.
    @discardableResult
    func write(_ statement: String, as sequence: UInt64) async throws(SQLError) -> UInt64 {
        try await control.run(deadline: .seconds(60)) { session throws(SQLError) in
            try session.write(statement, as: sequence)
        }
    }

    func close() {
        polling.cancel()
        watchdog.close()
        repairing.cancel()
        probe.close()
        control.close()
    }
}

extension SQLSession {
    /// The blocking part of ``MonitoredGaleraNode/write(_:as:)``.
    func write(_ statement: String, as sequence: UInt64) throws(SQLError) -> UInt64 {
        var (number, step): (UInt64, UInt64) = (sequence, 1)
        while true {
            do throws(SQLError) {
                try query("SET SESSION wsrep_gtid_seq_no = \(number)")
                break
            } catch {
                // Error 1231 means that the sequence number is not above the cluster's current one.
                guard error.errno == 1231, step < 1 << 40 else { throw error }
                (number, step) = (number + step, step * 2)
            }
        }
        try query(statement)
        return number
    }
}

/// A marker row that keeps every agent from replicating into a partly loaded site.
enum IncompleteReloadMarker {
    static let unfinished =
        "this site holds only a part of the other site's data. Run `wolfscale bridge reload` here if loading does not resume automatically"

    static let table = "mysql.wolfscale_reload"
    static let definition: String =
        "CREATE TABLE IF NOT EXISTS \(table) (id TINYINT PRIMARY KEY, mark CHAR(36)) ENGINE=InnoDB"
    static let insertion: String = "REPLACE INTO \(table) VALUES (1, UUID())"

    @NodeLoop static func isUnfinished(at endpoint: MonitoredGaleraNode) async throws(SQLError) -> Bool {
        try await endpoint.control.run { session throws(SQLError) in try isUnfinished(session) }
    }

    static func isUnfinished(_ session: SQLSession) throws(SQLError) -> Bool {
        // The marker table does not exist if the site was never reloaded.
        try session.rowsIfTableExists("SELECT COUNT(*) FROM \(table)").map { $0 != [["0"]] } ?? false
    }
}
