/// The permanent, unique id of one node's log. A host that lost its disk returns with a new id.
///
/// A vote belongs to a log: its acknowledgements count towards a quorum only while it exists.
public struct LogID: Hashable, Sendable, Codable, CustomStringConvertible {
    /// The id as 16 hexadecimal digits.
    public let description: String

    /// - Parameter value: A random number supplied by the caller.
    public init(_ value: UInt64) {
        let digits = String(value, radix: 16)
        description = String(repeating: "0", count: 16 - digits.count) + digits
    }

    public init(from decoder: any Decoder) throws {
        description = try decoder.singleValueContainer().decode(String.self)
    }
    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(description)
    }
}
