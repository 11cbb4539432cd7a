import ClusterCore
import NIOCore
import Statements

/// The words of a logged statement, in lower case.
struct SQLWords {
    private var scanner: SQLScanner
    private let start: ByteBufferView.Index

    init(_ text: ByteBufferView, sqlMode: UInt64) {
        scanner = SQLScanner(Array(text), dialect: SQLDialect(sqlMode: sqlMode))
        start = text.startIndex
        wordStart = start
    }

    /// Where the last word begins.
    private(set) var wordStart: ByteBufferView.Index
    /// The index just after the last token read.
    var index: ByteBufferView.Index { start + scanner.position }

    /// - Parameter skippingOthers: Whether to skip symbols, literals and quoted names to reach the next word.
    mutating func next(skippingOthers: Bool = false) -> String? {
        while skippingOthers, take({ $0 != .word }) != nil {}
        guard let token = take({ $0 == .word }) else { return nil }
        wordStart = start + token.range.lowerBound
        return scanner.text(of: token).lowercased()
    }

    /// Skips `word` if it comes next, and returns whether it did.
    @discardableResult
    mutating func skip(_ word: String) -> Bool {
        var ahead = self
        guard ahead.next() == word else { return false }
        self = ahead
        return true
    }

    /// Skips this symbol if it comes next, and returns whether it did.
    mutating func skip(symbol sign: Unicode.Scalar) -> Bool { take { $0 == .symbol(UInt8(ascii: sign)) } != nil }

    /// Skips an option's string value: `= '…'`.
    mutating func skipString() -> Bool {
        _ = skip(symbol: "=")
        return take { $0 == .string } != nil
    }

    /// The next name, in quotes or without; nil if something else comes.
    mutating func name() -> String? { take { [.word, .number, .quotedName, .string].contains($0) }.map(scanner.text) }

    /// Reads `table` or `schema.table`.
    mutating func tableName(in schema: String) -> TableName? {
        guard let first = name() else { return nil }
        guard skip(symbol: "."), let second = name() else { return TableName(schema: schema, name: first) }
        return TableName(schema: first, name: second)
    }

    private mutating func take(_ isWanted: (SQLToken.Kind) -> Bool) -> SQLToken? {
        var ahead = scanner
        guard let token = ahead.next(), isWanted(token.kind) else { return nil }
        scanner = ahead
        return token
    }
}
