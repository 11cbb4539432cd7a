import Foundation

/// Makes several BINLOG statements of one that is too long for a packet.
///
/// The text is a row of binlog events, each in base 64. First come the descriptions of the tables (Table_map), which each new
/// statement needs again, and then the rows.
struct RowsSplitter {
    private let bytesMax: Int
    /// From the beginning of an event on, without line breaks.
    private var text: [UInt8] = []
    private var tables: [UInt8] = []
    private var rows: [UInt8] = []

    private static let lineBreak = UInt8(ascii: "\n")
    private static let tableMap: UInt8 = 19
    /// So many characters hold an event's type and length.
    private static let headCharacters = 20

    init(bytesMax: Int) { self.bytesMax = bytesMax }

    /// - Returns: statements that are complete.
    mutating func add(_ part: ArraySlice<UInt8>) -> [[UInt8]] {
        text += part.lazy.filter { $0 != Self.lineBreak }
        var statements: [[UInt8]] = []
        var start = 0
        while let (type, count) = head(at: start), start + count <= text.count {
            let event = text[start..<start + count]
            start += count
            if type == Self.tableMap {
                tables += event
                tables.append(Self.lineBreak)
                continue
            }
            if !rows.isEmpty, rows.count + count > bytesMax { statements.append(takeStatement()) }
            rows += event
            rows.append(Self.lineBreak)
        }
        text.removeFirst(start)
        return statements
    }

    /// The last one.
    mutating func finish() -> [UInt8]? { rows.isEmpty ? nil : takeStatement() }

    private mutating func takeStatement() -> [UInt8] {
        defer { rows.removeAll(keepingCapacity: true) }
        return Array("BINLOG '\n".utf8) + tables + rows + [UInt8(ascii: "'")]
    }

    /// The event's type, and its length in characters.
    private func head(at start: Int) -> (type: UInt8, count: Int)? {
        guard start + Self.headCharacters <= text.count,
            let head = Data(base64Encoded: Data(text[start..<start + Self.headCharacters]))
        else { return nil }
        let bytes = (9..<13).reduce(0) { $0 | Int(head[$1]) << (($1 - 9) * 8) }
        return (head[4], (bytes + 2) / 3 * 4)
    }
}
