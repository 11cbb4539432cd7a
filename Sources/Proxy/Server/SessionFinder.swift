import NIOCore

/// Which session a KILL is for.
public struct SessionQuestion: Codable, Sendable {
    /// The connection id from a proxy's greeting, or the leader database's thread id as `CONNECTION_ID()` returns it.
    public var connection: UInt32
    /// KILL CONNECTION: the client's session ends with its database connection.
    public var endsClient: Bool
}

/// The database thread on which a proxy session's statement runs.
public struct SessionLocation: Codable, Sendable {
    /// The connection's thread id on that database.
    public var thread: UInt32
    public var isAtLeader: Bool
}

/// Looks up the target of a KILL on the proxies of other members.
public protocol SessionFinder: Sendable {
    /// - Parameter proxy: The number of the member that has the session; nil to ask all.
    /// - Returns: Nil if no proxy has the session. The address is for a session that reads from that member's own
    ///   database.
    func find(_ question: SessionQuestion, at proxy: UInt16?) async -> (SessionLocation, BackendAddress?)?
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

extension ProxyShared {
    /// A session of this proxy, and where its statement runs.
    struct Found: Sendable {
        var session: ProxySession
        var target: ProxySession.Target
    }

    /// Finds a local session by its proxy connection id, or by its thread id on the leader.
    func find(_ id: UInt32, on eventLoop: any EventLoop) -> EventLoopFuture<Found?> {
        let candidates = ProxyConnectionID.proxy(of: id) == nil ? allSessions : session(id).map { [$0] } ?? []
        let answers = candidates.map { session in
            session.eventLoop.submit { () -> Found? in
                // A database connection has thread id 0 until the server's greeting arrives.
                let isLeaders = session.leader?.isReady == true && session.leader?.threadID == id
                guard session.connectionID == id || isLeaders else { return nil }
                return session.killTarget.map { Found(session: session, target: $0) }
            }
        }
        return EventLoopFuture.reduce(nil, answers, on: eventLoop) { $0 ?? $1 }
    }
}

extension MySQLProxy {
    /// Looks up a local session for a KILL that another member's proxy received.
    public func find(_ question: SessionQuestion) async -> SessionLocation? {
        do {
            guard let found = try await shared.find(question.connection, on: anyEventLoop).get() else { return nil }
            if question.endsClient { found.session.eventLoop.execute { found.session.expectKill() } }
            return SessionLocation(thread: found.target.threadID, isAtLeader: !found.target.isReplica)
        } catch { return nil }
    }
}
