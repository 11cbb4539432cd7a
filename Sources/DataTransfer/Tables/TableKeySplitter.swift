import ClusterCore
import Foundation
import MariaDBClient

/// Divides a large table into slices that several sessions can read at once, without scanning it.
///
/// It interpolates between the lowest and the highest value of the primary key's first column. Unevenly spread keys
/// give uneven slices, so there are many more slices than sessions.
package struct TableKeySplitter {
    private let column: TableColumnDefinition
    private let source: SQL

    private static let sliceBytes: UInt64 = 2 << 20
    private static let slicesMax: UInt64 = 1_024
    /// Each lookup of a bound costs about ten page reads, for the optimiser's estimate.
    private static let lookupsMax: Int = 128
    /// How many bytes of a string are interpolated, after those that all values share.
    private static let stringDigits: Int = 3

    /// The number of slices for a table of this size.
    package static func sliceCount(forBytes bytes: UInt64) -> Int { Int(max(1, min(bytes / sliceBytes, slicesMax))) }

    /// Nil for a table that cannot be read in the order of a primary key.
    package init?(_ table: TableDefinition) {
        guard let key = table.rangeKey, !key.hasPrefix, let first = key.columns.first else { return nil }
        column = table.columns[first]
        source = "FROM \(table.name.quoted) FORCE INDEX (PRIMARY)"
    }

    /// Ascending values of the key's first column, fewer than `slices`; none if its type cannot be interpolated.
    ///
    /// - Parameters:
    ///   - value: The expression that reads the column.
    ///   - literal: Turns a result of that expression, or a number, into SQL.
    package func bounds(slices: Int, reading value: SQL, literal: ([UInt8]) -> SQL, _ session: SQLSession)
        throws(SQLError) -> [[UInt8]]
    {
        guard slices > 1 else { return [] }
        let name: SQL = column.quotedName
        func fractions(_ count: Int) -> [Double] { (1..<count).map { Double($0) / Double(count) } }
        // Numbers need no lookup. The server would read a small number as a year of this century.
        if column.family == .exactNumber, column.dataType != "year" {
            var seen: Set<SQL> = []
            return try probes(at: fractions(slices), session).filter { seen.insert($0).inserted }.map {
                Array($0.text.utf8)
            }
        }
        var bounds: [[UInt8]] = []
        for probe in try probes(at: fractions(min(slices, Self.lookupsMax)), session) {
            // Only the server knows the order of the keys. Slices would overlap if a bound were below the previous one.
            let above: SQL = bounds.last.map { " AND \(name) > \(literal($0))" } ?? ""
            var found: [UInt8]?
            try session.stream("SELECT \(value) \(source) WHERE \(name) >= \(probe)\(above) ORDER BY \(name) LIMIT 1") {
                found = $0.copiedValues[0]
            }
            if let found { bounds.append(found) }
        }
        return bounds
    }

    private func probes(at fractions: [Double], _ session: SQLSession) throws(SQLError) -> [SQL] {
        let name: SQL = column.quotedName
        switch column.family {
        case .exactNumber: return Self.numbers(between: try extremes(of: name, session), at: fractions)
        case .temporal where column.dataType != "time":
            return Self.numbers(between: try extremes(of: "TO_SECONDS(\(name))", session), at: fractions).map {
                "FROM_DAYS(\($0) DIV 86400) + INTERVAL (\($0) MOD 86400) SECOND"
            }
        case .shortString where column.characterSet == nil:
            let ends: [[UInt8]] = try extremes(of: name, session)
            return Self.strings(between: ends, of: 0...255, at: fractions).map { SQL(bytes: $0) }
        case .shortString:
            var ends: [[UInt8]] = try extremes(of: "CAST(CONVERT(\(name) USING ascii) AS BINARY)", session)
            // Most collations ignore case.
            if ends.count == 2, ends[1].lexicographicallyPrecedes(ends[0]) {
                ends = ends.map { Array(String(decoding: $0, as: UTF8.self).uppercased().utf8) }
            }
            return Self.strings(between: ends, of: 32...126, at: fractions).map {
                SQL(value: String(decoding: $0, as: UTF8.self))
            }
        case .temporal, .floatingPoint, .bit, .blob, .enumeration, .address, .other: return []
        }
    }

    /// The expression's values in the first row and in the last one, without NULL.
    private func extremes(of expression: SQL, _ session: SQLSession) throws(SQLError) -> [[UInt8]] {
        var values: [[UInt8]?] = []
        for direction: SQL in ["ASC", "DESC"] {
            try session.stream("SELECT \(expression) \(source) ORDER BY \(column.quotedName) \(direction) LIMIT 1") {
                values += $0.copiedValues
            }
        }
        return values.compactMap(\.self)
    }

    private static func numbers(between texts: [[UInt8]], at fractions: [Double]) -> [SQL] {
        let ends: [Double] = texts.compactMap { Double(String(decoding: $0, as: UTF8.self)) }
        guard ends.count == 2 else { return [] }
        return fractions.map { SQL(unchecked: String(format: "%.0f", ends[0] + (ends[1] - ends[0]) * $0)) }
    }

    /// Treats the bytes after the common prefix as the digits of a number.
    private static func strings(between ends: [[UInt8]], of alphabet: ClosedRange<UInt8>, at fractions: [Double])
        -> [[UInt8]]
    {
        guard ends.count == 2 else { return [] }
        let prefix: [UInt8] = zip(ends[0], ends[1]).prefix { $0 == $1 }.map(\.0)
        let numbers: [Int] = ends.map { end in
            let digits: [UInt8] = end.dropFirst(prefix.count) + [UInt8](repeating: 0, count: stringDigits)
            return digits.prefix(stringDigits).reduce(0) { number, byte in
                let digit: UInt8 = min(max(byte, alphabet.lowerBound), alphabet.upperBound) - alphabet.lowerBound
                return number * alphabet.count + Int(digit)
            }
        }
        return fractions.map { fraction in
            var number: Int = numbers[0] + Int(Double(numbers[1] - numbers[0]) * fraction)
            var digits: [UInt8] = []
            for _ in 0..<stringDigits {
                digits.append(alphabet.lowerBound + UInt8(number % alphabet.count))
                number /= alphabet.count
            }
            return prefix + digits.reversed()
        }
    }
}
