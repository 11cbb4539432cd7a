import ClusterCore
import MariaDBClient

/// As people write them: `shop.orders`, and with backquotes where a name has a dot.
extension TableName: CustomStringConvertible {
    /// - Parameter defaultSchema: For a name without one.
    package init?(_ text: String, in defaultSchema: String? = nil) {
        guard let parts = Self.parts(text) else { return nil }
        switch parts.count {
        case 1: if let defaultSchema { self.init(schema: defaultSchema, name: parts[0]) } else { return nil }
        case 2: self.init(schema: parts[0], name: parts[1])
        default: return nil
        }
    }

    /// Nil for what names nothing.
    static func parts(_ text: String) -> [String]? {
        var parts = [""]
        var isQuoted = false
        var rest = text[...]
        while let sign = rest.popFirst() {
            switch sign {
            case "`" where isQuoted && rest.first == "`":
                rest.removeFirst()
                parts[parts.count - 1].append(sign)
            case "`": isQuoted.toggle()
            case "." where !isQuoted: parts.append("")
            default: parts[parts.count - 1].append(sign)
            }
        }
        return isQuoted || parts.contains(where: \.isEmpty) ? nil : parts
    }

    var quoted: String { SQLSession.quoted(schema) + "." + SQLSession.quoted(name) }
    public var description: String { "\(schema).\(name)" }
}
