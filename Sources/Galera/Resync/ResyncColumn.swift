import ClusterCore
import MariaDBClient
import MariaDBWire

/// A column of a ``ResyncTable``, with the SQL expressions that read and hash its exact value.
struct ResyncColumn {
    let name: String
    /// `DATA_TYPE` in `information_schema`, such as `int`.
    let dataType: String
    /// False for a generated column, which is neither compared nor written.
    let isStored: Bool
    /// Whether the column dates the table's history by the server's own transaction ids, which no copy can keep.
    let holdsTransactionID: Bool
    let encoder: RowImageColumnEncoder
    private let columnType: String
    private let characterSet: String?
    private let family: Family

    private enum Family {
        case exactNumber, temporal, shortString
        /// UUID, INET4 and INET6, which are read as text and logged as bytes.
        case address
        /// A type that is read as a number, because its text is inexact or sorts differently.
        case converted
        /// BLOB, TEXT, BIT, the geometries, and any unknown type.
        case opaque
    }

    /// - Parameter condition: Selects the table in `information_schema`.
    static func all(_ condition: SQL, isVersioned: Bool, _ session: SQLSession) throws(SQLError) -> [ResyncColumn] {
        var rows: [[String?]] = try session.query(
            """
            SELECT COLUMN_NAME, DATA_TYPE, COLUMN_TYPE, CHARACTER_SET_NAME, CHARACTER_OCTET_LENGTH, \
            IF(GENERATION_EXPRESSION IN ('ROW START', 'ROW END'), 'PERIOD', IS_GENERATED) \
            FROM information_schema.COLUMNS \(condition) ORDER BY ORDINAL_POSITION
            """
        ).rows
        // The period columns of a versioned table are hidden unless its definition names them.
        if isVersioned, !rows.contains(where: { $0[5] == "PERIOD" }) {
            rows += ["row_start", "row_end"].map { [$0, "timestamp", "timestamp(6)", nil, nil, "PERIOD"] }
        }
        return rows.map(ResyncColumn.init)
    }

    private init(_ row: [String?]) {
        (name, dataType, columnType, characterSet) = (row[0] ?? "", row[1] ?? "", row[2] ?? "", row[3])
        holdsTransactionID = row[5] == "PERIOD" && dataType == "bigint"
        isStored = row[5] != "ALWAYS" && !holdsTransactionID
        encoder = .lossless(quotedName: SQL(identifier: name), columnType: columnType, octets: Int(row[4] ?? "") ?? 0)
        family =
            switch dataType {
            case "tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "year": .exactNumber
            case "date", "time", "datetime", "timestamp": .temporal
            case "char", "varchar", "binary", "varbinary": .shortString
            case "uuid", "inet4", "inet6": .address
            case "float", "double", "enum", "set": .converted
            default: .opaque
            }
    }

    var quoted: SQL { SQL(identifier: name) }
    var layout: String { "\(quoted) \(columnType) \(characterSet ?? "") \(isStored)" }
    /// Whether comparisons with a ``literal(_:)`` follow the order of an index.
    var isOrdered: Bool { family != .converted && family != .opaque }
    /// Whether a binlog omits the trailing zeros of a value.
    var isZeroPadded: Bool { family == .address || dataType == "binary" }

    /// The expression for the value that an INSERT takes.
    var selection: SQL { family == .converted ? encoder.selection : quoted }
    /// Whether ``encoder`` needs its own expression instead of ``selection``.
    var needsConversionForImage: Bool { family == .address || dataType == "timestamp" }

    /// The expression for a string's size; nil for a type of fixed size.
    var size: SQL? { family == .shortString || family == .opaque ? "COALESCE(OCTET_LENGTH(\(quoted)), 0)" : nil }

    /// Arguments of `CONCAT_WS` that stand for the value unambiguously.
    var hashedText: SQL {
        switch family {
        case .shortString: "COALESCE(OCTET_LENGTH(\(quoted)), '-'), CAST(\(quoted) AS BINARY)"
        case .opaque: "COALESCE(SHA1(\(quoted)), '-')"
        case .exactNumber, .temporal, .address, .converted: "COALESCE(CONCAT(\(selection)), '-')"
        }
    }

    /// A result of ``selection`` as SQL. Any bytes are safe.
    func literal(_ value: [UInt8]) -> SQL {
        switch family {
        case .exactNumber, .converted: SQL(setting: String(decoding: value, as: UTF8.self))
        case .temporal, .address: SQL(value: String(decoding: value, as: UTF8.self))
        case .shortString, .opaque: "\(word: "_" + (characterSet ?? "binary")) \(bytes: value)"
        }
    }
}
