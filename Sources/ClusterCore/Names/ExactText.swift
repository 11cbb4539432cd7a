/// A string that is compared, hashed and sorted by its bytes, as MariaDB compares the names of tables and users.
///
/// `String` treats `é` and `e` with a combining accent as equal, but they name two tables. Use this type as the key of
/// a set or dictionary, or as the wrapper of a property. It is encoded as a plain string.
@propertyWrapper
public struct ExactText: Hashable, Comparable, Sendable, CustomStringConvertible {
    public var wrappedValue: String

    public init(wrappedValue: String) { self.wrappedValue = wrappedValue }

    public var description: String { wrappedValue }

    public static func == (one: ExactText, other: ExactText) -> Bool {
        one.wrappedValue.utf8.elementsEqual(other.wrappedValue.utf8)
    }

    public static func < (one: ExactText, other: ExactText) -> Bool {
        one.wrappedValue.utf8.lexicographicallyPrecedes(other.wrappedValue.utf8)
    }

    public func hash(into hasher: inout Hasher) { hasher.combine(wrappedValue) }
}

extension ExactText: Codable, ExpressibleByStringInterpolation {
    public init(stringLiteral text: String) { wrappedValue = text }
    public init(from decoder: any Decoder) throws { wrappedValue = try String(from: decoder) }
    public func encode(to encoder: any Encoder) throws { try wrappedValue.encode(to: encoder) }
}

/// Searches by bytes. A search by `Character` misses a quote, dot or space that is followed by a combining mark.
extension String {
    public var exact: ExactText { ExactText(wrappedValue: self) }

    /// The text that follows `prefix`; nil if this string begins otherwise.
    public func after(prefix: String) -> String? {
        utf8.starts(with: prefix.utf8) ? String(decoding: utf8.dropFirst(prefix.utf8.count), as: UTF8.self) : nil
    }

    /// The texts between the occurrences of `separator`, including empty ones.
    public func fields(separatedBy separator: String) -> [String] {
        Array(utf8).split(separator: Array(separator.utf8), omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
    }

    /// The texts around the first `separator`; nil if there is none.
    public func cut(at separator: String) -> (before: String, after: String)? {
        let parts: [String] = fields(separatedBy: separator)
        return parts.count > 1 ? (parts[0], parts.dropFirst().joined(separator: separator)) : nil
    }

    /// The texts around the last `separator`; nil if there is none.
    public func cut(atLast separator: String) -> (before: String, after: String)? {
        let parts: [String] = fields(separatedBy: separator)
        return parts.count > 1 ? (parts.dropLast().joined(separator: separator), parts[parts.count - 1]) : nil
    }
}
