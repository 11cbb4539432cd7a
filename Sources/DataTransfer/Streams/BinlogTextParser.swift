import ClusterCore
import Foundation

/// Parses the output of `mariadb-binlog` incrementally into executable steps.
///
/// Each statement ends with the delimiter `/*!*/;`. The comments before it name its transaction and the tables of its
/// rows.
package struct BinlogTextParser {
    package enum Step: Equatable, Sendable {
        /// A transaction begins. `isDefinition` marks a DDL statement, which commits implicitly.
        case begin(GTID, isDefinition: Bool)
        /// A statement that sets session state for the statements after it.
        case setting([UInt8])
        case use(database: String, statement: [UInt8])
        case statement([UInt8])
        /// A BINLOG statement that changes rows in these databases.
        case rows([UInt8], databases: Set<ExactText>)
        case end
        /// The source server rolled the transaction back.
        case undone
    }

    private static let delimiter = Array("/*!*/;\n".utf8)
    private static let tableMapCommentBytesMax: Int = 1_024
    private var buffer: [UInt8] = []
    /// The offset of the first unparsed byte in `buffer`.
    private var start = 0
    /// The offset up to which `buffer` has been searched for a delimiter, or for the end of a comment, without success.
    private var searched = 0
    private var steps: [Step] = []
    private var nextStep = 0
    private var isInTransaction = false
    private var isInGroup = false
    private var hasBegun = false
    /// The databases that the Table_map comments before the next statement name.
    private var databases: Set<ExactText> = []

    /// Splits the oversized BINLOG statement that is being parsed; nil outside one.
    private var rows: BinlogStatementSplitter?
    /// Whether the parser is inside the quoted base64 text of an oversized BINLOG statement.
    private var isInRows = false
    private var isFragment = false
    private let pieceBytesMax: Int

    /// - Parameter pieceBytesMax: Longer BINLOG statements are split, so that each fits into a packet and into memory.
    package init(pieceBytesMax: Int = 8 << 20) { self.pieceBytesMax = pieceBytesMax }

    package mutating func feed(_ bytes: [UInt8]) {
        if start > 0, start == buffer.count || start > 1 << 20 {
            buffer.removeFirst(start)
            (start, searched) = (0, searched - start)
        }
        buffer += bytes
    }

    /// The next step; nil if more input is needed.
    package mutating func next() -> Step? {
        while nextStep == steps.count {
            steps.removeAll(keepingCapacity: true)
            nextStep = 0
            if isInRows {
                guard readRows() else { return nil }
            } else if let first = buffer[start...].first, first == UInt8(ascii: "#") || first == UInt8(ascii: "\n") {
                guard readComment() else { return nil }
            } else if let part = nextPart() {
                read(part)
            } else if !beginRows() {
                return nil
            }
        }
        defer { nextStep += 1 }
        return steps[nextStep]
    }

    /// The text before the next delimiter.
    private mutating func nextPart() -> [UInt8]? {
        // Search for the delimiter's `!`, which is rare because most of the input is base64.
        let (delimiter, mark) = (Self.delimiter, 2)
        var index = max(searched, start) + mark
        var found: Int?
        while found == nil, index + delimiter.count - mark <= buffer.count {
            guard let next = buffer[index...].firstIndex(of: delimiter[mark]) else { break }
            let end = next - mark + delimiter.count
            if end <= buffer.count, buffer[next - mark..<end].elementsEqual(delimiter), !isInsideSchemaName(next) {
                found = next - mark
            }
            index = next + 1
        }
        guard let end = found else {
            searched = max(start, buffer.count - Self.delimiter.count)
            return nil
        }
        let part = Array(buffer[start..<end])
        start = end + Self.delimiter.count
        searched = start
        return part
    }

    private func isInsideSchemaName(_ offset: Int) -> Bool {
        buffer[start...].starts(with: "use `".utf8) && Self.hasOpenBacktick(buffer[start..<offset])
    }

    private static func hasOpenBacktick(_ text: some Collection<UInt8>) -> Bool {
        !text.count { $0 == UInt8(ascii: "`") }.isMultiple(of: 2)
    }

    /// Consumes a comment or an empty line. Comments quote names and statements, so they may contain the delimiter.
    ///
    /// - Returns: Whether the comment was complete.
    private mutating func readComment() -> Bool {
        while let end = buffer[max(searched, start)...].firstIndex(of: UInt8(ascii: "\n")) {
            searched = end + 1
            if Self.endsInsideName(comment: buffer[start..<end]) { continue }
            read(comment: String(decoding: buffer[start..<end], as: UTF8.self))
            start = searched
            return true
        }
        searched = buffer.count
        return false
    }

    /// Whether a comment continues on the next line. `mariadb-binlog` prints the line breaks in a table's name as they
    /// are, so the rest of the name looks like SQL.
    package static func endsInsideName(comment: some Collection<UInt8>) -> Bool {
        comment.count <= tableMapCommentBytesMax && comment.first == UInt8(ascii: "#")
            && !comment.starts(with: "#Q>".utf8)
            && comment.drop { $0 != UInt8(ascii: "\t") }.starts(with: "\tTable_map: `".utf8)
            && hasOpenBacktick(comment)
    }

    // MARK: Parsing one statement

    private mutating func read(_ part: [UInt8]) {
        // Only the delimiter remains of a BINLOG statement that was split.
        if part.isEmpty { return }
        defer { if rows == nil { databases = [] } }
        guard hasBegun else {
            // Skip the text before the first delimiter, which holds settings for the command-line client.
            hasBegun = true
            return
        }
        let isQuery = part.last == UInt8(ascii: "\n")
        let text = isQuery ? Array(part.dropLast()) : part
        let head = String(decoding: text.prefix(60), as: UTF8.self)
        // Skip the client's character set command, and GTID settings, because this cluster assigns its own GTIDs.
        if !isQuery, head.hasPrefix("/*") { return }
        if rows != nil, head.hasPrefix("BINLOG @binlog_fragment") { return endRows() }
        if head.hasPrefix("BINLOG ") {
            // A BINLOG statement without tables carries the format description event.
            return steps.append(databases.isEmpty && !isInGroup ? .setting(text) : .rows(text, databases: databases))
        }
        switch head {
        case "START TRANSACTION", "BEGIN": isInTransaction = true
        case "COMMIT": end(.end)
        case "ROLLBACK": if isInGroup { end(.undone) }
        default:
            if text.starts(with: "use `".utf8), !isQuery {
                let name = String(decoding: text.dropFirst(5).dropLast(), as: UTF8.self)
                steps.append(.use(database: name.fields(separatedBy: "``").joined(separator: "`"), statement: text))
            } else if isQuery {
                steps.append(.statement(text))
                if !isInTransaction { end(.end) }
            } else {
                steps.append(.setting(text))
            }
        }
    }

    // MARK: Oversized BINLOG statements

    /// Starts to split an oversized `BINLOG '…'`. From 256 MB on, it is printed as `SET @binlog_fragment_0 ='…'`, the
    /// same with 1, and `BINLOG @binlog_fragment_0, …`.
    ///
    /// - Returns: Whether parsing can continue without more input.
    private mutating func beginRows() -> Bool {
        guard hasBegun, buffer.count - start > pieceBytesMax else { return false }
        let head = buffer[start...].prefix(40)
        guard head.starts(with: "BINLOG '".utf8) || head.starts(with: "SET @binlog_fragment_".utf8),
            let quote = head.firstIndex(of: UInt8(ascii: "'"))
        else { return !steps.isEmpty }
        start = quote + 1
        isInRows = true
        if rows == nil { rows = BinlogStatementSplitter(bytesMax: pieceBytesMax) }
        isFragment = head.first == UInt8(ascii: "S")
        return true
    }

    /// Passes the buffered base64 text to the splitter. Returns false if more input is needed.
    private mutating func readRows() -> Bool {
        guard start < buffer.count else { return false }
        let quote = buffer[start...].firstIndex(of: UInt8(ascii: "'"))
        let end = quote ?? buffer.count
        for text in rows?.add(buffer[start..<end]) ?? [] { steps.append(.rows(text, databases: databases)) }
        start = quote.map { $0 + 1 } ?? end
        searched = start
        if quote != nil {
            isInRows = false
            if !isFragment { endRows() }
        }
        return true
    }

    private mutating func endRows() {
        if let text = rows?.finish() { steps.append(.rows(text, databases: databases)) }
        (rows, databases) = (nil, [])
    }

    private mutating func end(_ step: Step) {
        steps.append(step)
        (isInTransaction, isInGroup) = (false, false)
    }

    private mutating func read(comment line: String) {
        // An event's header comment looks like `#261217 21:08:59 server id 1  end_log_pos 5120 CRC32 0xc4f4bfcf`, a
        // tab, and `GTID 0-1-35 trans`.
        guard !line.hasPrefix("#Q>"), line.contains("server id "), let tab = line.firstIndex(of: "\t") else { return }
        let event = line[tab...].dropFirst()
        if event.hasPrefix("GTID ") {
            let words = event.split(separator: " ")
            guard words.count > 1, let gtid = GTID(words[1]) else { return }
            (isInTransaction, isInGroup) = (false, true)
            steps.append(.begin(gtid, isDefinition: words.dropFirst(2).contains("ddl")))
        } else if let text = String(event).after(prefix: "Table_map: `"), let name = Self.name(in: text) {
            databases.insert(name.exact)
        }
    }

    /// Reads an identifier up to its closing backtick. Backticks within it are doubled.
    private static func name(in text: String) -> String? {
        var name = ""
        var rest: Substring.UnicodeScalarView = text[...].unicodeScalars
        while let end = rest.firstIndex(of: "`") {
            name.unicodeScalars += rest[..<end]
            rest = rest[rest.index(after: end)...]
            guard rest.first == "`" else { return name }
            name += "`"
            rest = rest.dropFirst()
        }
        return nil
    }
}

/// Splits a BINLOG statement that is too long for a packet into several.
///
/// Its text is a sequence of base64-encoded binlog events: first the Table_map events, which each new statement
/// repeats, and then the row events.
struct BinlogStatementSplitter {
    private let bytesMax: Int
    /// The unprocessed base64 text, starting at an event boundary and without line breaks.
    private var text: [UInt8] = []
    private var tables: [UInt8] = []
    private var rows: [UInt8] = []

    private static let lineBreak = UInt8(ascii: "\n")
    private static let tableMap: UInt8 = 19
    /// The number of base64 characters that cover an event's type and length fields.
    private static let headCharacters = 20

    init(bytesMax: Int) { self.bytesMax = bytesMax }

    /// Consumes more base64 text, and returns the BINLOG statements that are full.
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

    /// Returns a final BINLOG statement with the remaining row events, if there are any.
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
