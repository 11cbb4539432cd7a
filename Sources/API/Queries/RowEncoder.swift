import Foundation
import MariaDBClient
import NIOCore

/// Encodes result rows as JSON arrays, without loss of precision.
struct RowEncoder {
    var bigIntegers: BigIntegers
    var jsonColumns: QueryRequest.JSONColumns

    /// Encodes the column descriptions: `[{"name":"id","type":"BIGINT"},…]`.
    static func encode(_ columns: [SQLColumn], to bytes: inout ByteBuffer) {
        let described = columns.map { column -> JSONValue in
            ["name": .string(column.name), "type": .string(column.type), "encoding": column.isBase64 ? "base64" : nil]
        }
        bytes.writeString(JSONValue.array(described).text)
    }

    func encode(_ row: borrowing SQLBoundRow, to bytes: inout ByteBuffer) {
        bytes.writeString("[")
        for index in row.columns.indices {
            if index > 0 { bytes.writeString(",") }
            encode(row, index, to: &bytes)
        }
        bytes.writeString("]")
    }

    private func encode(_ row: borrowing SQLBoundRow, _ index: Int, to bytes: inout ByteBuffer) {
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
        case .decimal, .time, .text: row.withBytes(index) { RowEncoder.string($0, to: &bytes) }
        case .json: row.withBytes(index) { json($0, to: &bytes) }
        case .binary, .geometry:
            let text = row.withBytes(index) { Data($0).base64EncodedString() }
            bytes.writeString("\"")
            bytes.writeString(text)
            bytes.writeString("\"")
        }
    }

    /// In string mode, every value of a 64-bit column is quoted, even a small one, so that the column has one JSON
    /// type.
    private func integer(_ digits: String, isLong: Bool, to bytes: inout ByteBuffer) {
        bytes.writeString(isLong && bigIntegers == .string ? "\"\(digits)\"" : digits)
    }

    private func json(_ text: UnsafeRawBufferPointer, to bytes: inout ByteBuffer) {
        guard jsonColumns == .nested else { return RowEncoder.string(text, to: &bytes) }
        do throws(JSONError) {
            bytes.writeString(try JSONParser.parse(Array(text)).text)
        } catch {
            RowEncoder.string(text, to: &bytes)
        }
    }

    /// Writes a JSON string. Invalid UTF-8 is replaced, though the server sends none in utf8mb4.
    private static func string(_ source: UnsafeRawBufferPointer, to bytes: inout ByteBuffer) {
        bytes.writeInteger(UInt8(ascii: "\""))
        let needsCare = source.contains {
            $0 < 0x20 || $0 >= 0x80 || $0 == UInt8(ascii: "\"") || $0 == UInt8(ascii: "\\")
        }
        if needsCare {
            var text = ""
            JSONValue.write(String(decoding: source, as: UTF8.self), to: &text)
            bytes.writeString(String(text.dropFirst().dropLast()))
        } else {
            bytes.writeBytes(source)
        }
        bytes.writeInteger(UInt8(ascii: "\""))
    }
}

extension SQLColumn {
    /// Whether the column holds binary values, which are encoded as base64 in JSON.
    var isBase64: Bool { kind == .binary || kind == .geometry }
}
