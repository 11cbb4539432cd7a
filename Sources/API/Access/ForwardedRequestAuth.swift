import ClusterCore
import Cryptography
import NIOCore
import Synchronization

/// Authenticates client requests that a member forwards to the leader.
///
/// Each member gives every other member a separate key over their peer link, which is encrypted and ends with the
/// membership. A forwarded request carries an HMAC proof made with that key. The proof is valid for that request only,
/// once, and only while its sender is a member.
public final class ForwardedRequestAuth: Sendable {
    private struct State {
        var members: Set<UInt16> = []
        /// The keys received from other members, for signing requests to them.
        var keys: [UInt16: SigningKey] = [:]
        /// Members that run an earlier release and support only the shared cluster secret.
        var onEarlierRelease: Set<UInt16> = []
        /// The nonces of accepted proofs by key epoch, kept to reject replays.
        var usedNonces: [UInt64: Set<String>] = [:]
    }

    private struct SigningKey {
        var epoch: UInt64
        var bytes: [UInt8]
        var isLinked: Bool
    }

    /// Keys rotate at this interval, and remain valid for one more interval.
    private static let keyRotationSeconds: UInt64 = 30

    private let own: UInt16
    private let root = (0..<32).map { _ in UInt8.random(in: 0 ... .max) }
    private let state = Mutex(State())
    private let seconds: @Sendable () -> UInt64

    /// - Parameter seconds: A monotonic clock.
    public init(
        own: UInt16, seconds: @escaping @Sendable () -> UInt64 = { NIODeadline.now().uptimeNanoseconds / 1_000_000_000 }
    ) {
        self.own = own
        self.seconds = seconds
    }

    // MARK: Key exchange

    /// The current signing key for `member`. It is sent with each peer report, to that member only.
    public func key(for member: UInt16) -> String {
        let epoch = seconds() / Self.keyRotationSeconds
        return "\(epoch) " + key(of: member, epoch: epoch).hex
    }

    /// Stores the signing key that `member` sent.
    /// - Parameter key: Nil if the member runs an earlier release.
    /// - Parameter isLinked: Whether the member accepts API requests over the peer link.
    public func received(_ key: String?, from member: UInt16, isLinked: Bool = false) {
        let parts = key?.split(separator: " ") ?? []
        let known =
            parts.count == 2
            ? UInt64(parts[0]).flatMap { epoch in
                Hexadecimal.bytes(parts[1]).map { SigningKey(epoch: epoch, bytes: $0, isLinked: isLinked) }
            } : nil
        state.withLock { state in
            state.keys[member] = known
            if known == nil { state.onEarlierRelease.insert(member) } else { state.onEarlierRelease.remove(member) }
        }
    }

    /// Sets the current membership, and drops the keys of removed members.
    public func update(members: Set<UInt16>) {
        state.withLock { state in
            guard state.members != members else { return }
            state.members = members
            state.onEarlierRelease.formIntersection(members)
            state.keys = state.keys.filter { members.contains($0.key) }
        }
    }

    // MARK: Requests

    /// Whether any member runs an earlier release, so that the shared cluster secret must still be accepted.
    var hasEarlierRelease: Bool { state.withLock { !$0.onEarlierRelease.isDisjoint(with: $0.members) } }
    func runsEarlierRelease(_ member: UInt16) -> Bool { state.withLock { $0.onEarlierRelease.contains(member) } }

    public func isLinked(_ member: UInt16) -> Bool { state.withLock { $0.keys[member]?.isLinked == true } }

    /// Signs a request to `member`. Returns nil until that member has sent its key.
    func proof(for request: String, to member: UInt16) -> String? {
        guard let key = state.withLock({ $0.keys[member] }) else { return nil }
        let claims = "\(own) \(key.epoch) \(String(UInt64.random(in: 0 ... .max), radix: 16))"
        return claims + " " + Self.signature(claims, request, key.bytes)
    }

    func accepts(_ proof: String, for request: String) -> Bool {
        let parts = proof.split(separator: " ", omittingEmptySubsequences: false)
        guard parts.count == 4, let member = UInt16(parts[0]), let epoch = UInt64(parts[1]) else { return false }
        let now = seconds() / Self.keyRotationSeconds
        guard epoch <= now, epoch + 1 >= now else { return false }
        let expected = Self.signature(parts[0..<3].joined(separator: " "), request, key(of: member, epoch: epoch))
        guard CryptoHash.areEqual(Array(expected.utf8), Array(parts[3].utf8)) else { return false }
        return state.withLock { state in
            guard state.members.contains(member) else { return false }
            if state.usedNonces.count > 2 { state.usedNonces = state.usedNonces.filter { $0.key + 1 >= now } }
            return state.usedNonces[epoch, default: []].insert("\(member) \(parts[2])").inserted
        }
    }

    private func key(of member: UInt16, epoch: UInt64) -> [UInt8] {
        CryptoHash.sha256(Array("\(member) \(epoch)".utf8), key: root)
    }

    private static func signature(_ claims: String, _ request: String, _ key: [UInt8]) -> String {
        CryptoHash.sha256(Array("\(claims) \(request)".utf8), key: key).hex
    }
}
