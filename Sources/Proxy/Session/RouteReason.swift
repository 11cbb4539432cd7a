import MariaDBWire
import NIOCore
import Statements

/// Why a statement was routed to the leader or a replica, as `SHOW WOLFSCALE ROUTE` reports it.
enum RouteReason: String {
    case nothing = "the session has sent no statement yet"
    case reads = "a follower can answer it"
    case tableLocks = "the session holds LOCK TABLES"
    case transaction = "it is part of a transaction that is not READ ONLY"
    case isolation = "autocommit is off, and the isolation level is above READ COMMITTED"
    case sentBack = "the follower was behind, or could not run it"
    case writes = "it may write"
    case needsLeader = "it locks, begins or ends a transaction, or uses user variables or a function with effects"
    case asBefore = "it asks about the statement before it"
    case differs = "members may answer it differently"
    case consistency = "the session has the consistency leader"
    case noFollower = "no follower is fit for reads from this proxy"
    case sessionState = "the session has user variables, temporary tables, locks or settings that only the leader has"
}

extension SessionMachine {
    /// Explains a routing decision. Keep it in step with ``route(_:)``.
    func reason(for request: ClientCommand, at place: Place) -> RouteReason {
        if place == .replica { return .reads }
        if leader?.holds.contains(.tableLocks) == true { return .tableLocks }
        if request.summary.effects.contains(.writes) { return .writes }
        if leader?.isInTransaction == true { return .transaction }
        if request.wantsLeader || request.missesOthersWrites { return .sentBack }
        switch request.summary.route {
        case .leader where request.summary.verb != .beginReadOnly: return .needsLeader
        case .asBefore: return .asBefore
        case .anywhere: return .differs
        case .leader, .replica:
            if consistency == .leader { return .consistency }
            if !servers.hasReplica { return .noFollower }
            return isInTransaction && !readsAhead(request) ? .isolation : .sessionState
        }
    }

    /// Rewrites `SHOW WOLFSCALE ROUTE` into a SELECT of constants for a database to answer. Nil for other statements.
    func routeQuery(for request: ClientCommand) -> ByteBuffer? {
        guard request.summary.verb == .show, let text = request.text, text.readableBytes < 64,
            String(buffer: text).uppercased().split(whereSeparator: { $0.isWhitespace || $0 == ";" })
                == ["SHOW", "WOLFSCALE", "ROUTE"]
        else { return nil }
        let place = lastRoute == .nothing ? "NULL" : lastRoute == .reads ? "'follower'" : "'leader'"
        let query = "SELECT \(place) AS went_to, '\(lastRoute.rawValue)' AS because"
        return .query(query).framed()
    }
}
