import ClusterCore
import DataTransfer
import Foundation
import MariaDBWire
import NIOCore

/// A message of a resynchronisation, which takes one round trip. The fenced site sends its signature: checksums of all
/// its rows. The primary site answers with the rows whose checksums differ in its snapshot.
///
/// The frames that are marked as concurrent occur only if the request is ``SiteCopyRequest/isConcurrent``.
enum ResyncFrame: Equatable, Sendable {
    // The signature:
    /// Begins or continues a table.
    case signature(ResyncTableSignature)
    /// The checksums of a range's buckets, in the table of the last ``signature(_:)``. There is at least one.
    case checksums(ResyncKeyRange, [Int64])
    /// Concurrent: all checksums of a table have been sent. It has none if the site lacks it, or knows that it is equal.
    case tableEnd(TableName)

    // The answer:
    /// Concurrent: the offset in the signature from which this connection must send. It begins each connection, and does
    /// not count towards the offsets of the answer.
    case resume(UInt64)
    case catalog(ResyncCatalog)
    /// Concurrent: follows the catalog, and starts the signature.
    case order(ResyncReadingOrder)
    /// Concurrent: one more ``checksums(_:_:)`` frame has been compared.
    case rangeCompared
    /// Concurrent: a table has the same definition and rows at both sites.
    case equalTable(TableName)
    /// Begins a table that differs. In a concurrent answer, it may also continue one.
    case table(ResyncTableHeader)
    /// Buckets that differ, and the checksum of their whole range. The primary site's rows in them follow.
    case buckets(ResyncBuckets, total: Int64)
    case rows([ResyncRow])
    /// One INSERT into a table whose rows cannot be compared.
    case insert([UInt8])
    /// A piece of the binlog events in the primary site's log. They follow all tables.
    case history([UInt8])
    /// The events that were sent are all that the primary site has committed after the requested position.
    case historyIsComplete
    case failed(String)

    /// Ends the signature or the answer.
    case end
}

struct ResyncTableSignature: Codable, Equatable, Sendable {
    var name: TableName
    var layout: [String]
    /// The table's ``SiteDefinitions/comparable(_:)`` definition; nil asks for all rows.
    var definition: ExactText?
}

/// Identifies a snapshot of the primary site. Only that site interprets it.
struct ResyncOrigin: Codable, Equatable, Sendable {
    var position: GTIDState
    /// Differs for each start of the server that was read.
    var node: String
    /// See ``ResyncOriginCheck/history``.
    var history: String
}

struct ResyncReadingOrder: Codable, Equatable, Sendable {
    /// The primary site's tables, in the order in which it wants their checksums.
    var tables: [TableName]
    /// The tables that have not changed since ``SiteCopyRequest/since``.
    var unchanged: Set<TableName>
    var origin: ResyncOrigin
}

struct ResyncTableHeader: Codable, Equatable, Sendable {
    enum Method: String, Codable, Sendable {
        /// The rows that differ are deleted and inserted.
        case patch
        /// The table is created again. Its rows are compared only to find those that must be exported.
        case rebuild
        /// The table is created again, and all its old rows are exported.
        case replace
    }

    var name: TableName
    var method: Method
    var isInnoDB: Bool
}

extension ResyncFrame {
    /// `failed` is encoded like that of ``SiteCopyFrame``, so the server can refuse both kinds of request alike.
    private enum Kind: UInt8 {
        case failed = 70
        case signature = 97
        case checksums, catalog, table, buckets, rows, insert, history, historyIsComplete, end
        case tableEnd, resume, order, rangeCompared, equalTable
    }

    private static let bytesMax: Int = 1 << 30
    private static let format: DataTransferFraming<Kind> = DataTransferFraming(
        payloadBytesMax: bytesMax,
        unreadable:
            "the other site's agent resynchronises in a form that this release cannot read; run the same release at both"
    )

    /// The error for a frame that is malformed or out of place.
    static var unreadable: DataTransferError { format.unreadable }

    func encoded() throws -> [UInt8] {
        func frame(_ kind: Kind, _ bytes: [UInt8]) -> [UInt8] { Self.format.frame(kind, bytes, level: 3) }
        return switch self {
        case .signature(let table): frame(.signature, try Self.encode(table))
        case .checksums(let range, let sums): frame(.checksums, try Self.encode(range, sums))
        case .catalog(let catalog): frame(.catalog, try Self.encode(catalog))
        case .table(let header): frame(.table, try Self.encode(header))
        case .buckets(let buckets, let total): frame(.buckets, try Self.encode(buckets, [total]))
        case .rows(let rows): frame(.rows, Self.encode(rows: rows))
        case .insert(let statement): frame(.insert, statement)
        case .history(let events): frame(.history, events)
        case .historyIsComplete: frame(.historyIsComplete, [])
        case .failed(let reason): frame(.failed, Array(reason.utf8.prefix(8_192)))
        case .end: frame(.end, [])
        case .tableEnd(let table): frame(.tableEnd, try Self.encode(table))
        case .resume(let offset): frame(.resume, try Self.encode(offset))
        case .order(let order): frame(.order, try Self.encode(order))
        case .rangeCompared: frame(.rangeCompared, [])
        case .equalTable(let table): frame(.equalTable, try Self.encode(table))
        }
    }

