/// An SQL token, as a byte range of its statement. Comments and whitespace are never tokens.
public struct SQLToken {
    public enum Kind: Equatable {
        /// An unquoted word: a keyword or a name.
        case word
        /// A name in backticks, or in double quotes under ANSI_QUOTES.
        case quotedName
        case string
        case number
        /// `@name`, `@'name'`.
        case userVariable
        /// `@@name`; `@@session.name` is one token.
        case systemVariable
        case symbol(UInt8)
        /// Where an executable comment (`/*! … */`, `/*M! … */`) begins: what follows depends on the server's version.
        case executableComment
        /// An unterminated string, quoted name or comment.
        case broken
    }

    public var kind: Kind
    public var range: Range<Int>
}

/// The `sql_mode` flags that change the meaning of quotes and backslashes. The server reports them in every response.
public struct SQLDialect: OptionSet, Hashable, Sendable {
    public let rawValue: UInt8
    @inlinable public init(rawValue: UInt8) { self.rawValue = rawValue }
    @inlinable public static var ansiQuotes: SQLDialect { SQLDialect(rawValue: 1) }
    @inlinable public static var noBackslashEscapes: SQLDialect { SQLDialect(rawValue: 2) }

    /// - Parameter bits: `sql_mode` as the bit mask in the binary log (sql/sql_class.h).
    public init(sqlMode bits: UInt64) {
        self = []
        if bits & 4 != 0 { insert(.ansiQuotes) }
        if bits & 1 << 20 != 0 { insert(.noBackslashEscapes) }
    }

    /// - Parameter sqlMode: The comma-separated value of `@@sql_mode`.
    public init(sqlMode: String) {
        self = []
        let modes = sqlMode.uppercased().split(separator: ",")
        if modes.contains("ANSI_QUOTES") { insert(.ansiQuotes) }
        if modes.contains("NO_BACKSLASH_ESCAPES") { insert(.noBackslashEscapes) }
    }
}

/// Cuts a statement into tokens the way MariaDB's lexer does (sql/sql_lex.cc), for ASCII-compatible character sets.
///
/// It knows no grammar. It never reads past its bytes, whatever they are.
struct SQLLexer {
    private let bytes: UnsafeRawBufferPointer
    private let dialect: SQLDialect
    fileprivate(set) var position = 0
    fileprivate var executableDepth = 0

    init(_ bytes: UnsafeRawBufferPointer, dialect: SQLDialect) {
        self.bytes = bytes
        self.dialect = dialect
    }

    /// The next token; nil at the end.
    mutating func next() -> SQLToken? {
        if let broken = skipBlanks() { return broken }
        guard position < bytes.count else { return nil }
        let start = position
        let byte = bytes[start]
        switch byte {
        case UInt8(ascii: "'"): return quoted(byte, .string)
        case UInt8(ascii: "\""): return quoted(byte, dialect.contains(.ansiQuotes) ? .quotedName : .string)
        case UInt8(ascii: "`"): return quoted(byte, .quotedName)
        case UInt8(ascii: "@"): return variable()
        case UInt8(ascii: "0")...UInt8(ascii: "9"): return numberOrWord()
        case _ where Self.isWordByte(byte): return word()
        default:
            position += 1
            return SQLToken(kind: .symbol(byte), range: start..<position)
        }
    }

    func peek(_ offset: Int = 0) -> UInt8? { position + offset < bytes.count ? bytes[position + offset] : nil }

    /// Skips whitespace and comments. Returns a token for an executable or unterminated comment.
    private mutating func skipBlanks() -> SQLToken? {
        while let byte = peek() {
            switch byte {
            case 0x09...0x0D, 0x20: position += 1
            case UInt8(ascii: "#"): skipLine()
            case UInt8(ascii: "-"):
                // Two hyphens begin a comment only before a space or control character, or at the end.
                guard peek(1) == UInt8(ascii: "-"), (peek(2) ?? 0x20) <= 0x20 else { return nil }
                skipLine()
            case UInt8(ascii: "/"):
                guard peek(1) == UInt8(ascii: "*") else { return nil }
                if let token = skipComment() { return token }
            case UInt8(ascii: "*"):
                // The end of an executable comment, whose inside is scanned as a part of the statement.
                guard executableDepth > 0, peek(1) == UInt8(ascii: "/") else { return nil }
                executableDepth -= 1
                position += 2
            default: return nil
            }
        }
        return nil
    }

    private mutating func skipLine() {
        while let byte = peek(), byte != 0x0A { position += 1 }
    }

    private mutating func skipComment() -> SQLToken? {
        let start = position
        let isExecutable =
            peek(2) == UInt8(ascii: "!") || (peek(2) == UInt8(ascii: "M") && peek(3) == UInt8(ascii: "!"))
        if isExecutable {
            executableDepth += 1
            position += peek(2) == UInt8(ascii: "!") ? 3 : 4
            while let byte = peek(), (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) { position += 1 }
            return SQLToken(kind: .executableComment, range: start..<position)
        }
        position += 2
        while let byte = peek() {
            if byte == UInt8(ascii: "*"), peek(1) == UInt8(ascii: "/") {
                position += 2
                return nil
            }
            position += 1
        }
        return SQLToken(kind: .broken, range: start..<position)
    }

