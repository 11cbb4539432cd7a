import ClusterCore
import MariaDBClient

/// Reads the `CREATE` statement of a table or sequence, and repairs the literals that `SHOW CREATE` prints inexactly.
package enum ShowCreateTableReader {
    /// A literal in the definition of a `CHAR`, `VARCHAR`, `ENUM` or `SET` column. Names are between backquotes.
    package enum Literal: Equatable {
        case defaultValue(column: SQL)
        /// A member of an ENUM or SET. Assigning `number` to the column selects it.
        case member(column: SQL, number: UInt64)
    }

    package static func read(_ table: SQL, isSequence: Bool, _ session: SQLSession) throws(SQLError) -> String {
        var statement: [UInt8] = []
        try session.stream("SHOW CREATE \(isSequence ? "SEQUENCE" : "TABLE") \(table)") { row in
            if row.count > 1, let bytes = row.bytes(1) { statement = Array(bytes) }
        }
        return try text(of: statement) { literal throws(SQLError) in try value(of: literal, in: table, session) }
    }

    /// The server prints the default of a binary column as raw bytes. Literals that are not valid UTF-8 become hexadecimal.
    /// It also prints four-byte characters in defaults and members as `?`, so `exactValue` is asked for those.
    static func text(
        of statement: [UInt8], exactValue: (Literal) throws(SQLError) -> String?
    ) throws(SQLError) -> String {
        var result: [UInt8] = []
        var rest = statement[...]
        var column: ColumnParseState?
        while let byte = rest.first {
            let start = rest.startIndex
            if byte == UInt8(ascii: "`") {
                skipName(&rest)
                if result.suffix(3).elementsEqual("\n  ".utf8) {
                    column = ColumnParseState(statement[start..<rest.startIndex], rest)
                }
            } else if byte == UInt8(ascii: "'") {
                let value = readLiteral(&rest)
                let literal = column?.literal(after: result, before: rest)
                if String(validating: value, as: UTF8.self) == nil {
                    result += SQL(bytes: value).text.utf8
                    continue
                }
                if value.contains(UInt8(ascii: "?")), let literal, let exact = try exactValue(literal),
                    exact.unicodeScalars.contains(where: { $0.value > 0xFFFF })
                {
                    result += SQL(literal: exact).text.utf8
                    continue
                }
            } else if rest.removeFirst() == UInt8(ascii: "\n") {
                column = nil
            }
            result += statement[start..<rest.startIndex]
        }
        return String(decoding: result, as: UTF8.self)
    }

    /// Tracks which literal of a column definition the parser has reached.
    private struct ColumnParseState {
        private let name: SQL
        private let isSet: Bool
        private var isInMembers: Bool
        private var members: UInt64 = 0

        /// - Returns: nil for a type whose literals are printed exactly.
        init?(_ name: ArraySlice<UInt8>, _ definition: ArraySlice<UInt8>) {
            guard
                let type = [" enum(", " set(", " char(", " varchar("].first(where: { definition.starts(with: $0.utf8) })
            else { return nil }
            self.name = SQL(unchecked: String(decoding: name, as: UTF8.self))
            isSet = type == " set("
            isInMembers = isSet || type == " enum("
        }

        mutating func literal(after head: [UInt8], before rest: ArraySlice<UInt8>) -> Literal? {
            guard isInMembers else {
                return head.suffix(9).elementsEqual(" DEFAULT ".utf8) ? .defaultValue(column: name) : nil
            }
            isInMembers = rest.first == UInt8(ascii: ",")
            members += 1
            return .member(column: name, number: isSet ? 1 << (members - 1) : members)
        }
    }

    /// Reads a literal's exact value from the table.
    package static func value(of literal: Literal, in table: SQL, _ session: SQLSession) throws(SQLError) -> String? {
        switch literal {
        case .defaultValue(let column):
            // The join yields a row even if the table is empty.
            return try session.query(
                """
                SELECT CONVERT(DEFAULT(\(column)) USING utf8mb4) FROM (SELECT 1) one \
                LEFT JOIN (SELECT \(column) FROM \(table) LIMIT 0) nothing ON TRUE
                """
            ).scalar
        case .member(let column, let number):
            try session.query(
                """
                BEGIN NOT ATOMIC DECLARE v TYPE OF \(table).\(column) DEFAULT \(number); \
                SET @wolfscale_member = CONVERT(v USING utf8mb4); END
                """)
            return try session.query("SELECT @wolfscale_member").scalar
        }
    }

    /// Consumes a name with its backquotes.
    private static func skipName(_ rest: inout ArraySlice<UInt8>) {
        while rest.first == UInt8(ascii: "`") {
            rest = rest.dropFirst().drop { $0 != UInt8(ascii: "`") }.dropFirst()
        }
    }

    /// Consumes a literal with its quotes, and returns its value.
    private static func readLiteral(_ rest: inout ArraySlice<UInt8>) -> [UInt8] {
        let escapes: [UInt8: UInt8] = [
            UInt8(ascii: "0"): 0, UInt8(ascii: "n"): 10, UInt8(ascii: "r"): 13, UInt8(ascii: "Z"): 26,
        ]
        let quote = rest.removeFirst()
        var value: [UInt8] = []
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: "\\"), let next = rest.popFirst() {
                value.append(escapes[next] ?? next)
            } else if byte != quote {
                value.append(byte)
            } else if rest.first == quote {
                value.append(rest.removeFirst())
            } else {
                break
            }
        }
        return value
    }
}
