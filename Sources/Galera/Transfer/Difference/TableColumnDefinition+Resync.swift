import DataTransfer
import MariaDBClient
import MariaDBWire

/// How a resynchronisation reads and hashes a column. Agents of neighbouring releases compare the results, and a drill's
/// snapshot stores them, so they must not change.
extension TableColumnDefinition {
    var layout: String { "\(quotedName) \(columnType) \(characterSet ?? "") \(isInserted)" }

    /// Whether comparisons with a ``literal(exactValue:)`` follow the order of an index.
    var isOrdered: Bool {
        switch family {
        case .exactNumber, .temporal, .shortString, .address: true
        case .floatingPoint, .enumeration, .bit, .blob, .other: false
        }
    }

    /// Whether ``losslessEncoder`` needs its own expression instead of ``exactValue``.
    var needsConversionForImage: Bool { family == .address || dataType == "timestamp" }

    var losslessEncoder: RowImageColumnEncoder {
        .lossless(quotedName: quotedName, columnType: columnType, octets: octets)
    }

    /// The expression for a string's size; nil for a type of fixed size.
    var size: SQL? {
        switch family {
        case .shortString, .bit, .blob, .other: "COALESCE(OCTET_LENGTH(\(quotedName)), 0)"
        case .exactNumber, .floatingPoint, .enumeration, .temporal, .address: nil
        }
    }

    /// Arguments of `CONCAT_WS` that stand for the value unambiguously.
    var hashedText: SQL {
        switch family {
        case .shortString: "COALESCE(OCTET_LENGTH(\(quotedName)), '-'), CAST(\(quotedName) AS BINARY)"
        case .bit, .blob, .other: "COALESCE(SHA1(\(quotedName)), '-')"
        case .exactNumber, .floatingPoint, .enumeration, .temporal, .address: "COALESCE(CONCAT(\(exactValue)), '-')"
        }
    }

    /// A result of ``exactValue`` as SQL. Any bytes are safe.
    func literal(exactValue value: [UInt8]) -> SQL {
        switch family {
        case .exactNumber, .floatingPoint, .enumeration: SQL(setting: String(decoding: value, as: UTF8.self))
        case .temporal, .address: SQL(value: String(decoding: value, as: UTF8.self))
        case .shortString, .bit, .blob, .other: "\(word: "_" + (characterSet ?? "binary")) \(bytes: value)"
        }
    }
}
