/// The body of `POST /cluster/restore-account`.
public struct RestoreAccountRequest: Sendable, Hashable, Codable {
    /// The hash as MariaDB's `PASSWORD()` computes it. The password itself never leaves the client.
    public var passwordHash: String

    enum CodingKeys: String, CodingKey { case passwordHash = "password_hash" }

    public init(passwordHash: String) { self.passwordHash = passwordHash }

    /// Whether the hash is `*` and 40 hexadecimal digits, which makes it safe in a SQL string literal.
    public var isValid: Bool { passwordHash.wholeMatch(of: /\*[0-9A-F]{40}/) != nil }
}

/// A temporary database account for one restore. The restoring client drops it afterwards.
public struct RestoreAccount: Sendable, Hashable, Codable {
    public var user: String
    public init(user: String) { self.user = user }
}
