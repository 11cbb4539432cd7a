/// A statement's unquoted words, parameter count and classification.
public struct SQLText {
    public let summary: StatementSummary
    /// The statement's words in upper case and in order, without quoted names and strings.
    public private(set) var words: [String] = []
    /// The number of `?` placeholders.
    public private(set) var parameterCount = 0

    public var firstWord: String? { words.first }

    public init(_ sql: String, dialect: SQLDialect) {
        var sql = sql
        var words: [String] = []
        var marks = 0
        summary = sql.withUTF8 { utf8 in
            let bytes = UnsafeRawBufferPointer(utf8)
            var lexer = SQLLexer(bytes, dialect: dialect)
            while let token = lexer.next() {
                if token.kind == .symbol(UInt8(ascii: "?")) { marks += 1 }
                guard token.kind == .word else { continue }
                words.append(String(decoding: bytes[token.range], as: UTF8.self).uppercased())
            }
            return StatementClassifier.summarize(bytes, dialect: dialect)
        }
        self.words = words
        parameterCount = marks
    }
}
