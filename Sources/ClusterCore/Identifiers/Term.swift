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
    public var nextEra: Term { Term((era + 1) << Self.eraBits) }
    /// Whether this is the first term of an era, which only a forced recovery or a site takeover uses.
    var beginsEra: Bool { era > 0 && rawValue == era << Self.eraBits }
    private static let eraBits: UInt64 = 20

    public static func < (a: Term, b: Term) -> Bool { a.rawValue < b.rawValue }

}
