/// The body of `POST /cluster/restore-account`.
public struct RestoreAccountRequest: Sendable, Hashable, Codable {
    /// As MariaDB's function `PASSWORD` gives it: the password itself stays with the client.
    public var passwordHash: String

    enum CodingKeys: String, CodingKey { case passwordHash = "password_hash" }

    public init(passwordHash: String) { self.passwordHash = passwordHash }

    /// A star and 40 digits, so that it is safe between quotes.
    public var isValid: Bool { passwordHash.wholeMatch(of: /\*[0-9A-F]{40}/) != nil }
}

/// An account in the cluster's databases for the time of one restore. Its user drops it.
public struct RestoreAccount: Sendable, Hashable, Codable {
    public var user: String
    public init(user: String) { self.user = user }
}
