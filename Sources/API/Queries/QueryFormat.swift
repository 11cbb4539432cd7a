import MariaDBClient
import NIOCore

/// The format of a query response: one JSON document, or NDJSON.
enum QueryFormat: Sendable {
    /// One JSON document: `{"columns":[…],"gtid":"…","rows":[[…],…],"truncated":false}`.
    case json
    /// NDJSON: a line with the columns, a line per row, and a last line `{"rows":2,"truncated":false}` or
    /// `{"error":{…}}`.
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
        RowEncoder.encode(columns, to: &bytes)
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
