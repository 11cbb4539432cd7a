/// A JSON value whose numbers keep the digits that the client sent: identifiers beyond 2^53 and decimals stay exact.
enum JSONValue: Sendable, Hashable {
    case null
    case bool(Bool)
    /// A valid JSON number, with its digits exactly as written.
    case number(String)
    case string(String)
    case array([JSONValue])
    /// An object's members in source order. Their names are unique.
    case object([JSONObjectField])

    /// The name of the value's JSON type, for error messages.
    var kindName: String {
        switch self {
        case .null: "null"
        case .bool: "a boolean"
        case .number: "a number"
        case .string: "a string"
        case .array: "an array"
        case .object: "an object"
        }
    }

    /// The value serialized with every object's members sorted by name, so that equivalent JSON texts are equal.
    var canonicalText: String {
        var text: String = ""
        write(to: &text, isSorted: true)
        return text
    }

    /// The value serialized as compact JSON.
    var text: String {
        var text = ""
        write(to: &text)
        return text
    }

    private func write(to text: inout String, isSorted: Bool = false) {
        switch self {
        case .null: text += "null"
        case .bool(let value): text += value ? "true" : "false"
        case .number(let digits): text += digits
        case .string(let string): JSONValue.write(string, to: &text)
        case .array(let elements):
            text += "["
            for (index, element) in elements.enumerated() {
                if index > 0 { text += "," }
                element.write(to: &text, isSorted: isSorted)
            }
            text += "]"
        case .object(var members):
            if isSorted { members.sort { $0.name.unicodeScalars.lexicographicallyPrecedes($1.name.unicodeScalars) } }
            text += "{"
            for (index, member) in members.enumerated() {
                if index > 0 { text += "," }
                JSONValue.write(member.name, to: &text)
                text += ":"
                member.value.write(to: &text, isSorted: isSorted)
            }
            text += "}"
        }
    }

    private static func write(_ string: String, to text: inout String) {
        text += "\""
        for scalar in string.unicodeScalars {
            switch scalar {
            case "\"": text += "\\\""
            case "\\": text += "\\\\"
            case "\n": text += "\\n"
            case "\r": text += "\\r"
            case "\t": text += "\\t"
            case _ where scalar.value < 0x20:
                let digits = String(scalar.value, radix: 16)
                text += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
            default: text.unicodeScalars.append(scalar)
            }
        }
        text += "\""
    }
}

struct JSONObjectField: Sendable, Hashable {
    var name: String
    var value: JSONValue
}

extension JSONValue: ExpressibleByStringLiteral, ExpressibleByDictionaryLiteral {
    init(stringLiteral value: String) { self = .string(value) }

    /// Creates an object with its members in the order written. Members whose value is nil are omitted.
    init(dictionaryLiteral members: (String, JSONValue?)...) {
        self = .object(members.compactMap { name, value in value.map { JSONObjectField(name: name, value: $0) } })
    }
}
