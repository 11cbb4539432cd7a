import ClusterCore
import Cryptography
import Foundation
import MariaDBClient
import MariaDBWire
import Platform

/// A column as the server defines it. It adds what the binlog lacks: the name, the sign and the character set.
package struct TableColumnDefinition: Sendable {
    package var name: String
    /// The column's `DATA_TYPE` in `information_schema`, such as `int`.
    package var dataType: String
    /// The column's `COLUMN_TYPE` in `information_schema`, such as `int(10) unsigned`.
    package var columnType = ""
    var characterSet: String?
    package var octets = 0
    /// MariaDB 11.8 omits generated columns, virtual or stored, from the row images of updates and deletes.
    package var isGenerated = false

    /// Values longer than this are compared by their SHA-256 digest instead of as SQL literals.
    private static let literalBytesMax = 3_072
    private static let displayedCharactersMax = 200

    package init(name: String, dataType: String) { (self.name, self.dataType) = (name, dataType) }

    /// Reads a table's columns, in the order of its row images. Empty if the table does not exist. Blocks.
    package static func read(of table: TableName, _ session: SQLSession) throws(SQLError) -> [TableColumnDefinition] {
        try session.query(
            """
            SELECT COLUMN_NAME, DATA_TYPE, COLUMN_TYPE, CHARACTER_SET_NAME, CHARACTER_OCTET_LENGTH, EXTRA \
            FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = \(value: table.schema) \
            AND TABLE_NAME = \(value: table.name) ORDER BY ORDINAL_POSITION
            """
        ).rows.map { row in
            var column: TableColumnDefinition = TableColumnDefinition(name: row[0] ?? "", dataType: row[1] ?? "")
            (column.columnType, column.characterSet) = (row[2] ?? "", row[3])
            column.octets = row[4].flatMap { Int($0) } ?? 0
            column.isGenerated = row[5]?.contains(" GENERATED") == true
            return column
        }
    }

    package var quotedName: SQL { SQL(identifier: name) }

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
    private func padded(_ bytes: [UInt8]) -> [UInt8] {
        let length: Int =
            switch dataType {
            case "binary": octets
            case "uuid", "inet6": 16
            case "inet4": 4
            default: 0
            }
        return bytes + [UInt8](repeating: 0, count: max(0, length - bytes.count))
    }

    // MARK: Displaying

    package func display(_ value: BinlogColumnValue) -> String {
        switch value {
        case .null: "NULL"
        case .omitted: "?"
        case .integer(let signed, let unsigned):
            if dataType.isEmpty, signed < 0 {
                "\(signed) (\(unsigned))"
            } else {
                columnType.contains("unsigned") ? "\(unsigned)" : "\(signed)"
            }
        case .unsigned(let number): display(number)
        case .decimal(let text): text
        case .float(let number): "\(number)"
        case .double(let number): "\(number)"
        case .temporal(let text): "'\(text)'"
        case .bytes(let bytes): display(padded(bytes))
        }
    }

    /// An expression for the column's value, whose result ``display(selected:)`` takes.
    package var selection: SQL {
        guard loggedKind == .string else { return loggedKind == .bit ? "CAST(\(quotedName) AS UNSIGNED)" : quotedName }
        return "LEFT(CAST(\(quotedName) AS BINARY), \(4 * Self.displayedCharactersMax + 4))"
    }

    package func display(selected bytes: [UInt8]?) -> String {
        guard let bytes else { return "NULL" }
        let text = String(decoding: bytes, as: UTF8.self)
        switch loggedKind {
        case .string, nil: return display(bytes)
        case .integer, .float, .double, .decimal, .bit, .year: return text
        case .date, .time, .datetime, .timestamp, .enumeration, .set: return Self.display(text: text)
        }
    }

    private func display(_ number: UInt64) -> String {
        guard dataType == "enum" || dataType == "set" else { return "\(number)" }
        let members = members.enumerated().filter { index, _ in
            dataType == "set" ? number >> index & 1 == 1 : number == index + 1
        }
        return members.isEmpty && number > 0
            ? "\(number)" : Self.display(text: members.map(\.element).joined(separator: ","))
    }

    /// The values of an ENUM or SET, parsed from a column type such as `enum('a','it''s')`.
    private var members: [String] {
        var members: [String] = []
        let parts = columnType.fields(separatedBy: "'")
        for index in stride(from: 1, to: parts.count, by: 2) {
            let start = parts[index - 1].isEmpty ? members.popLast().map { $0 + "'" } : nil
            members.append((start ?? "") + parts[index])
        }
        return members
    }

    private func display(_ bytes: [UInt8]) -> String {
        let head = Array(bytes.prefix(4 * Self.displayedCharactersMax + 4))
        switch dataType {
        case "uuid" where bytes.count == 16:
            return "'" + [0..<4, 4..<6, 6..<8, 8..<10, 10..<16].map { bytes[$0].hex }.joined(separator: "-") + "'"
        case "inet6" where bytes.count == 16:
            return "'" + (0..<8).map { bytes[2 * $0..<2 * $0 + 2].hex }.joined(separator: ":") + "'"
        case "inet4": return "'" + bytes.map { "\($0)" }.joined(separator: ".") + "'"
        default: break
        }
        if let text = text(head) { return Self.display(text: text) }
        let count = Self.displayedCharactersMax / 2
        return (characterSet.map { "_\($0) " } ?? "") + "X'\(head.prefix(count).hex)'" + (head.count > count ? "…" : "")
    }

    private func text(_ bytes: [UInt8]) -> String? {
        switch characterSet {
        case "utf8", "utf8mb3", "utf8mb4": String(decoding: bytes, as: UTF8.self)
        case "latin1": String(bytes: bytes, encoding: .windowsCP1252)
        case "ucs2", "utf16": String(bytes: bytes, encoding: .utf16BigEndian)
        case "utf16le": String(bytes: bytes, encoding: .utf16LittleEndian)
        case "utf32": String(bytes: bytes, encoding: .utf32BigEndian)
        case nil where dataType.isEmpty: String(validating: bytes, as: UTF8.self)
        default: bytes.allSatisfy { (0x20..<0x7F).contains($0) } ? String(decoding: bytes, as: UTF8.self) : nil
        }
    }

    private static func display(text: String) -> String {
        let escaped: String = String(SQL(literal: text).text.unicodeScalars.dropFirst().dropLast())
        return "'\(escaped.shortened(to: displayedCharactersMax))'"
    }
}
