/// The name of a table, as the server stores it. Two names are equal if their bytes are.
public struct TableName: Hashable, Codable, Sendable, CustomStringConvertible {
    @ExactText public var schema: String
    @ExactText public var name: String

    public init(schema: String, name: String) {
        self.schema = schema
        self.name = name
    }

    /// `schema.table`, for messages. It is ambiguous if a part contains a dot: see ``candidates(for:)``.
    public var description: String { "\(schema).\(name)" }

    /// All valid names that have this description. MariaDB allows no name that is empty or ends with a space.
    public static func candidates(for description: String) -> [TableName] {
        let parts: [String] = description.fields(separatedBy: ".")
        return parts.indices.dropFirst()
            .map { TableName(schema: parts[..<$0].joined(separator: "."), name: parts[$0...].joined(separator: ".")) }
            .filter { [$0.schema, $0.name].allSatisfy { !$0.isEmpty && $0.unicodeScalars.last != " " } }
    }
}

/// Table names on the command line: `shop.orders`, with backquotes around a part that contains a dot.
extension TableName {
    /// - Parameter defaultSchema: The schema of an unqualified table name.
    public init?(_ text: String, in defaultSchema: String? = nil) {
        guard let parts = Self.parts(text) else { return nil }
        switch parts.count {
        case 1: if let defaultSchema { self.init(schema: defaultSchema, name: parts[0]) } else { return nil }
        case 2: self.init(schema: parts[0], name: parts[1])
        default: return nil
        }
    }

    /// Splits a qualified name at its unquoted dots; nil if it is malformed.
    public static func parts(_ text: String) -> [String]? {
        var parts: [String] = [""]
        var isQuoted: Bool = false
        var rest: Substring.UnicodeScalarView = text[...].unicodeScalars
        while let sign = rest.popFirst() {
            switch sign {
            case "`" where isQuoted && rest.first == "`":
                rest = rest.dropFirst()
                parts[parts.count - 1].unicodeScalars.append(sign)
            case "`": isQuoted.toggle()
            case "." where !isQuoted: parts.append("")
            default: parts[parts.count - 1].unicodeScalars.append(sign)
            }
        }
        return isQuoted || parts.contains(where: \.isEmpty) ? nil : parts
    }
}
