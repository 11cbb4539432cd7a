import Foundation

/// What the members store about an issued API token. It excludes the secret.
public struct TokenRecord: Sendable, Hashable, Codable {
    /// The token's public ID (``IssuedToken/id``). Never reused.
    public var id: String
    /// The token's name in logs and for `wolfscale token revoke`.
    public var name: String
    public var role: APIRole
    /// The token's SHA-256 in hexadecimal; nil once the token is revoked.
    public var digest: String?
    /// The creation time. All dates of a token record are whole seconds.
    public var created: Date
    /// The expiry time; nil if the token never expires.
    public var expires: Date?
    /// The time of revocation; nil unless the token is revoked.
    public var revoked: Date?

    public init(
        id: String, name: String, role: APIRole, digest: String?, created: Date, expires: Date? = nil,
        revoked: Date? = nil
    ) {
        self.id = id
        self.name = name
        self.role = role
        self.digest = digest
        self.created = created
        self.expires = expires
        self.revoked = revoked
    }

    // MARK: Coding

    private enum CodingKeys: String, CodingKey {
        case id, name, role, digest, created, expires, revoked
        /// Marks a `monitor` token. Earlier releases lack that role, so it is encoded as `read` plus this flag.
        case seesNoRows
    }

    var roleForEarlierReleases: APIRole { max(role, .read) }

    public init(from decoder: any Decoder) throws {
        let values = try decoder.container(keyedBy: CodingKeys.self)
        id = try values.decode(String.self, forKey: .id)
        name = try values.decode(String.self, forKey: .name)
        role = try values.decode(APIRole.self, forKey: .role)
        if try values.decodeIfPresent(Bool.self, forKey: .seesNoRows) == true { role = min(role, .monitor) }
        digest = try values.decodeIfPresent(String.self, forKey: .digest)
        created = try values.decode(Date.self, forKey: .created)
        expires = try values.decodeIfPresent(Date.self, forKey: .expires)
        revoked = try values.decodeIfPresent(Date.self, forKey: .revoked)
    }

    public func encode(to encoder: any Encoder) throws {
        var values = encoder.container(keyedBy: CodingKeys.self)
        try values.encode(id, forKey: .id)
        try values.encode(name, forKey: .name)
        try values.encode(roleForEarlierReleases, forKey: .role)
        if role == .monitor { try values.encode(true, forKey: .seesNoRows) }
        try values.encodeIfPresent(digest, forKey: .digest)
        try values.encode(created, forKey: .created)
        try values.encodeIfPresent(expires, forKey: .expires)
        try values.encodeIfPresent(revoked, forKey: .revoked)
    }

    public enum State: String, Sendable, Codable { case active, expired, revoked }

    public func state(at now: Date) -> State {
        if revoked != nil { return .revoked }
        return expires.map { $0 <= now } ?? false ? .expired : .active
    }

    /// Whether the record may be deleted: the token has long expired, so it is harmless if a member that was offline
    /// sends it again.
    func isForgotten(at now: Date) -> Bool {
        expires.map { $0.addingTimeInterval(TokenBook.rememberedSeconds) <= now } ?? false
    }

    /// Whether `name` is a valid token name: 1 to 64 letters, digits, hyphens, underscores or dots.
    public static func isValid(name: String) -> Bool {
        (1...64).contains(name.utf8.count)
            && name.utf8.allSatisfy { byte in
                switch byte {
                case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                    UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "_"), UInt8(ascii: "."):
                    true
                default: false
                }
            }
    }
}
