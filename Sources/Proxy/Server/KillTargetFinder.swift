import ClusterCore

/// Looks up the target of a KILL on the proxies of other members.
public protocol KillTargetFinder: Sendable {
    /// - Parameter proxy: The number of the member that has the session; nil to ask all.
    /// - Returns: Nil if no proxy has the session. The address is for a session that reads from that member's own
    ///   database.
    func find(_ question: KillTargetLookup, at proxy: UInt16?) async -> (SessionBackendThread, BackendAddress?)?
}

/// The layout of the proxy's connection ids. Bit 31 is never set, because some drivers treat ids as signed. Bit 30
/// distinguishes them from database thread ids, which count from 1.
enum ProxyConnectionID {
    private static let mark: UInt32 = 1 << 30
    static let sessionMask: UInt32 = 0xF_FFFF

    /// - Parameter proxy: The member's number, so that the ids of different proxies do not collide.
    static func base(_ proxy: UInt16) -> UInt32 { mark | UInt32(proxy & 0x3FF) << 20 }

    /// The number of the member whose proxy issued `id`; nil for a database's thread id.
    static func proxy(of id: UInt32) -> UInt16? { id & (3 << 30) == mark ? UInt16(id >> 20 & 0x3FF) : nil }
}
