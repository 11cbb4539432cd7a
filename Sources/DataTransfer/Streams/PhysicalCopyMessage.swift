import ClusterCore
import Foundation

/// The messages between the donor and the receiver of a physical copy.
///
/// The receiver sends one ``request``. The donor answers with ``begin``, many ``data``, and ``end`` or ``failed``. If
/// the connection ends earlier, the copy has failed. Each message is one frame of a ``DataTransferFraming``.
package enum PhysicalCopyMessage: Equatable, Sendable {
    case request(PhysicalCopyRequest)
    case begin(PhysicalCopyHeader)
    /// A piece of the stream that `mbstream` reads.
    case data([UInt8])
    case end(PhysicalCopyTrailer)
    case failed(reason: String)
}

package struct PhysicalCopyRequest: Codable, Equatable, Sendable {
    /// The last log entry that the copy must contain.
    package var through: LSN
    /// The bandwidth limit for the copy; nil for none.
    package var bytesPerSecondMax: Int?

    package init(through: LSN, bytesPerSecondMax: Int? = nil) {
        self.through = through
        self.bytesPerSecondMax = bytesPerSecondMax
    }

    /// The request in its wire format.
    package func message() throws -> [UInt8] { try PhysicalCopyCodec.encode(.request(self)) }
}

package struct PhysicalCopyHeader: Codable, Equatable, Sendable {
    /// How large the donor's data directory is.
    package var dataBytes: UInt64
    /// The `@@version` of the donor's server.
    package var version: String

    package init(dataBytes: UInt64, version: String) {
        self.dataBytes = dataBytes
        self.version = version
    }
}

package struct PhysicalCopyTrailer: Codable, Equatable, Sendable {
    /// A copy of a primary has its position in the binlog info file; any other has it in `gtid_slave_pos`.
    package var wasPrimary: Bool
    /// Tables that have no data file at the donor either; nil if that is not known.
    package var withoutData: [String]?
    /// The release in the donor's `mysql_upgrade_info`, a file that `mariadb-backup` does not copy.
    package var tables: String?
    /// The GTID position that a follower's copy holds at least. Earlier releases do not send it.
    package var binlogPosition: String?

    package init(wasPrimary: Bool, withoutData: [String]? = nil, tables: String? = nil, binlogPosition: String? = nil) {
        self.wasPrimary = wasPrimary
        self.withoutData = withoutData
        self.tables = tables
        self.binlogPosition = binlogPosition
    }
}

/// Encodes and decodes ``PhysicalCopyMessage``s. Data is compressed chunk by chunk; the other payloads are JSON or text.
package enum PhysicalCopyCodec {
    private enum FrameKind: UInt8 { case request = 1, begin, data, end, failed }

    /// The largest chunk of data, before compression.
    package static let pieceBytesMax = 1 << 20
    package static let headerBytes: Int = DataTransferFraming<FrameKind>.headerBytes
    private static let format = DataTransferFraming<FrameKind>(
        payloadBytesMax: 2 << 20,
        unreadable:
            "the other member sends a copy in a form that this release cannot read; run the same release on both")

    /// - Parameter prefersSpeed: Whether data is compressed less, for a link that is faster than the compression.
    package static func encode(_ message: PhysicalCopyMessage, prefersSpeed: Bool = false) throws -> [UInt8] {
        switch message {
        case .request(let request): return format.frame(.request, try JSONEncoder().encode(request))
        case .begin(let header): return format.frame(.begin, try JSONEncoder().encode(header))
        case .data(let bytes):
            precondition(bytes.count <= pieceBytesMax, "a piece of \(bytes.count) bytes")
            return format.frame(.data, bytes, level: prefersSpeed ? -3 : 1)
        case .end(let end): return format.frame(.end, try JSONEncoder().encode(end))
        case .failed(let reason): return format.frame(.failed, reason.utf8.prefix(8_192))
        }
    }

    /// Reads the next message; nil if the connection has ended.
    package static func read(from source: any BlockingByteReader) throws -> PhysicalCopyMessage? {
        try format.read(from: source).map(message)
    }

    package static func payloadLength(_ header: [UInt8]) throws -> Int { try format.parse(header: header).length }
    package static func isData(_ header: [UInt8]) -> Bool { header.first == FrameKind.data.rawValue }

    package static func decode(_ header: [UInt8], _ payload: [UInt8]) throws(DataTransferError) -> PhysicalCopyMessage {
        try message(format.parse(header: header).kind, payload)
    }

    private static func message(_ kind: FrameKind, _ payload: [UInt8]) throws(DataTransferError) -> PhysicalCopyMessage
    {
        switch kind {
        case .request: .request(try format.json(payload))
        case .begin: .begin(try format.json(payload))
        case .data: .data(try format.decompress(payload, bytesMax: pieceBytesMax))
        case .end: .end(try format.json(payload))
        case .failed: .failed(reason: String(decoding: payload, as: UTF8.self))
        }
    }
}
