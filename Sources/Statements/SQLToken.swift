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
