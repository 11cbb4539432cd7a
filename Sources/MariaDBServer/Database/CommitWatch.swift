import ClusterCore
import MariaDBClient
import Platform
import Probes

/// Finds commits that are stalled inside a leader's server, before they reach the agent or after it has released them. (I18)
///
/// A long statement, a lock and a wait for the quorum all have other states in the process list, so none of them is a stall.
struct CommitWatch: Sendable {
    /// The commit that has been in flight for the longest time.
    struct Sample: Sendable {
        var queryID: UInt64
        /// The bytes that the data directory's device has written; nil where that cannot be known.
        var deviceBytes: UInt64?

        /// Nil if no commit has been in flight for a second. Blocks.
        static func read(_ session: SQLSession) throws(SQLError) -> Sample? {
            let row = try session.query(
                """
                SELECT QUERY_ID, @@datadir FROM information_schema.PROCESSLIST \
                WHERE STATE IN ('Commit', 'Commit implicit') AND TIME_MS > 1000 ORDER BY QUERY_ID LIMIT 1
                """
            ).rows.first
            guard let row, let id = row[0].flatMap({ UInt64($0) }) else { return nil }
            return Sample(queryID: id, deviceBytes: row[1].flatMap { BlockDevice(of: $0) }?.writtenBytes)
        }
    }

    private let checksMax: Int
    private var detector = StallDetector()
    private var last: (sample: Sample?, arrivals: UInt64) = (nil, 0)

    /// A device that writes more than this between two checks may be writing one large transaction.
    private static let busyBytes: UInt64 = 256 << 10
    /// Without the device's counters, a large transaction looks like a stall, and gets this much more time.
    private static let blindFactor = 12

    init(limit: Duration) { checksMax = Int(limit / DiskWatch.interval) }

    var arrivals: UInt64 { last.arrivals }

    var isStalled: Bool { detector.idleChecks >= checksMax * (last.sample?.deviceBytes == nil ? Self.blindFactor : 1) }

    /// - Parameter arrivals: ``Capture/arrivals``
    mutating func check(_ sample: Sample?, arrivals: UInt64) {
        let written = (sample?.deviceBytes ?? 0) &- (last.sample?.deviceBytes ?? 0)
        detector.check(inFlight: sample?.queryID, hasProgressed: arrivals != last.arrivals || written > Self.busyBytes)
        last = (sample, arrivals)
    }
}
