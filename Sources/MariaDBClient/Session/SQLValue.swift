/// A value bound to a `?` of a prepared statement.
public enum SQLValue: Sendable, Hashable {
    case null
    case int64(Int64)
    case uint64(UInt64)
    case double(Double)
    /// A DECIMAL value as exact text, such as `-12345678901234567890.5`.
    case decimal(String)
    /// A string, sent in the session's character set, utf8mb4.
    case string(String)
    /// A binary string, sent without a character set.
    case bytes([UInt8])
}

extension SQLValue: ExpressibleByStringLiteral, ExpressibleByIntegerLiteral, ExpressibleByNilLiteral {
    public init(stringLiteral value: String) { self = .string(value) }
    public init(integerLiteral value: Int64) { self = .int64(value) }
    public init(nilLiteral: ()) { self = .null }
}
