import ClusterCore
import MariaDBClient

/// Reads the `CREATE` statement of a table or sequence.
package enum CreateTableStatement {
    /// - Parameter table: Its name, between backquotes.
    package static func read(_ table: String, isSequence: Bool, _ session: SQLSession) throws(SQLError) -> String {
        var statement: [UInt8] = []
        try session.stream("SHOW CREATE \(isSequence ? "SEQUENCE" : "TABLE") \(table)") { row in
            if row.count > 1, let bytes = row.bytes(1) { statement = Array(bytes) }
        }
        return text(of: statement)
    }

    /// The server prints the default of a binary column as raw bytes. Literals that are not valid UTF-8 become hexadecimal.
    static func text(of statement: [UInt8]) -> String {
        if let text = String(validating: statement, as: UTF8.self) { return text }
        var result: [UInt8] = []
        var rest = statement[...]
        var isInName = false
        while let byte = rest.first {
            if byte == UInt8(ascii: "`") { isInName.toggle() }
            guard byte == UInt8(ascii: "'"), !isInName else {
                result.append(rest.removeFirst())
                continue
            }
            let start = rest.startIndex
            let value = readLiteral(&rest)
            if String(validating: value, as: UTF8.self) == nil {
                result += "X'\(value.hex)'".utf8
            } else {
                result += statement[start..<rest.startIndex]
            }
        }
        return String(decoding: result, as: UTF8.self)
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
