import ClusterCore
import Foundation

/// The messages between the donor and the receiver of a physical copy.
///
/// The receiver sends one ``request``. The donor answers with ``begin``, many ``data``, and ``end`` or ``failed``. If
/// the connection ends earlier, the copy has failed. Each message is one frame of a ``FrameFormat``.
package enum CopyMessage: Equatable, Sendable {
    case request(CopyRequest)
    case begin(CopyBeginning)
    /// A piece of the stream that `mbstream` reads.
    case data([UInt8])
    case end(CopyEnd)
    case failed(reason: String)
}

package struct CopyRequest: Codable, Equatable, Sendable {
    /// The last log entry that the copy must contain.
    var through: LSN
    /// The bandwidth limit for the copy; nil for none.
    var bytesPerSecondMax: Int?

    package init(through: LSN, bytesPerSecondMax: Int? = nil) {
        self.through = through
        self.bytesPerSecondMax = bytesPerSecondMax
    }

    /// The request in its wire format.
    package func message() throws -> [UInt8] { try CopyCodec.encode(.request(self)) }
}

package struct CopyBeginning: Codable, Equatable, Sendable {
    /// How large the donor's data directory is.
    package var dataBytes: UInt64
    /// The `@@version` of the donor's server.
    package var version: String

    init(dataBytes: UInt64, version: String) {
        self.dataBytes = dataBytes
        self.version = version
    }
}

package struct CopyEnd: Codable, Equatable, Sendable {
    /// Whether the donor was the primary. The copy's position is then in its binlog info file, otherwise in
    /// `gtid_slave_pos`.
    var wasPrimary: Bool
    /// Tables that have no data file at the donor either; nil if that is not known.
    var withoutData: [String]?
    /// The release in the donor's `mysql_upgrade_info`, a file that `mariadb-backup` does not copy.
    var tables: String?
    /// The GTID position that a follower's copy holds at least (``DonorBinlog``). Earlier releases do not send it.
    var binlogPosition: String?

    init(wasPrimary: Bool, withoutData: [String]? = nil, tables: String? = nil, binlogPosition: String? = nil) {
        self.wasPrimary = wasPrimary
        self.withoutData = withoutData
        self.tables = tables
        self.binlogPosition = binlogPosition
    }
}
