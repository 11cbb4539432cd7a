/// A membership and the position of its log entry.
public struct MembershipRecord: Sendable, Hashable, Codable {
    /// The membership entry's LSN and term. The term distinguishes a truncated entry from its replacement.
    public var position: LogPosition
    public var membership: Membership

    public init(position: LogPosition, membership: Membership) {
        self.position = position
        self.membership = membership
    }
}

/// The latest membership, which is in force whether committed or not, and those it falls back to when the log is truncated
/// (thesis, section 4.1). Trimmed to the last committed one and what follows.
struct MembershipHistory: Sendable {
    private(set) var records: [MembershipRecord]

    init(_ records: [MembershipRecord]) {
        self.records = records.sorted { $0.position.lsn < $1.position.lsn }
    }

    var current: Membership { records.last?.membership ?? Membership() }
    /// The LSN of the current membership's entry.
    var lsn: LSN { records.last?.position.lsn ?? .zero }
    /// The membership that is restored if the current one is truncated.
    var previous: Membership? { records.dropLast().last?.membership }

    mutating func append(_ record: MembershipRecord) { records.append(record) }

    /// Drops the memberships after `lsn` and returns whether the current one changed.
    mutating func truncate(after lsn: LSN) -> Bool {
        let count = records.count
        records.removeAll { $0.position.lsn > lsn }
        return records.count != count
    }

    /// Drops the memberships older than the last committed one, which no truncation can restore.
    mutating func commit(through lsn: LSN) {
        guard let latest = records.lastIndex(where: { $0.position.lsn <= lsn }), latest > 0 else { return }
        records.removeFirst(latest)
    }
}
