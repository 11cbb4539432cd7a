import ClusterCore
import Config
import MariaDBClient
import Platform
import Probes
import Replication

/// Finds commits that are stalled inside a leader's server, before they reach the agent or after it has released them.
/// (I18)
///
/// A long statement, a lock and a wait for the quorum all have other states in the process list, so none of them is a
/// stall.
@NodeLoop
final class CommitStallMonitor: UsesLocalDatabase {
    /// The commit that has been in flight for the longest time.
    struct OldestCommit: Sendable {
        var queryID: UInt64
        /// The bytes that the data directory's device has written; nil where that cannot be known.
        var deviceBytes: UInt64?

        /// Reads the oldest commit from the process list; nil if none has been in flight for a second. Blocks.
        static func read(_ session: SQLSession) throws(SQLError) -> OldestCommit? {
            let row = try session.query(
                """
                SELECT QUERY_ID, @@datadir FROM information_schema.PROCESSLIST \
                WHERE STATE IN ('Commit', 'Commit implicit') AND TIME_MS > 1000 ORDER BY QUERY_ID LIMIT 1
                """
            ).rows.first
            guard let row, let id = row[0].flatMap({ UInt64($0) }) else { return nil }
            return OldestCommit(queryID: id, deviceBytes: row[1].flatMap { BlockDevice(of: $0) }?.writtenBytes)
        }
    }

    let database: LocalDatabase
    private var detector = OperationStallDetector()
    private var last: (sample: OldestCommit?, arrivals: UInt64) = (nil, 0)
    private var unacknowledged: UInt64?
    /// The capture's counters when commits were first seen waiting although the agent owed no ACK.
    private var lostAckSuspectedAt: (arrivals: UInt64, heartbeats: UInt64)?

    /// A device that writes more than this between two checks may be writing one large transaction.
    private static let busyBytes: UInt64 = 256 << 10
    /// Without the device's counters, a large transaction looks like a stall, and gets this much more time.
    private static let unknownDeviceFactor = 12

    init(_ database: LocalDatabase) { self.database = database }

    var isStalled: Bool {
        let checksMax = Int(configuration.stallLimit / DiskStallMonitor.interval)
        return database.serverRole == .primary
            && detector.idleChecks >= checksMax * (last.sample?.deviceBytes == nil ? Self.unknownDeviceFactor : 1)
    }

    func checkProgress(_ seen: DatabaseObservation, _ role: ServerRoleRequirements.ServerRole?, _ runner: SQLRunner)
        async throws
    {
        // While one commit waits for its quorum, later commits queue behind it. That is no stall.
        let mayStall = role == .primary && seen.semiSync.waitingSessions == 0 && capture.arrivals == last.arrivals
        let sample = mayStall ? try await runner.run(OldestCommit.read) : nil
        let written = (sample?.deviceBytes ?? 0) &- (last.sample?.deviceBytes ?? 0)
        detector.check(
            inFlight: sample?.queryID, hasProgressed: capture.arrivals != last.arrivals || written > Self.busyBytes)
        last = (sample, capture.arrivals)
    }

    /// Raises the alarm if the server's count of commits without a semi-sync ACK has grown. (I12)
    func checkAcknowledged(_ count: UInt64) {
        if let before = unacknowledged, count > before {
            handle(
                .guaranteeBroken(
                    reason: "\(count - before) commits went through without their quorum: "
                        + "a waiting session was killed, or semi-sync was switched off"))
        }
        unacknowledged = count
    }

    /// Whether commits wait although the agent has acknowledged everything. A heartbeat must first prove that the
    /// server has nothing more to send, because a large transaction's first byte can take a while.
    func hasLostAck(_ seen: DatabaseObservation) -> Bool {
        guard seen.semiSync.waitingSessions > 0, capture.isIdle, !capture.isHeld, cluster.mayConfirm else {
            lostAckSuspectedAt = nil
            return false
        }
        guard let since = lostAckSuspectedAt, since.arrivals == capture.arrivals else {
            lostAckSuspectedAt = (capture.arrivals, capture.heartbeats)
            return false
        }
        return capture.heartbeats > since.heartbeats
    }

    func resetAckCheck() { lostAckSuspectedAt = nil }
}
