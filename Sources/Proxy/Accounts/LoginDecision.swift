import MariaDBWire

/// The credential with which the proxy logs in to databases on a client's behalf.
enum BackendSecret: Sendable, Equatable {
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
enum LoginDecision: Equatable {
    case accepted(BackendSecret)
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
            ($0.user == user || $0.user.isEmpty)
                && HostPattern(text: $0.host).matches(address, resolvesLoopback: resolvesLoopback)
        }.max { one, other in
            let (first, second) = (HostPattern(text: one.host).specificity, HostPattern(text: other.host).specificity)
            return first != second ? first < second : one.user.isEmpty && !other.user.isEmpty
        }
    }

    /// - Parameter reply: The client's password scramble for `salt`: 20 bytes, or empty without a password.
    static func make(
        accounts: [ProxyAccount], user: String, address: String, resolvesLoopback: Bool, reply: [UInt8], salt: [UInt8]
    ) -> LoginDecision {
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
