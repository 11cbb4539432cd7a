/// A MariaDB global transaction id, `domain-server-sequence`.
public struct GTID: Hashable, Sendable, CustomStringConvertible {
    public var domain: UInt32
    public var server: UInt32
    public var sequence: UInt64

    public init(domain: UInt32, server: UInt32, sequence: UInt64) {
        self.domain = domain
        self.server = server
        self.sequence = sequence
    }

    /// Parses `0-1-42`; nil for anything else.
    public init?(_ text: some StringProtocol) {
        let parts = text.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count == 3, let domain = UInt32(parts[0]), let server = UInt32(parts[1]),
            let sequence = UInt64(parts[2])
        else { return nil }
        self.init(domain: domain, server: server, sequence: sequence)
    }

    public var description: String { "\(domain)-\(server)-\(sequence)" }
}

extension GTID {
    /// Parses `0-1-42,1-2-7`; nil for anything else.
    static func list(_ text: String) -> [GTID]? {
        var gtids: [GTID] = []
        for part in text.split(separator: ",") {
            guard let gtid = GTID(part.drop(while: { $0 == " " || $0 == "\n" })) else { return nil }
            gtids.append(gtid)
        }
        return gtids
    }
}

/// A point in a history of transactions: the last GTID of each domain, as in `gtid_slave_pos` and `@slave_connect_state`.
public struct GTIDPosition: Hashable, Sendable, CustomStringConvertible {
    private var last: [UInt32: GTID] = [:]

    public init() {}

    public init(_ gtids: some Sequence<GTID>) { for gtid in gtids { advance(to: gtid) } }

    /// Parses `0-1-42,1-2-7`; the empty string is the empty position; nil for anything else.
    public init?(_ text: String) {
        guard let gtids = GTID.list(text) else { return nil }
        self.init(gtids)
    }

    /// The last GTID of each domain, sorted by domain.
    public var gtids: [GTID] { last.values.sorted { $0.domain < $1.domain } }
    public var isEmpty: Bool { last.isEmpty }
    public var description: String { gtids.map(\.description).joined(separator: ",") }

    public subscript(domain: UInt32) -> GTID? { last[domain] }

    /// Moves the GTID's domain forward; a sequence number at or below the present one changes nothing.
    public mutating func advance(to gtid: GTID) {
        if let present = last[gtid.domain], present.sequence >= gtid.sequence { return }
        last[gtid.domain] = gtid
    }

    public mutating func advance(to other: GTIDPosition) { for gtid in other.last.values { advance(to: gtid) } }

    /// Whether `gtid` lies at or before this position, by its domain's sequence numbers.
    public func covers(_ gtid: GTID) -> Bool { last[gtid.domain].map { $0.sequence >= gtid.sequence } ?? false }

    /// Whether every domain of `other` lies at or before this position.
    public func covers(_ other: GTIDPosition) -> Bool { other.last.values.allSatisfy(covers) }
}

/// The last sequence number of each (domain, server), as in `gtid_binlog_state`.
public struct GTIDState: Hashable, Sendable, CustomStringConvertible {
    private struct Key: Hashable {
        let domain: UInt32
        let server: UInt32
    }
    private var last: [Key: UInt64] = [:]

    public init() {}

    public init(_ gtids: some Sequence<GTID>) { for gtid in gtids { advance(to: gtid) } }

    /// Parses the text of `@@gtid_binlog_state`; the empty string is the empty state; nil for anything else.
    public init?(_ text: String) {
        guard let gtids = GTID.list(text) else { return nil }
        self.init(gtids)
    }

    public var gtids: [GTID] {
        last.map { GTID(domain: $0.key.domain, server: $0.key.server, sequence: $0.value) }
            .sorted { ($0.domain, $0.sequence, $0.server) < ($1.domain, $1.sequence, $1.server) }
    }
    public var isEmpty: Bool { last.isEmpty }
    public var description: String { gtids.map(\.description).joined(separator: ",") }

    /// The last GTID of each domain.
    public var position: GTIDPosition { GTIDPosition(gtids) }

    public mutating func advance(to gtid: GTID) {
        let key = Key(domain: gtid.domain, server: gtid.server)
        last[key] = max(last[key] ?? 0, gtid.sequence)
    }

    public mutating func advance(to other: GTIDState) { for gtid in other.gtids { advance(to: gtid) } }
}

/// A GTID state is encoded as a string in the format of `gtid_binlog_state`.
extension GTIDState: Codable {
    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        let text = try container.decode(String.self)
        guard let state = GTIDState(text) else {
            throw DecodingError.dataCorruptedError(in: container, debugDescription: "'\(text)' is not a GTID state")
        }
        self = state
    }
    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(description)
    }
}
