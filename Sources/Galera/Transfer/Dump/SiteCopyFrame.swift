import ClusterCore
import DataTransfer
import Foundation

/// A message in the logical copy that one site of a bridge sends to another. Each is one frame of a ``DataTransferFraming``,
/// with a compressed payload.
enum SiteCopyFrame: Equatable, Sendable {
    case beginning(SiteCopyHeader)
    /// Objects to create. Some may depend on later ones.
    case objects([NonTableSchemaObject])
    /// One statement of ``TableRowDumper``. Those for one table follow each other.
    case rows([UInt8])
    /// One INSERT into a table that Galera does not replicate, so it runs on every node.
    case localRows([UInt8])
    /// The copy is complete. `notes` names what could not be read, or cannot be reproduced.
    case end(notes: [String])
    case failed(String)
}

struct SiteCopyHeader: Codable, Equatable, Sendable {
    /// The GTID state of the copy's snapshot.
    var position: GTIDState
    /// The server's estimate of the size of all tables.
    var bytes: UInt64
    /// The source's grant tables; nil from an earlier release, which sends accounts only as statements.
    var grantTables: GrantTables?
    /// Nil if the source has none, or is of an earlier release.
    var timeZones: TimeZoneTables?
}

extension SiteCopyFrame {
    enum Kind: UInt8 { case beginning = 65, objects, rows, localRows, end, failed }

    /// A frame holds one statement, which MariaDB limits to 1 GiB.
    private static let bytesMax = 1 << 30
    static let format = DataTransferFraming<Kind>(
        payloadBytesMax: bytesMax,
        unreadable:
            "the other site sends its data in a form that this release cannot read; run the same release at both")

    func encoded() throws -> [UInt8] {
        // zstd level 3 compresses a third better than level 1, and is still several times faster than a WAN link.
        func frame(_ kind: Kind, _ bytes: some Sequence<UInt8>) -> [UInt8] { Self.format.frame(kind, bytes, level: 3) }
        return switch self {
        case .beginning(let header): frame(.beginning, try JSONEncoder().encode(header))
        case .objects(let objects): frame(.objects, try JSONEncoder().encode(objects))
        case .rows(let statement): frame(.rows, statement)
        case .localRows(let statement): frame(.localRows, statement)
        case .end(let notes): frame(.end, try JSONEncoder().encode(notes))
        case .failed(let reason): frame(.failed, reason.utf8.prefix(8_192))
        }
    }

    /// Reads the next frame, with its size on the wire; nil if the stream ends before the frame does.
    static func read(from source: some BlockingByteReader) throws -> (frame: SiteCopyFrame, bytes: Int)? {
        guard let (kind, payload) = try format.read(from: source) else { return nil }
        let bytes = try format.decompress(payload, bytesMax: bytesMax)
        let frame: SiteCopyFrame =
            switch kind {
            case .beginning: .beginning(try format.json(bytes))
            case .objects: .objects(try format.json(bytes))
            case .rows: .rows(bytes)
            case .localRows: .localRows(bytes)
            case .end: .end(notes: try format.json(bytes))
            case .failed: .failed(String(decoding: bytes, as: UTF8.self))
            }
        return (frame, DataTransferFraming<Kind>.headerBytes + payload.count)
    }
}
