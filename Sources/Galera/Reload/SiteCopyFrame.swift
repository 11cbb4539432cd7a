import CZstd
import ClusterCore
import DataTransfer
import Foundation

/// A message in the logical copy that one site of a bridge sends to another. Each is one frame of a ``FrameFormat``,
/// with a compressed payload.
enum SiteCopyFrame: Equatable, Sendable {
    case beginning(SiteCopyBeginning)
    /// Objects to create. Some may depend on later ones.
    case objects([DatabaseObject])
    /// One INSERT. Consecutive frames of this kind may run concurrently and in any order.
    case rows([UInt8])
    /// One INSERT into a table that Galera does not replicate, so it runs on every node.
    case localRows([UInt8])
    /// The copy is complete. `notes` names the objects that could not be read.
    case end(notes: [String])
    case failed(String)
}

struct SiteCopyBeginning: Codable, Equatable, Sendable {
    /// The GTID state of the copy's snapshot.
    var position: GTIDState
    /// The server's estimate of the size of all tables.
    var bytes: UInt64
    /// The source's grant tables; nil from an earlier release, which sends accounts only as statements.
    var grantTables: GrantTables?

    init(position: GTIDState, bytes: UInt64, grantTables: GrantTables? = nil) {
        self.grantTables = grantTables
        self.position = position
        self.bytes = bytes
    }
}

/// The request for a site copy, sent as one line of JSON. After an outage, the same `id` resumes the copy at `offset`.
struct SiteCopyRequest: Codable, Equatable, Sendable {
    var id: String
    var offset: UInt64

    init(id: String, offset: UInt64) {
        self.id = id
        self.offset = offset
    }

    func message() throws -> [UInt8] { Array(try JSONEncoder().encode(self)) + [UInt8(ascii: "\n")] }

    private static let bytesMax = 1_000

    static func read(from source: some ByteSource) throws -> SiteCopyRequest {
        var line: [UInt8] = []
        while line.last != UInt8(ascii: "\n") {
            let byte = try source.read(exactly: 1)
            guard !byte.isEmpty, line.count < bytesMax else { throw SiteCopyFrame.unreadable }
            line += byte
        }
        do { return try JSONDecoder().decode(Self.self, from: Data(line)) } catch { throw SiteCopyFrame.unreadable }
    }
}

extension SiteCopyFrame {
    static let headerBytes = 5
    /// A statement is at most as long as MariaDB takes one.
    private static let payloadBytesMax = 1 << 30
    /// Better than 1 by a third, and still several times as quick as a line between sites.
    private static let level: Int32 = 3

    static let unreadable = CopyError(
        "the other site sends its data in a form that this release cannot read; run the same release at both")

    private enum Kind: UInt8 { case beginning = 65, objects, rows, localRows, end, failed }

    func encoded() throws -> [UInt8] {
        switch self {
        case .beginning(let beginning): Self.frame(.beginning, Array(try JSONEncoder().encode(beginning)))
        case .objects(let objects): Self.frame(.objects, Array(try JSONEncoder().encode(objects)))
        case .rows(let statement): Self.frame(.rows, statement)
        case .localRows(let statement): Self.frame(.localRows, statement)
        case .end(let notes): Self.frame(.end, Array(try JSONEncoder().encode(notes)))
        case .failed(let reason): Self.frame(.failed, Array(reason.utf8.prefix(8_192)))
        }
    }

    private static func frame(_ kind: Kind, _ payload: [UInt8]) -> [UInt8] {
        [UInt8](unsafeUninitializedCapacity: headerBytes + ZSTD_compressBound(payload.count)) { space, count in
            let room = space.count - headerBytes
            let size = ZSTD_compress(space.baseAddress.map { $0 + headerBytes }, room, payload, payload.count, level)
            // With room for the worst case, only a broken library fails.
            precondition(ZSTD_isError(size) == 0, String(cString: ZSTD_getErrorName(size)))
            space[0] = kind.rawValue
            for index in 1...4 { space[index] = UInt8(truncatingIfNeeded: size >> ((4 - index) * 8)) }
            count = headerBytes + size
        }
    }

    /// - Returns: the frame and how long it was; nil when the source ended before the frame did.
    static func read(from source: some ByteSource) throws -> (frame: SiteCopyFrame, bytes: Int)? {
        let header = try source.read(exactly: headerBytes)
        guard header.count == headerBytes else { return nil }
        guard let kind = Kind(rawValue: header[0]) else { throw unreadable }
        let length = header[1...].reduce(0) { $0 << 8 | Int($1) }
        guard length <= payloadBytesMax else { throw unreadable }
        let payload = try source.read(exactly: length)
        guard payload.count == length else { return nil }
        return (try decode(kind, try decompress(payload)), headerBytes + length)
    }

    private static func decode(_ kind: Kind, _ bytes: [UInt8]) throws(CopyError) -> SiteCopyFrame {
        do {
            switch kind {
            case .beginning: return .beginning(try JSONDecoder().decode(SiteCopyBeginning.self, from: Data(bytes)))
            case .objects: return .objects(try JSONDecoder().decode([DatabaseObject].self, from: Data(bytes)))
            case .rows: return .rows(bytes)
            case .localRows: return .localRows(bytes)
            case .end: return .end(notes: try JSONDecoder().decode([String].self, from: Data(bytes)))
            case .failed: return .failed(String(decoding: bytes, as: UTF8.self))
            }
        } catch { throw unreadable }
    }

    private static func decompress(_ payload: [UInt8]) throws(CopyError) -> [UInt8] {
        let size = ZSTD_getFrameContentSize(payload, payload.count)
        guard size <= UInt64(payloadBytesMax) else { throw unreadable }
        var result = 0
        let bytes = [UInt8](unsafeUninitializedCapacity: Int(size)) { space, count in
            result = ZSTD_decompress(space.baseAddress, space.count, payload, payload.count)
            count = ZSTD_isError(result) == 0 ? result : 0
        }
        guard ZSTD_isError(result) == 0, result == Int(size) else { throw unreadable }
        return bytes
    }
}
