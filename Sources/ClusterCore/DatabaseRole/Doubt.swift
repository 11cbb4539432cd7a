/// Why a database neither follows nor leads, by what the cluster would risk if it used that database anyway. (I14)
public enum Doubt: String, Codable, Sendable {
    /// It has every confirmed write. It may differ from the log in writes that the cluster never confirmed.
    case unconfirmedWrites
    /// It may lack confirmed writes.
    case missingWrites
    /// It does not start, is empty, or cannot continue from the log.
    case unusable

    /// A kind that only a later release knows is not trusted.
    public init(from decoder: any Decoder) throws { self = Self(rawValue: try String(from: decoder)) ?? .unusable }
}

/// Decides how the cluster continues when its databases are in doubt, so that they never wait for each other's copies.
///
/// Every member computes this from the members' reports. A database is trusted automatically only when all members
/// report, so all of them arrive at the same one.
public enum DoubtResolution: Equatable, Sendable {
    /// A database is good, or may still prove good. The others get copies of it.
    case awaitCopy
    /// This database counts as complete. The others get copies of it.
    case trust(NodeNumber)
    /// Trusting any database may lose confirmed writes, so an administrator decides. This one is the best choice.
    case ask(NodeNumber)
    /// No member that answers has a usable database.
    case restoreBackup

    /// A member with a database.
    public struct Candidate: Sendable {
        public var number: NodeNumber
        /// Nil if it is not in doubt, or has not been compared with the log yet.
        public var doubt: Doubt?
        public var applied: LSN
        public var isOnline: Bool

        public init(number: NodeNumber, doubt: Doubt?, applied: LSN = .zero, isOnline: Bool = true) {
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
