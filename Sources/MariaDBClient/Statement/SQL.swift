import ClusterCore

/// A statement, or a part of one, in which a runtime string cannot become SQL by accident. (I25)
///
/// ```swift
/// try session.query("SELECT \(identifier: column) FROM \(table.quoted) WHERE name = \(value: name) LIMIT \(count)")
/// ```
///
/// Numbers and other `SQL` are interpolated as they are. A `String` needs a label, which says how it is quoted.
public struct SQL: Sendable, Hashable, CustomStringConvertible {
    /// The statement for a session in which a backslash is an escape character, as it is by default.
    @ExactText public private(set) var text: String
    /// The statement under `NO_BACKSLASH_ESCAPES`; nil if that mode makes no difference to its quoting.
    private(set) var textWithoutEscapes: String?

    /// Takes text as SQL without quoting it. Use it only for a client's own statement, or for SQL that a server wrote.
    public init(unchecked text: String) { self.text = text }

    init(text: String, withoutEscapes: String?) {
        self.text = text
        textWithoutEscapes = withoutEscapes
    }

    public var description: String { text }

    public mutating func append(_ other: SQL) {
        if textWithoutEscapes != nil || other.textWithoutEscapes != nil {
            if textWithoutEscapes == nil { textWithoutEscapes = text }
            textWithoutEscapes?.append(other.textWithoutEscapes ?? other.text)
        }
        _text.wrappedValue.append(other.text)
    }
}

extension SQL: ExpressibleByStringInterpolation {
    public init(stringLiteral text: String) { self.init(unchecked: text) }
    public init(stringInterpolation: StringInterpolation) { self = stringInterpolation.sql }

    /// Each label quotes like the initializer of ``SQL`` that has the same label.
    public struct StringInterpolation: StringInterpolationProtocol {
        fileprivate var sql: SQL = SQL(unchecked: "")

        public init(literalCapacity: Int, interpolationCount: Int) {
            sql._text.wrappedValue.reserveCapacity(literalCapacity + 2 * interpolationCount)
        }

        public mutating func appendLiteral(_ text: String) { sql.append(SQL(unchecked: text)) }

        public mutating func appendInterpolation(_ fragment: SQL) { sql.append(fragment) }
        public mutating func appendInterpolation(_ number: some BinaryInteger) { appendLiteral(number.description) }
        public mutating func appendInterpolation(_ number: Double) { appendLiteral(number.description) }

        public mutating func appendInterpolation(identifier name: String) { sql.append(SQL(identifier: name)) }
        public mutating func appendInterpolation(schemaPattern name: String) { sql.append(SQL(schemaPattern: name)) }
        public mutating func appendInterpolation(word: String) { sql.append(SQL(word: word)) }
        public mutating func appendInterpolation(value: String) { sql.append(SQL(value: value)) }
        public mutating func appendInterpolation(value: GTID) { sql.append(SQL(value: value.description)) }
        public mutating func appendInterpolation(value: GTIDPosition) { sql.append(SQL(value: value.description)) }
        public mutating func appendInterpolation(literal: String) { sql.append(SQL(literal: literal)) }
        public mutating func appendInterpolation(setting: String) { sql.append(SQL(setting: setting)) }
        public mutating func appendInterpolation(bytes: [UInt8]) { sql.append(SQL(bytes: bytes)) }
    }
}

/// Copies and backups hold statements as plain strings.
extension SQL: Codable {
    public init(from decoder: any Decoder) throws { self.init(unchecked: try String(from: decoder)) }
    public func encode(to encoder: any Encoder) throws { try text.encode(to: encoder) }
}

extension Sequence<SQL> {
    public func joined(separator: SQL) -> SQL {
        var result: SQL = ""
        for (index, fragment) in enumerated() {
            if index > 0 { result.append(separator) }
            result.append(fragment)
        }
        return result
    }

    /// The statements as the text of a file, such as a server's `init_file`.
    public var script: String { map { $0.text + ";\n" }.joined() }
}