    /// Reads the next frame, with its size on the wire; nil if the stream ends before the frame does.
    static func read(from source: some BlockingByteReader) throws -> (frame: ResyncFrame, bytes: Int)? {
        guard let (kind, payload) = try format.read(from: source) else { return nil }
        return (try ResyncFrame(kind, payload), DataTransferFraming<Kind>.headerBytes + payload.count)
    }

    init(decoding bytes: [UInt8]) throws {
        let header: [UInt8] = Array(bytes.prefix(DataTransferFraming<Kind>.headerBytes))
        try self.init(Self.format.parse(header: header).kind, Array(bytes.dropFirst(header.count)))
    }

    private init(_ kind: Kind, _ payload: [UInt8]) throws {
        let bytes: [UInt8] = try Self.format.decompress(payload, bytesMax: Self.bytesMax)
        switch kind {
        case .signature: self = .signature(try Self.decode(bytes).value)
        case .checksums:
            let (range, sums): (ResyncKeyRange, [Int64]) = try Self.decode(bytes)
            guard !sums.isEmpty else { throw Self.unreadable }
            self = .checksums(range, sums)
        case .catalog: self = .catalog(try Self.decode(bytes).value)
        case .table: self = .table(try Self.decode(bytes).value)
        case .buckets:
            let (buckets, sums): (ResyncBuckets, [Int64]) = try Self.decode(bytes)
            guard let total = sums.first else { throw Self.unreadable }
            self = .buckets(buckets, total: total)
        case .rows: self = .rows(try Self.decode(rows: bytes))
        case .insert: self = .insert(bytes)
        case .history: self = .history(bytes)
        case .historyIsComplete: self = .historyIsComplete
        case .failed: self = .failed(String(decoding: bytes, as: UTF8.self))
        case .end: self = .end
        case .tableEnd: self = .tableEnd(try Self.decode(bytes).value)
        case .resume: self = .resume(try Self.decode(bytes).value)
        case .order: self = .order(try Self.decode(bytes).value)
        case .rangeCompared: self = .rangeCompared
        case .equalTable: self = .equalTable(try Self.decode(bytes).value)
        }
    }

    /// Length-encoded JSON, and then checksums of eight bytes each.
    private static func encode(_ value: some Encodable, _ checksums: [Int64] = []) throws -> [UInt8] {
        var buffer: ByteBuffer = ByteBuffer()
        buffer.writeLengthEncodedString(String(decoding: try JSONEncoder().encode(value), as: UTF8.self))
        for checksum in checksums { buffer.writeInteger(checksum) }
        return Array(buffer: buffer)
    }

    private static func decode<Value: Decodable>(_ bytes: [UInt8]) throws -> (value: Value, checksums: [Int64]) {
        var buffer: ByteBuffer = ByteBuffer(bytes: bytes)
        guard let json = buffer.readLengthEncodedSlice() else { throw unreadable }
        var checksums: [Int64] = []
        while let checksum: Int64 = buffer.readInteger() { checksums.append(checksum) }
        return (try format.json(Array(buffer: json)), checksums)
    }

    /// Each row has its digest, its number of values, and each value after its length plus one. Zero stands for NULL.
    private static func encode(rows: [ResyncRow]) -> [UInt8] {
        var buffer: ByteBuffer = ByteBuffer()
        for row in rows {
            buffer.writeMultipleIntegers(row.digest, UInt16(row.values.count))
            for value in row.values {
                buffer.writeLengthEncodedInteger(value.map { UInt64($0.count) + 1 } ?? 0)
                if let value { buffer.writeBytes(value) }
            }
        }
        return Array(buffer: buffer)
    }

    private static func decode(rows bytes: [UInt8]) throws -> [ResyncRow] {
        var buffer: ByteBuffer = ByteBuffer(bytes: bytes)
        var rows: [ResyncRow] = []
        while buffer.readableBytes > 0 {
            guard let (digest, count) = buffer.readMultipleIntegers(as: (Int64, UInt16).self) else { throw unreadable }
            let values: [[UInt8]?] = try (0..<count).map { _ in
                guard let length = buffer.readLengthEncodedInteger(), length <= buffer.readableBytes + 1 else {
                    throw unreadable
                }
                return length == 0 ? nil : buffer.readBytes(length: Int(length) - 1)
            }
            rows.append(ResyncRow(digest: digest, values: values))
        }
        return rows
    }
}
