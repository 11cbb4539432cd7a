import MariaDBClient

/// Converts the values of one column from a query result to their form in a row image: the inverse of
/// ``TableMapColumn``.
public struct RowImageColumnEncoder: Sendable {
    private enum Storage {
        case integer(bytes: Int)
        case decimal(precision: Int, scale: Int)
        case float, double, bit, year, date
        case time(scale: Int)
        case datetime(scale: Int)
        case timestamp(scale: Int)
        case string(lengthBytes: Int)
    }

    /// The SQL expression that selects the column's value for encoding.
    public private(set) var selection: SQL
    /// The column's type code and metadata in a TABLE_MAP event.
    let type: UInt8
    private(set) var metadata: [Int] = []
    private let storage: Storage

    private static let integers: [String: (type: UInt8, bytes: Int)] = [
        "tinyint": (1, 1), "smallint": (2, 2), "mediumint": (9, 3), "int": (3, 4), "bigint": (8, 8),
    ]
    private static let blobLengthBytes: [String: Int] = [
        "tinyblob": 1, "tinytext": 1, "blob": 2, "text": 2, "mediumblob": 3, "mediumtext": 3, "longblob": 4,
        "longtext": 4,
    ]

    /// Returns nil for an unknown type, a compressed column, or a time in the format of MariaDB 10.0.
    ///
    /// - Parameters:
    ///   - columnType: `COLUMN_TYPE` in `information_schema.COLUMNS`, such as `decimal(10,2) unsigned`.
    ///   - octets: `CHARACTER_OCTET_LENGTH` there.
    public init?(quotedName name: SQL, columnType: String, octets: Int) {
        // The server reports compression and old formats in a trailing comment.
        if columnType.hasSuffix("*/") { return nil }
        let base = String(columnType.prefix { $0 != "(" && $0 != " " })
        let arguments = columnType.dropFirst(base.count).split { !$0.isNumber }.compactMap { Int($0) }
        let (first, second) = (arguments.first ?? 0, arguments.dropFirst().first ?? 0)
        selection = name
        switch base {
        case "float":
            (type, metadata, storage) = (4, [4], .float)
            selection = "CAST(\(name) AS DOUBLE)"
        case "double":
            (type, metadata, storage) = (5, [8], .double)
            selection = "CAST(\(name) AS DOUBLE)"
        case "decimal": (type, metadata, storage) = (246, [first, second], .decimal(precision: first, scale: second))
        case "bit": (type, metadata, storage) = (16, [first % 8, first / 8], .bit)
        case "year" where first != 2: (type, storage) = (13, .year)
        case "date": (type, storage) = (10, .date)
        case "time": (type, metadata, storage) = (19, [first], .time(scale: first))
        case "datetime": (type, metadata, storage) = (18, [first], .datetime(scale: first))
        case "timestamp":
            (type, metadata, storage) = (17, [first], .timestamp(scale: first))
            selection = "UNIX_TIMESTAMP(\(name))"
        case "enum", "set":
            let members = Self.memberCount(columnType)
            let bytes = base == "enum" ? (members < 256 ? 1 : 2) : (members > 32 ? 8 : (members + 7) / 8)
            (type, metadata, storage) = (254, [base == "enum" ? 247 : 248, bytes], .integer(bytes: bytes))
            selection = "CAST(\(name) AS UNSIGNED)"
        case "char", "binary", "uuid", "inet6", "inet4":
            let length = ["uuid": 16, "inet6": 16, "inet4": 4][base] ?? octets
            // The two high bits of the length are folded into the type byte.
            metadata = [254 ^ ((length & 0x300) >> 4), length & 0xFF]
            (type, storage) = (254, .string(lengthBytes: length < 256 ? 1 : 2))
            selection = "CAST(\(name) AS BINARY)"
        case "varchar", "varbinary":
            metadata = [octets & 0xFF, octets >> 8]
            (type, storage) = (15, .string(lengthBytes: octets < 256 ? 1 : 2))
            selection = "CAST(\(name) AS BINARY)"
        case "geometry", "point", "linestring", "polygon", "multipoint", "multilinestring", "multipolygon",
            "geometrycollection":
            (type, metadata, storage) = (255, [4], .string(lengthBytes: 4))
        default:
            if let integer = Self.integers[base] {
                (type, storage) = (integer.type, .integer(bytes: integer.bytes))
                return
            }
            guard let bytes = Self.blobLengthBytes[base] else { return nil }
            (type, metadata, storage) = (252, [bytes], .string(lengthBytes: bytes))
            selection = "CAST(\(name) AS BINARY)"
        }
    }

    /// An encoder that preserves the values of any column, although a server may not accept them for it.
    public static func lossless(quotedName name: SQL, columnType: String, octets: Int) -> RowImageColumnEncoder {
        let plain: String = columnType.hasSuffix("*/") ? String(columnType.prefix { $0 != "/" }) : columnType
        return Self(quotedName: name, columnType: plain, octets: octets) ?? Self(asBlob: name)
    }

