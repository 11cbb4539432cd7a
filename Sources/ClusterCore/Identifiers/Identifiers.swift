/// The index of an entry in the replicated log (Raft's log index). The first entry is 1; ``zero`` stands before it.
public struct LSN: RawRepresentable, Hashable, Sendable, Codable, Comparable, CustomStringConvertible {
    public let rawValue: UInt64

    public init(rawValue: UInt64) { self.rawValue = rawValue }
    public init(_ rawValue: UInt64) { self.rawValue = rawValue }

    public static let zero = LSN(0)
    /// The highest valid LSN, low enough that arithmetic cannot overflow. Decoders reject higher values.
    public static let limit = LSN(UInt64(Int64.max))

    public var description: String { String(rawValue) }
    public var next: LSN { LSN(rawValue + 1) }
    /// The preceding LSN, saturating at ``zero``.
    public var previous: LSN { LSN(rawValue == 0 ? 0 : rawValue - 1) }

    public static func < (a: LSN, b: LSN) -> Bool { a.rawValue < b.rawValue }
    public static func + (lsn: LSN, entries: Int) -> LSN { LSN(rawValue: lsn.rawValue + UInt64(entries)) }
    /// How many entries lie in (b, a]; 0 when `b` is not below `a`.
    public static func - (a: LSN, b: LSN) -> UInt64 { a.rawValue > b.rawValue ? a.rawValue - b.rawValue : 0 }

}

/// A Raft term: at most one leader is elected in each. ``zero`` is before any election.
public struct Term: RawRepresentable, Hashable, Sendable, Codable, Comparable, CustomStringConvertible {
    public let rawValue: UInt64

    public init(rawValue: UInt64) { self.rawValue = rawValue }
    public init(_ rawValue: UInt64) { self.rawValue = rawValue }

    public static let zero = Term(0)
    /// The highest valid term, low enough that later elections cannot overflow. Decoders reject higher values.
    public static let limit = Term(1 << 62)

    public var description: String { String(rawValue) }
    public var next: Term { Term(rawValue + 1) }

    /// The term's high bits; an era spans about a million terms. A forced recovery starts a new era, so that elections
    /// among the excluded members cannot reach its term.
    public var era: UInt64 { rawValue >> Self.eraBits }
    /// The term of a standby site's automatic takeover.
    public var nextEra: Term { Term((era + 1) << Self.eraBits) }

    /// The term in which `node` leads after a forced recovery. The era ends with the node's number, so two nodes that
    /// are forced without knowing of each other never share one. The higher number prevails when they meet.
    public func forced(by node: NodeNumber) -> Term {
        let numbers: UInt64 = UInt64(NodeNumber.range.upperBound) + 1
        return Term(((era / numbers + 1) * numbers + UInt64(node.rawValue)) << Self.eraBits)
    }

    /// Whether this is the first term of an era, which only a forced recovery or a site takeover uses.
    var beginsEra: Bool { era > 0 && rawValue == era << Self.eraBits }
    private static let eraBits: UInt64 = 20

    public static func < (a: Term, b: Term) -> Bool { a.rawValue < b.rawValue }

}

/// A member's number, 1 to 1023: its Raft identity, its MariaDB `server_id` and its Snowflake node number.
public struct NodeNumber: RawRepresentable, Hashable, Sendable, Codable, Comparable, CustomStringConvertible {
    public let rawValue: UInt16

    public static let range: ClosedRange<UInt16> = 1...1023

    public init?(rawValue: UInt16) {
        guard NodeNumber.range.contains(rawValue) else { return nil }
        self.rawValue = rawValue
    }

    /// - Precondition: `rawValue` is in ``range``.
    public init(_ rawValue: UInt16) {
        precondition(NodeNumber.range.contains(rawValue), "a node's number is 1 to 1023, not \(rawValue)")
        self.rawValue = rawValue
    }

    public var description: String { String(rawValue) }

    public static func < (a: NodeNumber, b: NodeNumber) -> Bool { a.rawValue < b.rawValue }

    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        let value = try container.decode(UInt16.self)
        guard let number = NodeNumber(rawValue: value) else {
            throw DecodingError.dataCorruptedError(
                in: container, debugDescription: "a node's number is 1 to 1023, not \(value)")
        }
        self = number
    }
}

/// The permanent, unique id of one node's log. A host that lost its disk returns with a new id.
///
/// A vote belongs to a log: its acknowledgements count towards a quorum only while it exists.
public struct LogIncarnationID: Hashable, Sendable, Codable, CustomStringConvertible {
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

extension Sequence<UInt8> {
    /// The bytes as lower-case hexadecimal digits.
    @inlinable package var hex: String {
        func digit(_ value: UInt8) -> UInt8 { value + (value < 10 ? UInt8(ascii: "0") : UInt8(ascii: "a") - 10) }
        var text: [UInt8] = []
        text.reserveCapacity(2 * underestimatedCount)
        for byte in self {
            text.append(digit(byte >> 4))
            text.append(digit(byte & 15))
        }
        return String(decoding: text, as: UTF8.self)
    }
}

extension String {
    /// Whether this is 1 to 64 ASCII letters, digits or characters of `punctuation`, and so safe to log.
    package func isShortName(punctuation: String = "-_.") -> Bool {
        (1...64).contains(utf8.count)
            && unicodeScalars.allSatisfy { scalar in
                switch scalar {
                case "a"..."z", "A"..."Z", "0"..."9": true
                default: punctuation.unicodeScalars.contains(scalar)
                }
            }
    }

    /// Whether this is a valid `node.id`, which also serves as the name of a directory.
    package var isNodeID: Bool { isShortName() && self != "." && self != ".." }
}
