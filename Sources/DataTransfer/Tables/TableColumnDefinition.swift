import ClusterCore
import Cryptography
import MariaDBClient
import MariaDBWire

/// A column of a ``TableDefinition``. It adds what the binlog lacks: the name, the sign and the character set.
package struct TableColumnDefinition: Sendable {
    /// Where a column's values come from.
    package enum Origin: Sendable {
        /// Clients write them.
        case base
        /// An expression computes them, when a row is read or when it is written.
        case virtual, stored
        /// They are the `ROW START` or `ROW END` of a system-versioned table, as a time.
        case period
        /// They are the `ROW START` or `ROW END` as a transaction id, which differs from server to server.
        case transactionID
    }

    /// Data types that are read, compared and sorted in the same way.
    package enum Family: Sendable {
        case exactNumber, floatingPoint, temporal, bit
        /// CHAR, VARCHAR, BINARY and VARBINARY.
        case shortString
        /// The BLOB and TEXT types.
        case blob
        /// ENUM and SET.
        case enumeration
        /// UUID, INET4 and INET6, which are read as text and logged as bytes.
        case address
        /// The geometries, and any unknown type.
        case other

        /// An ENUM or SET sorts by its number but compares as text. A geometry has no order.
        var boundsRanges: Bool { self != .enumeration && self != .other }

        fileprivate init(_ dataType: String) {
            self =
                switch dataType {
                case "tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "year": .exactNumber
                case "float", "double": .floatingPoint
                case "date", "time", "datetime", "timestamp": .temporal
                case "bit": .bit
                case "char", "varchar", "binary", "varbinary": .shortString
                case "enum", "set": .enumeration
                case "uuid", "inet4", "inet6": .address
                default: dataType.hasSuffix("blob") || dataType.hasSuffix("text") ? .blob : .other
                }
        }
    }

    package var name: String
    /// The column's `DATA_TYPE` in `information_schema`, such as `int`.
    package let dataType: String
    package let family: Family
    /// The column's `COLUMN_TYPE` in `information_schema`, such as `int(10) unsigned`.
    package private(set) var columnType: String = ""
    package private(set) var characterSet: String?
    package private(set) var octets: Int = 0
    package private(set) var origin: Origin = .base
    /// The expression of a virtual or stored generated column.
    private(set) var expression: String?

    /// Values longer than this are compared by their SHA-256 digest instead of as SQL literals.
    private static let literalBytesMax = 3_072
    static let catalogColumns: SQL =
        "COLUMN_NAME, DATA_TYPE, COLUMN_TYPE, CHARACTER_SET_NAME, CHARACTER_OCTET_LENGTH, GENERATION_EXPRESSION, EXTRA"

    package init(name: String, dataType: String) {
        self.name = name
        self.dataType = dataType
        family = Family(dataType)
    }

    /// - Parameter row: The values of ``catalogColumns`` in `information_schema.COLUMNS`.
    init(_ row: [String?]) {
        self.init(name: row[0] ?? "", dataType: row[1] ?? "")
        columnType = row[2] ?? ""
        characterSet = row[3]
        octets = Int(row[4] ?? "") ?? 0
        if row[5] == "ROW START" || row[5] == "ROW END" {
            origin = dataType == "bigint" ? .transactionID : .period
        } else if let generation = row[5] {
            origin = row[6]?.hasPrefix("VIRTUAL") == true ? .virtual : .stored
            expression = generation
        }
    }

    init(hiddenPeriod name: String) {
        self.init(name: name, dataType: "timestamp")
        columnType = "timestamp(6)"
        origin = .period
    }

    package var quotedName: SQL { SQL(identifier: name) }

    /// Whether the server sets the values. MariaDB 11.8 omits them from the row images of updates and deletes.
    package var isGenerated: Bool { origin != .base }

    /// Whether the INSERT of a copy gives the column's value.
    package var isInserted: Bool {
        switch origin {
        case .base, .period: true
        case .virtual, .stored, .transactionID: false
        }
    }

    /// Whether the column stores values that must be equal on all servers.
    var isVerified: Bool {
        switch origin {
        case .base, .stored, .period: true
        case .virtual, .transactionID: false
        }
    }

    /// The expression that reads the value as an INSERT takes it.
    package var exactValue: SQL {
        switch family {
        // The server prints a FLOAT with only six digits.
        case .floatingPoint: "CAST(\(quotedName) AS DOUBLE)"
        // As text, an invalid ENUM value looks the same as the member ''.
        case .enumeration: "CAST(\(quotedName) AS UNSIGNED)"
        case .exactNumber, .temporal, .bit, .shortString, .blob, .address, .other: quotedName
        }
    }

    /// Nil if the server would not accept row events for the column.
    package var rowImageEncoder: RowImageColumnEncoder? {
        RowImageColumnEncoder(quotedName: quotedName, columnType: columnType, octets: octets)
    }

    /// Whether a binlog omits the trailing zeros of a value.
    package var isZeroPadded: Bool { family == .address || dataType == "binary" }

    /// How the binlog records this type; nil for a type that is not known here.
    package var loggedKind: TableMapColumn.Kind? {
        switch dataType {
        case "tinyint", "smallint", "mediumint", "int", "bigint": .integer
        case "float": .float
        case "double": .double
        case "decimal": .decimal
        case "bit": .bit
        case "year": .year
        case "date": .date
        case "time": .time
        case "datetime": .datetime
        case "timestamp": .timestamp
        case "enum": .enumeration
        case "set": .set
        case "char", "varchar", "binary", "varbinary", "tinytext", "text", "mediumtext", "longtext", "tinyblob", "blob",
            "mediumblob", "longblob", "uuid", "inet4", "inet6", "geometry", "point", "linestring", "polygon",
            "multipoint", "multilinestring", "multipolygon", "geometrycollection":
            .string
        default: nil
        }
    }

    // MARK: Comparing

    /// A condition that holds when the column equals `value` under its collation, as keys compare. It can use an index.
    /// The session's time zone must be UTC.
    package func equals(_ value: BinlogColumnValue) -> SQL {
        guard let literal = literal(value) else { return "\(quotedName) IS NULL" }
        // Cast a SET to unsigned, because the server compares one with 64 members as a signed number.
        return dataType == "set" ? "CAST(\(quotedName) AS UNSIGNED) = \(literal)" : "\(quotedName) = \(literal)"
    }

    /// `value` as ``equals(_:)`` compares it; nil for NULL.
    package func literal(_ value: BinlogColumnValue) -> SQL? {
        switch value {
        case .null, .omitted: nil
        case .integer(let signed, let unsigned):
            signed >= 0 || columnType.contains("unsigned") ? "\(unsigned)" : "\(signed)"
        case .decimal(let text): SQL(setting: text)
        case .unsigned(let bits): "\(bits)"
        case .float(let number): literal(.double(Double(number)))
        case .double(let number): "\(number)\("\(number)".contains("e") ? "" : "e0")"
        case .temporal(let text): SQL(value: text)
        case .bytes(let bytes): "\(characterSet.map { "\(word: "_" + $0) " } ?? "")\(bytes: padded(bytes))"
        }
    }

    /// A condition that holds when the column has exactly `value`: case and trailing spaces count.
    package func isIdentical(to value: BinlogColumnValue) -> SQL {
        guard case .bytes(let logged) = value else { return equals(value) }
        let (column, bytes): (SQL, [UInt8]) = ("CAST(\(quotedName) AS BINARY)", padded(logged))
        return bytes.count <= Self.literalBytesMax
            ? "\(column) = \(bytes: bytes)" : "SHA2(\(column), 256) = \(value: CryptoHash.sha256(bytes).hex)"
    }

    /// Restores the trailing zeros that the binlog omits.
    package func padded(_ bytes: [UInt8]) -> [UInt8] {
        let length: Int =
            switch dataType {
            case "binary": octets
            case "uuid", "inet6": 16
            case "inet4": 4
            default: 0
            }
        return bytes + [UInt8](repeating: 0, count: max(0, length - bytes.count))
    }
}
