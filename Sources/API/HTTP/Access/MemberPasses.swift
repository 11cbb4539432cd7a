import Cryptography
import NIOCore
import Synchronization

/// How members know each other's requests when one passes a client's on to the leader.
///
/// Each member gives each of the others a key of its own, over their link. That link is encrypted and ends with the membership. A
/// request carries a proof that was made with the key: it fits this request alone, works once, and only while its maker is a member.
public final class MemberPasses: Sendable {
    private struct State {
        var members: Set<UInt16> = []
        /// Of the others, for requests to them.
        var keys: [UInt16: Key] = [:]
        /// Members that run an earlier release: they know the cluster's common secret only.
        var earlier: Set<UInt16> = []
        /// Proofs that were used, by the age of their key.
        var used: [UInt64: Set<String>] = [:]
    }

    private struct Key {
        var epoch: UInt64
        var bytes: [UInt8]
        var isLinked: Bool
    }

    /// A key is renewed after so many seconds, and taken for as long again.
    private static let lifeSeconds: UInt64 = 30

    private let own: UInt16
    private let root = (0..<32).map { _ in UInt8.random(in: 0 ... .max) }
    private let state = Mutex(State())
    private let seconds: @Sendable () -> UInt64

    /// - Parameter seconds: a clock that never goes back.
    public init(
        own: UInt16, seconds: @escaping @Sendable () -> UInt64 = { NIODeadline.now().uptimeNanoseconds / 1_000_000_000 }
    ) {
        self.own = own
        self.seconds = seconds
    }

    // MARK: Between members

    /// What to tell `member`, and nobody else, with each report.
    public func key(for member: UInt16) -> String {
        let epoch = seconds() / Self.lifeSeconds
        return "\(epoch) " + Hexadecimal.text(key(of: member, epoch: epoch))
    }

    /// - Parameters:
    ///   - key: nil from a member that runs an earlier release.
    ///   - isLinked: whether it takes requests over the members' links.
    public func received(_ key: String?, from member: UInt16, isLinked: Bool = false) {
        let parts = key?.split(separator: " ") ?? []
        let known =
            parts.count == 2
            ? UInt64(parts[0]).flatMap { epoch in
                Hexadecimal.bytes(parts[1]).map { Key(epoch: epoch, bytes: $0, isLinked: isLinked) }
            } : nil
        state.withLock { state in
            state.keys[member] = known
            if known == nil { state.earlier.insert(member) } else { state.earlier.remove(member) }
        }
    }

    /// Who belongs to the cluster now.
    public func update(members: Set<UInt16>) {
        state.withLock { state in
            guard state.members != members else { return }
            state.members = members
            state.earlier.formIntersection(members)
            state.keys = state.keys.filter { members.contains($0.key) }
        }
    }

    // MARK: Requests

    /// Whether a request may come, or go to `member`, with the common secret alone.
    var hasEarlierMembers: Bool { state.withLock { !$0.earlier.isDisjoint(with: $0.members) } }
    func isEarlier(_ member: UInt16) -> Bool { state.withLock { $0.earlier.contains(member) } }

    public func isLinked(_ member: UInt16) -> Bool { state.withLock { $0.keys[member]?.isLinked == true } }

    /// Nil while `member` has not told its key.
    func proof(for request: String, to member: UInt16) -> String? {
        guard let key = state.withLock({ $0.keys[member] }) else { return nil }
        let said = "\(own) \(key.epoch) \(String(UInt64.random(in: 0 ... .max), radix: 16))"
        return said + " " + Self.code(said, request, key.bytes)
    }

    func accepts(_ proof: String, for request: String) -> Bool {
        let parts = proof.split(separator: " ", omittingEmptySubsequences: false)
        guard parts.count == 4, let member = UInt16(parts[0]), let epoch = UInt64(parts[1]) else { return false }
        let now = seconds() / Self.lifeSeconds
        guard epoch <= now, epoch + 1 >= now else { return false }
        let expected = Self.code(parts[0..<3].joined(separator: " "), request, key(of: member, epoch: epoch))
        guard ConstantTime.areEqual(Array(expected.utf8), Array(parts[3].utf8)) else { return false }
        return state.withLock { state in
            guard state.members.contains(member) else { return false }
            if state.used.count > 2 { state.used = state.used.filter { $0.key + 1 >= now } }
            return state.used[epoch, default: []].insert("\(member) \(parts[2])").inserted
        }
    }

    private func key(of member: UInt16, epoch: UInt64) -> [UInt8] {
        Digest.sha256(Array("\(member) \(epoch)".utf8), key: root)
    }

    private static func code(_ said: String, _ request: String, _ key: [UInt8]) -> String {
        Hexadecimal.text(Digest.sha256(Array("\(said) \(request)".utf8), key: key))
    }
}
