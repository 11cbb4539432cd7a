import Foundation
import MariaDBClient
import NIOCore

enum QueryResponseFormat: Sendable {
    /// One JSON document: `{"columns":[…],"gtid":"…","rows":[[…],…],"truncated":false}`.
    case json
    /// NDJSON: the columns, a line per row, then `{"rows":2,"truncated":false}` or `{"error":{…}}`.
    case lines

    var contentType: String {
        switch self {
        case .json: "application/json"
        case .lines: "application/x-ndjson"
        }
    }

    /// - Parameter accept: The `Accept` header. NDJSON is chosen only if the header lists it.
    init(accept: String?) {
        let types = (accept ?? "").split(separator: ",").map { part in
            part.prefix { $0 != ";" }.filter { $0 != " " }.lowercased()
        }
        self = types.contains("application/x-ndjson") ? .lines : .json
    }

    func begin(_ columns: [SQLColumn], gtid: String, _ bytes: inout ByteBuffer) {
        bytes.writeString("{\"columns\":")
        JSONRowEncoder.encode(columns, to: &bytes)
        bytes.writeString(",\"gtid\":")
        bytes.writeString(gtid.isEmpty ? "null" : JSONValue.string(gtid).text)
        bytes.writeString(self == .json ? ",\"rows\":[" : "}\n")
    }

    func separate(isFirst: Bool, _ bytes: inout ByteBuffer) {
        if self == .json, !isFirst { bytes.writeString(",") }
    }

    func endRow(_ bytes: inout ByteBuffer) {
        if self == .lines { bytes.writeString("\n") }
    }

    func end(rows: UInt64, isTruncated: Bool, _ bytes: inout ByteBuffer) {
        switch self {
        case .json: bytes.writeString("],\"truncated\":\(isTruncated)}")
        case .lines: bytes.writeString("{\"rows\":\(rows),\"truncated\":\(isTruncated)}\n")
        }
    }
}

/// Encodes result rows as JSON arrays, without loss of precision.
struct JSONRowEncoder {
    var bigIntegers: JSONBigIntEncoding
    var jsonColumns: APIQueryRequest.JSONColumnEncoding

    /// Encodes the column descriptions: `[{"name":"id","type":"BIGINT"},…]`.
    static func encode(_ columns: [SQLColumn], to bytes: inout ByteBuffer) {
        let described = columns.map { column -> JSONValue in
            ["name": .string(column.name), "type": .string(column.type), "encoding": column.isBase64 ? "base64" : nil]
        }
        bytes.writeString(JSONValue.array(described).text)
    }

    func encode(_ row: borrowing SQLBinaryResultRow, to bytes: inout ByteBuffer) {
        bytes.writeString("[")
        for index in row.columns.indices {
            if index > 0 { bytes.writeString(",") }
            encode(row, index, to: &bytes)
        }
        bytes.writeString("]")
    }

    private func encode(_ row: borrowing SQLBinaryResultRow, _ index: Int, to bytes: inout ByteBuffer) {
        if row.isNull(index) {
            bytes.writeString("null")
            return
        }
        switch row.columns[index].kind {
        case .integer(let isUnsigned, let isLong):
            let bits = row.integer(index)
            integer(isUnsigned ? String(bits) : String(Int64(bitPattern: bits)), isLong: isLong, to: &bytes)
        case .bits:
            let number = row.withBytes(index) { $0.suffix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) } }
            integer(String(number), isLong: true, to: &bytes)
        // Swift prints the shortest digits that round-trip to the same floating-point value.
        case .float: bytes.writeString("\(row.float(index))")
        case .double: bytes.writeString("\(row.double(index))")
        case .decimal, .time, .text: row.withBytes(index) { JSONRowEncoder.string($0, to: &bytes) }
        case .json: row.withBytes(index) { json($0, to: &bytes) }
        case .binary, .geometry:
            let text = row.withBytes(index) { Data($0).base64EncodedString() }
            bytes.writeString("\"")
            bytes.writeString(text)
            bytes.writeString("\"")
        }
    }

    /// String mode quotes even the small values of a 64-bit column, so that the column has one JSON type.
    private func integer(_ digits: String, isLong: Bool, to bytes: inout ByteBuffer) {
        bytes.writeString(isLong && bigIntegers == .string ? "\"\(digits)\"" : digits)
    }

    private func json(_ text: UnsafeRawBufferPointer, to bytes: inout ByteBuffer) {
        guard jsonColumns == .nested else { return JSONRowEncoder.string(text, to: &bytes) }
        do throws(JSONError) {
            bytes.writeString(try JSONParser.parse(Array(text)).text)
        } catch {
            JSONRowEncoder.string(text, to: &bytes)
        }
    }

    /// Writes a JSON string. Invalid UTF-8 is replaced, though the server sends none in utf8mb4.
    private static func string(_ source: UnsafeRawBufferPointer, to bytes: inout ByteBuffer) {
        let needsEscaping = source.contains {
            $0 < 0x20 || $0 >= 0x80 || $0 == UInt8(ascii: "\"") || $0 == UInt8(ascii: "\\")
        }
        if needsEscaping {
            bytes.writeString(JSONValue.string(String(decoding: source, as: UTF8.self)).text)
        } else {
            bytes.writeInteger(UInt8(ascii: "\""))
            bytes.writeBytes(source)
            bytes.writeInteger(UInt8(ascii: "\""))
        }
    }
}

extension SQLColumn {
    /// Whether the column holds binary values, which are encoded as base64 in JSON.
    var isBase64: Bool { kind == .binary || kind == .geometry }
}
