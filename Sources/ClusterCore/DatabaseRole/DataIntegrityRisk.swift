/// Why a database may be neither replica nor primary, classified by what the cluster would risk by using it. (I14)
public enum DataIntegrityRisk: String, Codable, Sendable {
    /// The database has every confirmed write, but may differ from the log in writes that were never confirmed.
    case unconfirmedWrites
    /// The database may lack confirmed writes.
    case missingWrites
    /// The database does not start, is empty, or cannot catch up from the log.
    case unusable

    /// Decodes an unknown value from a newer release as `unusable`.
    public init(from decoder: any Decoder) throws { self = Self(rawValue: try String(from: decoder)) ?? .unusable }
}

/// Decides how the cluster continues when its databases are in doubt, so that they never wait for each other's copies.
///
/// Every member computes this from the members' reports. A database is trusted automatically only when all members
/// report, so all of them arrive at the same one.
public enum DatabaseTrustDecision: Equatable, Sendable {
    /// Some database is intact, or may still prove to be. The others are rebuilt from it.
    case awaitCopy
    /// This member's database is accepted as complete. The others are rebuilt from it.
    case trust(NodeNumber)
    /// Trusting any database may lose confirmed writes, so an administrator decides. This member is recommended.
    case ask(NodeNumber)
    /// No online member has a usable database.
    case restoreBackup

    /// A member with a database.
    public struct Candidate: Sendable {
        public var number: NodeNumber
        /// Nil if the member's database is not in doubt, or has not been compared with the log yet.
        public var doubt: DataIntegrityRisk?
        public var applied: LSN
        public var isOnline: Bool

        public init(number: NodeNumber, doubt: DataIntegrityRisk?, applied: LSN = .zero, isOnline: Bool = true) {
            self.number = number
            self.doubt = doubt
            self.applied = applied
            self.isOnline = isOnline
        }
    }

    public init(_ candidates: [Candidate]) {
        let online = candidates.filter(\.isOnline).sorted { $0.number.rawValue < $1.number.rawValue }
        let complete = online.first { $0.doubt == .unconfirmedWrites }
        let furthest = online.filter { $0.doubt == .missingWrites }.max { $0.applied < $1.applied }
        if online.contains(where: { $0.doubt == nil }) {
            self = .awaitCopy
        } else if let best = complete ?? furthest {
            // An offline member may have a good database, which would differ from the trusted one unnoticed.
            let isSafe = complete != nil && online.count == candidates.count
            self = isSafe || candidates.count == 1 ? .trust(best.number) : .ask(best.number)
        } else {
            self = .restoreBackup
        }
    }
}
