/// A piece of a statement, as ranges of its bytes; comments and space are never tokens.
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
        /// A string, name or comment without its end.
        case broken
    }

    public var kind: Kind
    public var range: Range<Int>
}

/// What the meaning of quotes and backslashes depends on; the server tells it with every answer.
public struct SQLDialect: OptionSet, Hashable, Sendable {
    public let rawValue: UInt8
    @inlinable public init(rawValue: UInt8) { self.rawValue = rawValue }
    @inlinable public static var ansiQuotes: SQLDialect { SQLDialect(rawValue: 1) }
    @inlinable public static var noBackslashEscapes: SQLDialect { SQLDialect(rawValue: 2) }

    /// - Parameter bits: as the binary log tells the SQL mode (sql/sql_class.h).
    public init(sqlMode bits: UInt64) {
        self = []
        if bits & 4 != 0 { insert(.ansiQuotes) }
        if bits & 1 << 20 != 0 { insert(.noBackslashEscapes) }
    }

    /// - Parameter sqlMode: as in `@@sql_mode`.
    public init(sqlMode: String) {
        self = []
        let modes = sqlMode.uppercased().split(separator: ",")
        if modes.contains("ANSI_QUOTES") { insert(.ansiQuotes) }
        if modes.contains("NO_BACKSLASH_ESCAPES") { insert(.noBackslashEscapes) }
    }
}
