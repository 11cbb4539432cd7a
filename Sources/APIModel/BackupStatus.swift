import ClusterCore

/// The state of the backups, as reported by the member that takes them.
public struct BackupStatus: Sendable, Hashable, Codable {
    /// The member that is currently responsible for backups.
    public var member = ""
    /// The name of the newest full backup: its UTC time, such as `20261217-140500`.
    @ExplicitJSONNull public var lastCopy: String?
    /// The last LSN of the replicated log that has been archived.
    @ExplicitJSONNull public var loggedThrough: LSN?
    /// The time up to which all commits have been archived (RFC 3339, UTC).
    @ExplicitJSONNull public var loggedAt: String?
    /// The start of the point-in-time recovery window, which ends at `restorableUntil` (RFC 3339, UTC).
    @ExplicitJSONNull public var restorableSince: String?
    @ExplicitJSONNull public var restorableUntil: String?
    /// The time of the last successful test restore (RFC 3339, UTC).
    @ExplicitJSONNull public var provenAt: String?
    /// Why the last test restore failed.
    @ExplicitJSONNull public var proofFailure: String?
    /// The megabytes copied so far by the full backup in progress.
    @ExplicitJSONNull public var copyingMB: UInt64?
    /// Why the full backup in progress is stalled. It resumes automatically.
    @ExplicitJSONNull public var waiting: String?
    /// Why the last backup attempt failed.
    @ExplicitJSONNull public var failure: String?

    /// The id of the key that encrypts new backups.
    @ExplicitJSONNull public var key: String?
    /// Problems that do not stop new backups, such as old ones that cannot be deleted.
    @ExplicitJSONNull public var warnings: [String]?
    /// What the newest full backup lacks or cannot reproduce; nil if there is nothing.
    public var notes: [String]?
    /// Why ``member`` cannot restore all of the newest backup with its programs and configuration; nil if it can.
    public var restoreObstacle: String?

    enum CodingKeys: String, CodingKey {
        case member, waiting, failure, key, warnings, notes
        case lastCopy = "last_copy"
        case loggedThrough = "logged_through_lsn"
        case loggedAt = "logged_at"
        case restorableSince = "restorable_since"
        case restorableUntil = "restorable_until"
        case provenAt = "proven_at"
        case proofFailure = "proof_failure"
        case restoreObstacle = "restore_obstacle"
        case copyingMB = "copying_mb"
    }

    public init() {}
}

/// The body of `POST /cluster/restore-account`.
public struct RestoreAccountRequest: Sendable, Hashable, Codable {
    /// The hash as MariaDB's `PASSWORD()` computes it. The password itself never leaves the client.
    public var passwordHash: String
    /// The schemas that the account may change. If omitted, it gets nearly all privileges.
    public var schemas: [String]?
    /// The leader drops the account unless the client renews it within this time. If omitted, it lasts a week.
    public var leaseSeconds: Int?

    public static let leaseSecondsRange: ClosedRange<Int> = 1...3_600

    enum CodingKeys: String, CodingKey {
        case schemas
        case passwordHash = "password_hash"
        case leaseSeconds = "lease_seconds"
    }

    public init(passwordHash: String, schemas: [String]? = nil, leaseSeconds: Int? = nil) {
        self.passwordHash = passwordHash
        self.schemas = schemas
        self.leaseSeconds = leaseSeconds
    }

    /// Whether the hash is `*` and 40 hexadecimal digits, which makes it safe in a SQL string literal.
    public var isValid: Bool { passwordHash.wholeMatch(of: /\*[0-9A-F]{40}/) != nil }
}

/// A temporary database account for one restore.
public struct TemporaryRestoreAccount: Sendable, Hashable, Codable {
    public var user: String
    /// Nil if the account has no lease, as with a leader of an earlier release. The client must then drop it by SQL.
    public var leaseSeconds: Int?

    enum CodingKeys: String, CodingKey {
        case user
        case leaseSeconds = "lease_seconds"
    }

    public init(user: String, leaseSeconds: Int? = nil) {
        self.user = user
        self.leaseSeconds = leaseSeconds
    }
}
