import ClusterCore
import DataTransfer
import ReplicatedLog

/// What `wolfscale bridge seed` asks of the primary site's agent, as a ``JSONLine``.
package enum SeedRequest: Codable, Sendable {
    /// A physical copy. After an outage, the same `id` resumes it at `offset`.
    case copy(id: String, offset: UInt64)
    /// The position of an administrator's own backup.
    case locate(BackupCoordinates)

    package static let bytesMax: Int = 64 << 10
}

/// The answer to a ``SeedRequest``, as a ``JSONLine``. A copy follows it, as a stream of ``PhysicalCopyMessage``s.
package enum SeedReply: Codable, Sendable {
    case refused(reason: String)
    /// `position` is nil for a copy, which has it at its end. With `sendsClaim`, a ``CopyClaim`` comes last. Earlier
    /// releases send none.
    case accepted(bridge: String, settings: [String: String], position: GTIDState?, sendsClaim: Bool?)
}

/// What the files of a Galera node's `mariadb-backup` show about its position.
///
/// The binlog position can be ahead of the rows, because a node may commit until the backup has ended. The seqno and
/// the position rows are stored with the data, but do not cover DDL.
package struct BackupCoordinates: Codable, Sendable {
    let stateID: String
    let seqno: UInt64
    let binlog: GTIDState
    /// `gtid_slave_pos`, which can be behind the data.
    var replicated: GTIDState
    /// The newest position rows, by site id; nil if the backup has none, or from an earlier release.
    let positionRows: [UInt32: GTIDState]?

    package init(
        stateID: String, seqno: UInt64, binlog: GTIDPosition, replicated: GTIDPosition,
        positionRows: [UInt32: GTIDState]? = nil
    ) {
        self.positionRows = positionRows
        (self.stateID, self.seqno) = (stateID, seqno)
        (self.binlog, self.replicated) = (GTIDState(binlog.gtids), GTIDState(replicated.gtids))
    }

    /// The last transaction that the backup holds; nil if it holds none of them.
    ///
    /// - Parameters:
    ///   - domain: The GTID domain of the cluster that was backed up. Only its transactions carry its seqnos.
    ///   - previous: Returns the log's transactions, from the newest backwards.
    func lastTransaction(domain: UInt32, previous: () throws -> LoggedTransaction?) throws -> GTID? {
        var statement: GTID?
        while let transaction = try previous() {
            let gtid: GTID = transaction.gtid
            guard let number = transaction.seqno, !transaction.isStatement else {
                // A standby's node stores a statement's position before it runs it.
                let isPassed: Bool =
                    gtid.domain != domain && replicated.position.sequence(in: gtid.domain) > gtid.sequence
                if binlog.position.covers(gtid) || isPassed { statement = statement ?? gtid }
                continue
            }
            if gtid.domain == domain ? number <= seqno : replicated.position.covers(gtid) { return statement ?? gtid }
            guard let statement else { continue }
            throw DataTransferError(
                "the backup is inconsistent, because the statement \(statement) ran as it ended. Make a new one")
        }
        return statement
    }
}
