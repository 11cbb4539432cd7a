import ClusterCore
import Foundation

/// What the bearer of a token may do; each role includes the ones before it.
public enum APIRole: String, Sendable, Hashable, Codable, CaseIterable, Comparable {
    /// May read status and metrics, but no table rows.
    case monitor
    /// May also query table rows.
    case read
    /// May also insert, update, delete, run DDL and generate IDs.
    case write
    /// May also change the membership, switch over and otherwise administer the cluster.
    case admin

    private var rank: Int {
        switch self {
        case .monitor: 0
        case .read: 1
        case .write: 2
        case .admin: 3
        }
    }

    public static func < (a: APIRole, b: APIRole) -> Bool { a.rank < b.rank }
}

/// What the members store about an issued API token. It excludes the secret.
public struct APITokenRecord: Sendable, Hashable {
    /// The token's public ID (``IssuedAPIToken/id``). Never reused.
    public var id: String
    /// The token's name in logs and for `wolfscale token revoke`.
    public var name: String
    public var role: APIRole
    /// The token's SHA-256 in hexadecimal; nil once the token is revoked.
    public var digest: String?
    /// The creation time. All dates of a token record are whole seconds.
    public var created: Date
    /// Nil if the token never expires.
    public var expires: Date?
    /// Nil unless the token is revoked.
    public var revoked: Date?

    public enum State: String, Sendable, Codable { case active, expired, revoked }

    public func state(at now: Date) -> State {
        if revoked != nil { return .revoked }
        return expires.map { $0 <= now } ?? false ? .expired : .active
    }

    /// Whether the token expired so long ago that its record may be deleted. Receiving it again is harmless.
    func isPastRetention(at now: Date) -> Bool {
        expires.map { $0.addingTimeInterval(APITokenRegistry.retentionSeconds) <= now } ?? false
    }

    /// Whether `name` is a valid token name: 1 to 64 letters, digits, hyphens, underscores or dots.
    public static func isValid(name: String) -> Bool { name.isShortName() }
}

extension APITokenRecord: Codable {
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
}
