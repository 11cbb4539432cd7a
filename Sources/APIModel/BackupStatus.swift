import ClusterCore

/// What a member that makes backups says of them.
public struct BackupStatus: Sendable, Hashable, Codable {
    /// Whose turn it is to make them.
    public var member: String
    /// The newest whole copy of the data, `20261217-140500` in UTC.
    @OrNull public var lastCopy: String?
    /// The log is stored through this entry.
    @OrNull public var loggedThrough: LSN?
    /// RFC 3339, UTC; everything that was committed by then is stored.
    @OrNull public var loggedAt: String?
    /// RFC 3339, UTC: every moment since then can be restored, until the next one.
    @OrNull public var restorableSince: String?
    @OrNull public var restorableUntil: String?
    /// RFC 3339, UTC: when a backup was last restored for a trial, and was good.
    @OrNull public var provenAt: String?
    /// Why the last trial failed.
    @OrNull public var proofFailure: String?
    /// Megabytes of the copy that is being made.
    @OrNull public var copyingMB: UInt64?
    /// Why that copy stands still. It goes on by itself.
    @OrNull public var waiting: String?
    /// Why the last attempt failed.
    @OrNull public var failure: String?

    /// The id of the key that encrypts new backups.
    @OrNull public var key: String?
    /// Problems that do not stop new backups, such as old ones that cannot be deleted.
    @OrNull public var warnings: [String]?

    enum CodingKeys: String, CodingKey {
        case member, waiting, failure, key, warnings
        case lastCopy = "last_copy"
        case loggedThrough = "logged_through_lsn"
        case loggedAt = "logged_at"
        case restorableSince = "restorable_since"
        case restorableUntil = "restorable_until"
        case provenAt = "proven_at"
        case proofFailure = "proof_failure"
        case copyingMB = "copying_mb"
    }

    public init(
        member: String = "", lastCopy: String? = nil, loggedThrough: LSN? = nil, loggedAt: String? = nil,
        restorableSince: String? = nil, restorableUntil: String? = nil, provenAt: String? = nil,
        proofFailure: String? = nil, copyingMB: UInt64? = nil, failure: String? = nil
    ) {
        self.member = member
        self.lastCopy = lastCopy
        self.loggedThrough = loggedThrough
        self.loggedAt = loggedAt
        self.restorableSince = restorableSince
        self.restorableUntil = restorableUntil
        self.provenAt = provenAt
        self.proofFailure = proofFailure
        self.copyingMB = copyingMB
        self.failure = failure
    }
}
