/// The authenticated identity behind an API request.
enum Principal: Sendable, Hashable {
    /// The bearer of an issued token.
    case token(name: String, role: APIRole)
    /// The bearer of `api.token_file`'s secret, who may do everything.
    case secret
    /// A local caller that sent no token.
    case loopback
    /// Root or the agent's own user, connected to the agent's Unix socket.
    case owner
    /// Another member, which authorized the request before forwarding it.
    case member

    var role: APIRole {
        switch self {
        case .token(_, let role): role
        case .secret, .loopback, .owner, .member: .admin
        }
    }

    /// The caller's name in the audit log.
    var name: String {
        switch self {
        case .token(let name, _): name
        case .secret: "api.token_file"
        case .loopback: "loopback"
        case .owner: "socket"
        case .member: "member"
        }
    }
}