    private init(asBlob name: SQL) {
        (selection, type, storage) = (name, 252, .string(lengthBytes: 4))
        metadata = [4]
    }

    /// The column as a decoder sees it.
    var logged: TableMapColumn? {
        var bytes: ArraySlice<UInt8> = metadata.map { UInt8(truncatingIfNeeded: $0) }[...]
        return try? TableMapColumn(type: type, metadata: &bytes)
    }

    /// Counts the members in `enum('a','b''c')` by the commas outside quotes.
    private static func memberCount(_ columnType: String) -> Int {
        var (count, isQuoted) = (1, false)
        for byte in columnType.utf8 {
            if byte == UInt8(ascii: "'") { isQuoted.toggle() }
            if byte == UInt8(ascii: ","), !isQuoted { count += 1 }
        }
        return count
    }

    /// - Parameter value: The result of ``selection`` in the text protocol.
    /// - Returns: Nil if the value is not of the column's type.
    func encode(_ value: [UInt8]) -> [UInt8]? {
        var text: String { String(decoding: value, as: UTF8.self) }
        switch storage {
        case .bit: return value.count == metadata[1] + metadata[0].signum() ? value : nil
        case .string(let lengthBytes):
            return value.count >> (8 * lengthBytes) == 0 ? Self.littleEndian(value.count, lengthBytes) + value : nil
        case .integer(let bytes): return Int128(text).map { Self.littleEndian($0, bytes) }
        case .float: return Double(text).map { Self.littleEndian(Float($0).bitPattern, 4) }
        case .double: return Double(text).map { Self.littleEndian($0.bitPattern, 8) }
        case .decimal(let precision, let scale): return Self.decimal(text, precision: precision, scale: scale)
        case .year: return UInt16(text).map { Self.littleEndian(max($0, 1900) - 1900, 1) }
        case .date:
            return Self.temporal(text, widths: [15, 4, 5], scale: 0).map { Self.littleEndian($0, 3) }
        case .time(let scale):
            return Self.temporal(text, widths: [10, 6, 6], scale: scale).map { Self.biased($0, 3 + (scale + 1) / 2) }
        case .datetime(let scale):
            // The first field is year * 13 + month.
            guard let year = Int(text.prefix(4)), let month = Int(text.dropFirst(5).prefix(2)) else { return nil }
            let packed = Self.temporal(
                "\(year * 13 + month)\(text.dropFirst(7))", widths: [17, 5, 5, 6, 6], scale: scale)
            return packed.map { Self.biased($0, 5 + (scale + 1) / 2) }
        case .timestamp(let scale):
            return Self.temporal(text, widths: [32], scale: scale).map { Self.bigEndian($0, 4 + (scale + 1) / 2) }
        }
    }

    /// Packs the numbers of a date or time into bit fields of these widths. The fraction follows, two digits per byte.
    private static func temporal(_ text: String, widths: [Int], scale: Int) -> Int? {
        let fields = text.split { !$0.isNumber }.compactMap { UInt32($0) }.map { Int($0) }
        guard fields.count == widths.count + scale.signum() else { return nil }
        var packed = 0
        for (field, width) in zip(fields, widths) { packed = packed << width | field }
        if scale > 0 {
            packed <<= 8 * ((scale + 1) / 2)
            packed |= fields[widths.count] * (scale.isMultiple(of: 2) ? 1 : 10)
        }
        return text.hasPrefix("-") ? 0 &- packed : packed
    }

    /// Stores groups of nine digits in four bytes each (strings/decimal.c, decimal2bin).
    private static func decimal(_ text: String, precision: Int, scale: Int) -> [UInt8]? {
        guard (0...precision).contains(scale) else { return nil }
        var digits = (String(repeating: "0", count: precision) + text.filter(\.isNumber)).suffix(precision)
        let whole = precision - scale
        let fullGroups = [Int](repeating: 9, count: whole / 9 + scale / 9)
        var bytes: [UInt8] = []
        for count in [whole % 9] + fullGroups + [scale % 9] where count > 0 {
            guard let group = Int(digits.prefix(count)) else { return nil }
            bytes += bigEndian(group, min(4, (count + 1) / 2))
            digits = digits.dropFirst(count)
        }
        guard !bytes.isEmpty else { return nil }
        bytes[0] ^= 0x80
        return text.hasPrefix("-") ? bytes.map { ~$0 } : bytes
    }

    /// A signed number with its sign bit inverted, so that the bytes sort like the numbers.
    private static func biased(_ value: Int, _ count: Int) -> [UInt8] {
        bigEndian(value ^ (1 << (8 * count - 1)), count)
    }

    private static func bigEndian(_ value: Int, _ count: Int) -> [UInt8] { littleEndian(value, count).reversed() }

    private static func littleEndian(_ value: some FixedWidthInteger, _ count: Int) -> [UInt8] {
        (0..<count).map { UInt8(truncatingIfNeeded: value >> (8 * $0)) }
    }
}
