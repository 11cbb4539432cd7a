import ClusterCore

/// All quoting. It works on bytes, because a quote that is followed by a combining mark is a different `Character`.
extension SQL {
    /// The name of a schema, table, column, account or other object. Backticks quote under every `sql_mode`.
    public init(identifier name: String) {
        self.init(unchecked: Self.enclose(name, in: .backtick, escapesBackslashes: false))
    }

    /// The schema in `GRANT … ON schema.*`, where `_` and `%` would otherwise match other schemas too.
    public init(schemaPattern name: String) {
        let pattern: [UInt8] = name.utf8.flatMap { "_%\\".utf8.contains($0) ? [.backslash, $0] : [$0] }
        self.init(identifier: String(decoding: pattern, as: UTF8.self))
    }

    /// A word of the server's own vocabulary, such as a system variable or a character set. Anything but a single word
    /// is quoted as an identifier.
    public init(word: String) {
        self = !word.isEmpty && word.utf8.allSatisfy(\.isInWord) ? SQL(unchecked: word) : SQL(identifier: word)
    }

    /// A string in an expression. It has the same value under every `sql_mode` and character set, because it is
    /// written in hexadecimal if one of them could matter. That includes `''`, under `EMPTY_STRING_IS_NULL`.
    public init(value: String) {
        let isPlain: Bool = !value.isEmpty && value.utf8.allSatisfy { $0 >= 0x20 && $0 < 0x7F && $0 != .backslash }
        self = isPlain ? SQL(literal: value) : "_utf8mb4 \(bytes: Array(value.utf8))"
    }

    /// A string where the grammar allows no expression, as in `CHANGE MASTER` and `IDENTIFIED BY`. The session that
    /// runs the statement escapes its backslashes as its `sql_mode` requires.
    public init(literal: String) {
        self.init(
            text: Self.enclose(literal, in: .apostrophe, escapesBackslashes: true),
            withoutEscapes: literal.utf8.contains(.backslash)
                ? Self.enclose(literal, in: .apostrophe, escapesBackslashes: false) : nil)
    }

    /// The value of a system variable. A number stays unquoted, because numeric variables refuse strings.
    public init(setting: String) { self = SQL(number: setting) ?? SQL(value: setting) }

    /// A decimal number of any precision; nil if the text is something else.
    public init?(number: String) {
        guard number.utf8.allSatisfy({ "-.0123456789".utf8.contains($0) }), Double(number) != nil else { return nil }
        self.init(unchecked: number)
    }

    /// A binary string.
    public init(bytes: [UInt8]) { self.init(unchecked: "X'\(bytes.hex)'") }

    /// Appends a string literal to a bulk statement, whose session has `SET NAMES binary` and backslash escapes.
    public static func appendLiteral(_ value: UnsafeRawBufferPointer, to statement: inout [UInt8]) {
        enclose(value, in: .apostrophe, escapesBackslashes: true, to: &statement)
    }

    private static func enclose(_ text: String, in quote: UInt8, escapesBackslashes: Bool) -> String {
        var text: String = text
        var output: [UInt8] = []
        output.reserveCapacity(text.utf8.count + 2)
        text.withUTF8 {
            enclose(UnsafeRawBufferPointer($0), in: quote, escapesBackslashes: escapesBackslashes, to: &output)
        }
        return String(decoding: output, as: UTF8.self)
    }

    /// Quotes and backslashes are both escaped by doubling them.
    @inline(__always)
    private static func enclose(
        _ bytes: UnsafeRawBufferPointer, in quote: UInt8, escapesBackslashes: Bool, to output: inout [UInt8]
    ) {
        output.append(quote)
        var start: Int = 0
        for index in 0..<bytes.count where bytes[index] == quote || escapesBackslashes && bytes[index] == .backslash {
            output.append(contentsOf: bytes[start...index])
            start = index
        }
        output.append(contentsOf: bytes[start...])
        output.append(quote)
    }
}

extension TableName {
    public var quoted: SQL { "\(identifier: schema).\(identifier: name)" }
}

extension UInt8 {
    fileprivate static var apostrophe: UInt8 { UInt8(ascii: "'") }
    fileprivate static var backtick: UInt8 { UInt8(ascii: "`") }
    fileprivate static var backslash: UInt8 { UInt8(ascii: "\\") }

    fileprivate var isInWord: Bool {
        switch Unicode.Scalar(self) {
        case "a"..."z", "A"..."Z", "0"..."9", "_": true
        default: false
        }
    }
}