    private mutating func quoted(_ quote: UInt8, _ kind: SQLToken.Kind) -> SQLToken {
        let start = position
        position += 1
        let escapes = kind == .string && !dialect.contains(.noBackslashEscapes)
        while let byte = peek() {
            if byte == quote {
                position += 1
                guard peek() == quote else { return SQLToken(kind: kind, range: start..<position) }
            } else if byte == UInt8(ascii: "\\"), escapes {
                position += 1
            }
            position += 1
        }
        position = min(position, bytes.count)
        return SQLToken(kind: .broken, range: start..<position)
    }

    private mutating func variable() -> SQLToken {
        let start = position
        position += 1
        if peek() == UInt8(ascii: "@") {
            position += 1
            while let byte = peek(), Self.isWordByte(byte) || byte == UInt8(ascii: ".") || byte == UInt8(ascii: "`") {
                position += 1
            }
            return SQLToken(kind: .systemVariable, range: start..<position)
        }
        switch peek() {
        case UInt8(ascii: "'"), UInt8(ascii: "\""), UInt8(ascii: "`"):
            let name = quoted(bytes[position], .string)
            return SQLToken(kind: name.kind == .broken ? .broken : .userVariable, range: start..<position)
        default:
            while let byte = peek(), Self.isWordByte(byte) || byte == UInt8(ascii: ".") { position += 1 }
            return SQLToken(kind: .userVariable, range: start..<position)
        }
    }

    /// Scans a token that starts with a digit: `12`, `1.5e3`, `0x1F`, or an identifier.
    private mutating func numberOrWord() -> SQLToken {
        let start = position
        var isNumber = true
        while let byte = peek() {
            switch byte {
            case UInt8(ascii: "0")...UInt8(ascii: "9"): position += 1
            case UInt8(ascii: ".") where isNumber: position += 1
            case UInt8(ascii: "+"), UInt8(ascii: "-"):
                let before = bytes[position - 1] | 0x20
                guard before == UInt8(ascii: "e"), Self.isExponent(bytes[start..<position]) else {
                    return SQLToken(kind: isNumber ? .number : .word, range: start..<position)
                }
                isNumber = true
                position += 1
            case _ where Self.isWordByte(byte):
                isNumber = false
                position += 1
            default: return SQLToken(kind: isNumber ? .number : .word, range: start..<position)
            }
        }
        return SQLToken(kind: isNumber ? .number : .word, range: start..<position)
    }

    private static func isExponent(_ text: Slice<UnsafeRawBufferPointer>) -> Bool {
        text.dropLast().allSatisfy { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) || $0 == UInt8(ascii: ".") }
    }

    private mutating func word() -> SQLToken {
        let start = position
        while let byte = peek(), Self.isWordByte(byte) { position += 1 }
        // A word right before a quote is a string's introducer or prefix: _utf8'…', N'…', x'…'.
        return SQLToken(kind: .word, range: start..<position)
    }

    static func isWordByte(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
            UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "_"), UInt8(ascii: "$"), 0x80...0xFF:
            true
        default: false
        }
    }
}

/// An SQL lexer that owns a copy of the statement, so it can be stored, and copied to look ahead.
public struct SQLScanner {
    private let bytes: [UInt8]
    private let dialect: SQLDialect
    /// The offset just after the last token read.
    public private(set) var position = 0
    private var executableDepth = 0

    public init(_ bytes: [UInt8], dialect: SQLDialect) {
        self.bytes = bytes
        self.dialect = dialect
    }

    public mutating func next() -> SQLToken? {
        bytes.withUnsafeBytes { bytes in
            var lexer = SQLLexer(bytes, dialect: dialect)
            (lexer.position, lexer.executableDepth) = (position, executableDepth)
            defer { (position, executableDepth) = (lexer.position, lexer.executableDepth) }
            return lexer.next()
        }
    }

    /// The next token that a server of this version reads, such as 101119. It skips the comments for later versions.
    public mutating func next(serverVersion: Int) -> SQLToken? {
        while let token = next() {
            guard token.kind == .executableComment else { return token }
            let isMariaDB: Bool = bytes[token.range].contains(UInt8(ascii: "M"))
            let digits: ArraySlice<UInt8> = bytes[token.range].dropFirst(isMariaDB ? 4 : 3).prefix(6)
            guard digits.count >= 5, let version = Int(String(decoding: digits, as: UTF8.self)) else {
                // Fewer digits are no version, but a part of the statement.
                position -= digits.count
                continue
            }
            // MariaDB also skips the comments for MySQL 5.7 and later.
            if version > serverVersion || !isMariaDB && (50_700...99_999).contains(version) { skipRestOfComment() }
        }
        return nil
    }

    /// A comment that the server skips may contain one level of other comments.
    private mutating func skipRestOfComment() {
        var depth: Int = 1
        while depth > 0, position < bytes.count {
            let rest: ArraySlice<UInt8> = bytes[position...]
            let change: Int = rest.starts(with: "*/".utf8) ? -1 : depth == 1 && rest.starts(with: "/*".utf8) ? 1 : 0
            depth += change
            position += change == 0 ? 1 : 2
        }
        executableDepth -= 1
    }

    /// The token's text without quotes, and without the `@` of a variable or host. Backslash escapes are kept.
    public func text(of token: SQLToken) -> String {
        let whole = bytes[token.range].dropFirst(token.kind == .userVariable ? 1 : 0)
        guard let quote = whole.first, "'\"`".utf8.contains(quote) else {
            return String(decoding: whole, as: UTF8.self)
        }
        var rest = whole.dropFirst().dropLast()
        var text: [UInt8] = []
        while let byte = rest.popFirst() {
            text.append(byte)
            if byte == quote, rest.first == quote { rest.removeFirst() }
        }
        return String(decoding: text, as: UTF8.self)
    }
}
