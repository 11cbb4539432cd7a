import ClusterCore
import Cryptography
import Foundation
import Synchronization

/// One member's copy of the cluster's API tokens. Copies converge when merged in any order, without a leader: a token
/// is added once, revoked once, and never reinstated.
public struct APITokenRegistry: Sendable, Equatable {
    /// The maximum number of tokens, including revoked and expired ones that are still retained.
    public static let recordsMax = 1_000
    /// How long an expired token is retained, so that its bearer is told that it expired.
    static let retentionSeconds: TimeInterval = 30 * 86_400

    private var byID: [String: APITokenRecord] = [:]

    public init() {}

    public var isEmpty: Bool { byID.isEmpty }
    /// All token records, sorted by name and then by creation time.
    public var records: [APITokenRecord] {
        byID.values.sorted { ($0.name, $0.created, $0.id) < ($1.name, $1.created, $1.id) }
    }

    // MARK: Creating, revoking and merging tokens

    public enum Refusal: Error, Sendable, Equatable, CustomStringConvertible {
        case invalidName(String)
        case nameTaken(String)
        case full
        case unknown(String)

        public var description: String {
            switch self {
            case .invalidName(let name):
                "\"\(name)\" is not a valid token name; use 1 to 64 letters, digits, hyphens, underscores, dots"
            case .nameTaken(let name):
                "there is a token \(name) already; give this one another name, or revoke that one first"
            case .full:
                "\(APITokenRegistry.recordsMax) tokens are known, revoked ones included; those that expire are forgotten 30 days "
                    + "later, so give tokens an expiry (--expires)"
            case .unknown(let name): "there is no valid token \(name); `wolfscale token list` shows all"
            }
        }
    }

    /// Creates a token. The returned value is the only copy of its secret.
    public mutating func create(
        name: String, role: APIRole, expires: Date?, now: Date
    ) throws(Refusal) -> (token: IssuedAPIToken, record: APITokenRecord) {
        guard APITokenRecord.isValid(name: name) else { throw .invalidName(name) }
        guard !byID.values.contains(where: { $0.name == name && $0.state(at: now) == .active }) else {
            throw .nameTaken(name)
        }
        removeExpired(now: now)
        guard byID.count < Self.recordsMax else { throw .full }
        let token = IssuedAPIToken()
        let record = APITokenRecord(
            id: token.id, name: name, role: role, digest: token.digest, created: now.wholeSeconds,
            expires: expires?.wholeSeconds)
        byID[token.id] = record
        return (token, record)
    }

    /// Revokes every active token with this name or ID.
    public mutating func revoke(_ nameOrID: String, now: Date) throws(Refusal) -> [APITokenRecord] {
        let found = records.filter { ($0.name == nameOrID || $0.id == nameOrID) && $0.state(at: now) == .active }
        guard !found.isEmpty else { throw .unknown(nameOrID) }
        return found.map { record in
            var revoked = record
            (revoked.revoked, revoked.digest) = (now.wholeSeconds, nil)
            byID[record.id] = revoked
            return revoked
        }
    }

    /// Merges token records from another member or from this member's file.
    public mutating func merge(_ others: [APITokenRecord], now: Date) {
        for other in others where !other.isPastRetention(at: now) && APITokenRecord.isValid(name: other.name) {
            guard let own = byID[other.id] else {
                if byID.count < Self.recordsMax || other.revoked != nil { byID[other.id] = other }
                continue
            }
            byID[other.id] = Self.merged(own, other)
        }
        removeExpired(now: now)
    }

    /// Resolves two versions of a token record: the earliest revocation wins. Commutative.
    private static func merged(_ a: APITokenRecord, _ b: APITokenRecord) -> APITokenRecord {
        switch (a.revoked, b.revoked) {
        case (let first?, let second?): first == second ? lower(a, b) : (first < second ? a : b)
        case (_?, nil): a
        case (nil, _?): b
        case (nil, nil): lower(a, b)
        }
    }

    /// Breaks a tie deterministically. `create` never gives two records one ID, so either may win.
    private static func lower(_ a: APITokenRecord, _ b: APITokenRecord) -> APITokenRecord {
        a.canonicalText == b.canonicalText ? (a.role <= b.role ? a : b) : (a.canonicalText < b.canonicalText ? a : b)
    }

    private mutating func removeExpired(now: Date) { byID = byID.filter { !$0.value.isPastRetention(at: now) } }

    /// A hash of all token records, equal on two members exactly when their records are.
    public var fingerprint: String {
        let lines = byID.keys.sorted().map { byID[$0]?.canonicalText ?? "" }.joined()
        return CryptoHash.sha256(Array(lines.utf8)).prefix(16).hex
    }

    // MARK: Validating a token

    public enum TokenValidity: Sendable, Equatable {
        case valid(APITokenRecord)
        case expired(APITokenRecord)
        case revoked(APITokenRecord)
        case unknown
    }

    public func verdict(on token: IssuedAPIToken, now: Date) -> TokenValidity {
        guard let record = byID[token.id] else { return .unknown }
        guard let digest = record.digest else { return .revoked(record) }
        guard CryptoHash.areEqual(Array(digest.utf8), Array(token.digest.utf8)) else { return .unknown }
        return record.state(at: now) == .active ? .valid(record) : .expired(record)
    }
}

extension APITokenRegistry {
    private struct StoredTokens: Codable {
        var version = 1
        var tokens: [APITokenRecord]
    }

    /// The JSON form of the tokens, as stored on disk and sent to other members.
    public func encoded() throws -> Data {
        let encoder = JSONEncoder.sorted
        encoder.dateEncodingStrategy = .iso8601
        return try encoder.encode(StoredTokens(tokens: records))
    }

    /// - Throws: A `DecodingError` if `data` is not the output of ``encoded()``.
    public init(_ data: Data, now: Date) throws {
        let decoder = JSONDecoder()
        decoder.dateDecodingStrategy = .iso8601
        merge(try decoder.decode(StoredTokens.self, from: data).tokens, now: now)
    }
}

extension APITokenRecord {
    /// A canonical one-line form of the record, for ordering and hashing.
    fileprivate var canonicalText: String {
        func text(_ date: Date?) -> String { date.map { "\(Int64($0.timeIntervalSince1970))" } ?? "-" }
        return
            "\(id) \(name) \(roleForEarlierReleases.rawValue) \(digest ?? "-") \(text(created)) \(text(expires)) \(text(revoked))\n"
    }
}

extension Date {
    /// The date truncated to whole seconds, the precision at which tokens are stored and exchanged.
    fileprivate var wholeSeconds: Date { Date(timeIntervalSince1970: timeIntervalSince1970.rounded(.down)) }
}

/// A thread-safe holder of the current API tokens. The agent updates it, and request handlers read it.
public final class LockedAPITokenRegistry: Sendable {
    private let book: Mutex<APITokenRegistry>

    public init(_ book: APITokenRegistry = APITokenRegistry()) { self.book = Mutex(book) }

    public func use(_ book: APITokenRegistry) { self.book.withLock { $0 = book } }

    public var isEmpty: Bool { book.withLock { $0.isEmpty } }
    /// The number of active tokens per role.
    public func counts(at now: Date = Date()) -> [APIRole: Int] {
        let records = book.withLock { $0.records }.filter { $0.state(at: now) == .active }
        return Dictionary(grouping: records, by: \.role).mapValues(\.count)
    }

    func verdict(on token: IssuedAPIToken, now: Date) -> APITokenRegistry.TokenValidity {
        book.withLock { $0 }.verdict(on: token, now: now)
    }
}
