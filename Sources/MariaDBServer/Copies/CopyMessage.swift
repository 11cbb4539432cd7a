import ClusterCore
import Foundation

/// What donor and receiver of a copy say to each other, over one connection.
///
/// The receiver sends one ``request``. The donor answers with ``begin``, many ``data``, and ``end`` or ``failed``. A connection
/// that ends earlier has failed. On the wire each is a byte for its kind, the payload's length as u32 in network order, and the
/// payload: JSON, except for data.
package enum CopyMessage: Equatable, Sendable {
    case request(CopyRequest)
    case begin(CopyBeginning)
    /// A piece of the stream that `mbstream` reads.
    case data([UInt8])
    case end(CopyEnd)
    case failed(reason: String)
}

package struct CopyRequest: Codable, Equatable, Sendable {
    /// The copy must hold the log through here.
    var through: LSN
    /// At most so many bytes a second on the line; nil: as quickly as it goes.
    var bytesPerSecondMax: Int?

    package init(through: LSN, bytesPerSecondMax: Int? = nil) {
        self.through = through
        self.bytesPerSecondMax = bytesPerSecondMax
    }

    /// As it goes over the line.
    package func message() throws -> [UInt8] { try CopyCodec.encode(.request(self)) }
}

package struct CopyBeginning: Codable, Equatable, Sendable {
    /// How large the donor's data directory is.
    package var dataBytes: UInt64
    /// Its MariaDB's version, as `@@version` has it.
    package var version: String

    init(dataBytes: UInt64, version: String) {
        self.dataBytes = dataBytes
        self.version = version
    }
}

package struct CopyEnd: Codable, Equatable, Sendable {
    /// Whether the donor took writes from clients. Its position is then in the copy's information file, else in its table of
    /// replication positions.
    var wasPrimary: Bool
    /// Tables that have no data file at the donor either; nil if that is not known.
    var withoutData: [String]?
    /// What ``UpgradeMark`` says at the donor; `mariadb-backup` leaves that file out.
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
