import ClusterCore
import MariaDBWire

/// The credential with which the proxy logs in to databases on a client's behalf.
enum BackendCredential: Sendable, Equatable {
    case empty
    /// SHA1(password), kept for the session's life.
    case digest([UInt8])
    /// Only the client knows the password, so the database's challenge is relayed to it, once. Such a session has a
    /// single database connection.
    case relayed

    func nativeReply(salt: [UInt8]) -> [UInt8] {
        switch self {
        case .empty: []
        case .digest(let digest): NativePassword.reply(passwordDigest: digest, salt: salt)
        case .relayed: []
        }
    }
}

/// Decides a login by `mysql_native_password`, as the server would.
enum ProxyLoginDecision: Equatable {
    case accepted(BackendCredential)
    /// The account requires an authentication plugin other than `mysql_native_password`.
    case needs(plugin: String)
    case locked
    case denied

    /// The account that MariaDB would choose for a client: the match with the most specific host, preferring a named
    /// user to the anonymous one.
    static func account(
        of accounts: [ProxyAccount], user: String, address: String, resolvesLoopback: Bool
    ) -> ProxyAccount? {
        accounts.filter {
            ($0.user.exact == user.exact || $0.user.isEmpty)
                && AccountHostPattern(text: $0.host).matches(address, resolvesLoopback: resolvesLoopback)
        }.max { one, other in
            let (first, second) = (
                AccountHostPattern(text: one.host).specificity, AccountHostPattern(text: other.host).specificity
            )
            return first != second ? first < second : one.user.isEmpty && !other.user.isEmpty
        }
    }

    /// - Parameter reply: The client's password scramble for `salt`: 20 bytes, or empty without a password.
    static func make(
        accounts: [ProxyAccount], user: String, address: String, resolvesLoopback: Bool, reply: [UInt8], salt: [UInt8]
    ) -> ProxyLoginDecision {
        guard
            let account = account(of: accounts, user: user, address: address, resolvesLoopback: resolvesLoopback)
        else { return .denied }
        var otherPlugin: String?
        for method in account.methods {
            switch method {
            case .empty: if reply.isEmpty { return account.isLocked ? .locked : .accepted(.empty) }
            case .native(let stored):
                if let digest = NativePassword.passwordDigest(reply: reply, stored: stored, salt: salt) {
                    return account.isLocked ? .locked : .accepted(.digest(digest))
                }
            case .other(let plugin): otherPlugin = otherPlugin ?? plugin
            }
        }
        return otherPlugin.map { .needs(plugin: $0) } ?? .denied
    }
}

/// The host part of an account, matched and ordered as the server does it (sql/sql_acl.cc).
struct AccountHostPattern {
    let text: String

    /// - Parameter address: The client's IP address. With `resolvesLoopback`, loopback also matches `localhost`.
    func matches(_ address: String, resolvesLoopback: Bool) -> Bool {
        if text.isEmpty { return true }
        let pattern = Array(text.lowercased().utf8)[...]
        let isLoopback = address == "127.0.0.1" || address == "::1"
        if resolvesLoopback, isLoopback, Self.like(pattern, Array("localhost".utf8)[...]) { return true }
        if let slash = text.firstIndex(of: "/") {
            guard let network = Self.ipv4(text[..<slash]), let mask = Self.ipv4(text[text.index(after: slash)...]),
                let client = Self.ipv4(address[...])
            else { return false }
            return client & mask == network
        }
        return Self.like(pattern, Array(address.lowercased().utf8)[...])
    }

    /// Ranks host patterns: exact hosts are highest, the others rank by the length before their first wildcard.
    var specificity: Int {
        let wildcard = Array(text.utf8).firstIndex { $0 == UInt8(ascii: "%") || $0 == UInt8(ascii: "_") }
        if text.isEmpty { return 0 }
        return wildcard.map { $0 + 1 } ?? Int.max
    }

    /// SQL LIKE matching: `%` matches any text, `_` any one byte, and `\` escapes the next byte.
    private static func like(_ pattern: ArraySlice<UInt8>, _ text: ArraySlice<UInt8>) -> Bool {
        guard let first = pattern.first else { return text.isEmpty }
        switch first {
        case UInt8(ascii: "%"):
            var rest = pattern
            while rest.first == UInt8(ascii: "%") { rest = rest.dropFirst() }
            if rest.isEmpty { return true }
            return text.indices.contains { like(rest, text[$0...]) }
        case UInt8(ascii: "_"): return !text.isEmpty && like(pattern.dropFirst(), text.dropFirst())
        case UInt8(ascii: "\\") where pattern.count > 1:
            let rest = pattern.dropFirst()
            return text.first == rest.first && like(rest.dropFirst(), text.dropFirst())
        default: return text.first == first && like(pattern.dropFirst(), text.dropFirst())
        }
    }

    private static func ipv4(_ text: Substring) -> UInt32? {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 4 else { return nil }
        var value: UInt32 = 0
        for part in parts {
            guard let byte = UInt8(part) else { return nil }
            value = value << 8 | UInt32(byte)
        }
        return value
    }
}
