import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import MariaDBWire
import Platform

/// Formats a column's values for a DBA who reviews orphans.
extension TableColumnDefinition {
    private static let displayedCharactersMax: Int = 200

    func display(_ value: BinlogColumnValue) -> String {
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
    var displaySelection: SQL {
        guard loggedKind == .string else { return loggedKind == .bit ? "CAST(\(quotedName) AS UNSIGNED)" : quotedName }
        return "LEFT(CAST(\(quotedName) AS BINARY), \(4 * Self.displayedCharactersMax + 4))"
    }

    func display(selected bytes: [UInt8]?) -> String {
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
