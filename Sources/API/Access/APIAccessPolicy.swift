import Foundation
import HTTPTypes

/// Authenticates and authorizes API requests. The decision depends only on the request, the tokens and the time.
struct APIAccessPolicy: Sendable {
    enum Permission: String, Sendable, Hashable, CaseIterable {
        /// Permission to read status and metrics.
        case read
        /// Permission to read table rows.
        case query
        /// Permission to write rows, run DDL and generate IDs.
        case write
        case administer

        var role: APIRole {
            switch self {
            case .read: .monitor
            case .query: .read
            case .write: .write
            case .administer: .admin
            }
        }
    }

    /// `api.token_file`'s secret; nil when none is configured.
    var token: StaticAPIToken?
    /// `api.monitor_token_file`'s secret; nil when none is configured.
    var monitorToken: StaticAPIToken?
    /// The tokens issued by `wolfscale token create`.
    var tokens = LockedAPITokenRegistry()
    /// The role of local callers that send no token; nil denies them everything.
    var loopbackRole: APIRole?
    /// The shared secret with which members of earlier releases authenticate forwarded requests.
    var clusterSecret: StaticAPIToken?
    /// Verifies the per-request proofs on requests that other members forward.
    var passes: ForwardedRequestAuth?

    /// Returns the authenticated caller, or the reason to deny the request.
    /// - Parameter authority: The value of the `Host` header.
    /// - Parameter request: The method and path, which a forwarding member's proof covers.
    func decide(
        _ permission: Permission, peer: APIRequestOrigin, authority: String? = nil, headers: HTTPFields,
        request: String = "",
        now: Date = Date()
    ) -> Result<APIPrincipal, HTTPProblem> {
        if let proof = headers[.memberProof] {
            if passes?.accepts(proof, for: request) == true { return .success(.member) }
            return .failure(
                .unauthorized(
                    """
                    The node that forwarded this request is not a current member of this cluster. Send the request to \
                    a host that `wolfscale members` lists.
                    """))
        }
        if let header = headers[.forwardSecret] {
            let acceptsSecret = passes?.hasEarlierRelease ?? true
            if acceptsSecret, let clusterSecret, clusterSecret.matches(header) { return .success(.member) }
            return .failure(
                .unauthorized(
                    """
                    The cluster secret of the forwarding node is not this cluster's. Send the request to a host that \
                    `wolfscale members` lists.
                    """))
        }
        if let header = headers[.authorization] {
            return bearer(header, now: now).flatMap { principal in
                principal.role >= permission.role ? .success(principal) : .failure(.forbidden(principal, permission))
            }
        }
        if peer == .owner { return .success(.owner) }
        if peer == .loopback, let loopbackRole, Self.isLocalHostName(authority), isFromUser(permission, headers),
            !Self.isForwarded(headers)
        {
            return loopbackRole >= permission.role
                ? .success(.loopback) : .failure(.loopbackRoleTooLow(loopbackRole, permission))
        }
        if peer == .reverseProxy {
            return .failure(
                .unauthorized(
                    "This request comes from a web server on this host, so it needs a token: make one with `wolfscale token create`, "
                        + "and send it as `Authorization: Bearer …`."))
        }
        if token == nil, monitorToken == nil, tokens.isEmpty {
            return .failure(
                .unauthorized(
                    "This needs a bearer token, and there is none: make one with `wolfscale token create`, or set "
                        + "api.token_file."))
        }
        return .failure(
            .unauthorized("Send the header `Authorization: Bearer …` with a token of `wolfscale token create`."))
    }

    func mayReadRows(_ principal: APIPrincipal, headers: HTTPFields) -> Bool {
        guard principal == .loopback else { return principal.role >= Permission.query.role }
        return loopbackRole ?? .monitor >= Permission.query.role && isFromUser(.query, headers)
    }

    /// The reason to deny a request; nil if it is allowed.
    func refusal(_ permission: Permission, peer: APIRequestOrigin, authority: String? = nil, headers: HTTPFields)
        -> HTTPProblem?
    {
        switch decide(permission, peer: peer, authority: authority, headers: headers) {
        case .success: nil
        case .failure(let problem): problem
        }
    }

    private func bearer(_ header: String, now: Date) -> Result<APIPrincipal, HTTPProblem> {
        let parts = header.split(separator: " ", maxSplits: 1)
        guard parts.count == 2, parts[0].lowercased() == "bearer" else {
            return .failure(.unauthorized("The header `Authorization` must be `Bearer` and a token."))
        }
        if let token, token.matches(parts[1]) { return .success(.secret) }
        if let monitorToken, monitorToken.matches(parts[1]) {
            return .success(.token(name: "api.monitor_token_file", role: .monitor))
        }
        guard let issued = IssuedAPIToken(parts[1]) else {
            return .failure(
                .unauthorized(
                    """
                    The bearer token is neither one of `wolfscale token create` nor the secret of api.token_file. \
                    Check that it was copied completely.
                    """))
        }
        switch tokens.verdict(on: issued, now: now) {
        case .valid(let record): return .success(.token(name: record.name, role: record.role))
        case .expired(let record):
            let end = record.expires.map { $0.formatted(.iso8601) } ?? "?"
            return .failure(
                .unauthorized(
                    "The bearer token '\(record.name)' expired at \(end). Make a new one with `wolfscale token create`."
                ))
        case .revoked(let record):
            let end = record.revoked.map { $0.formatted(.iso8601) } ?? "?"
            return .failure(
                .unauthorized("The bearer token was revoked at \(end). Make a new one with `wolfscale token create`."))
        case .unknown:
            return .failure(
                .unauthorized(
                    """
                    The bearer token is unknown to this node. A new token reaches all nodes within a second. If it is \
                    older, check `wolfscale token list`.
                    """))
        }
    }

    /// Guards against CSRF: a query or change with an `Origin` header comes from a web page, not from the local user.
    private func isFromUser(_ permission: Permission, _ headers: HTTPFields) -> Bool {
        switch permission {
        case .read: true
        case .query, .write, .administer: headers[.origin] == nil
        }
    }

    /// Whether the headers show that a local reverse proxy forwarded the request for a remote client.
    private static func isForwarded(_ headers: HTTPFields) -> Bool { forwarding.contains { headers[$0] != nil } }

    private static let forwarding = [
        "Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-IP", "X-Client-IP", "Via",
    ].compactMap { HTTPField.Name($0) }

    /// Guards against DNS rebinding: a web page can point its own domain at this host and read the responses. It cannot
    /// do that with an IP address, a name without a dot, or this host's name.
    static func isLocalHostName(_ authority: String?, machine: String = machineName) -> Bool {
        guard let authority, !authority.hasPrefix("[") else { return true }
        let name = authority.prefix { $0 != ":" }.lowercased()
        return !name.contains(".") || name.allSatisfy { $0 == "." || ("0"..."9").contains($0) }
            || name == machine.lowercased()
    }

    private static let machineName = ProcessInfo.processInfo.hostName
}

extension HTTPProblem {
    fileprivate static func unauthorized(_ detail: String) -> HTTPProblem {
        HTTPProblem(.unauthorized, status: 401, detail)
    }

    fileprivate static func loopbackRoleTooLow(_ role: APIRole, _ permission: APIAccessPolicy.Permission) -> HTTPProblem
    {
        unauthorized(
            "This needs a token with the role \(permission.role.rawValue): make one with `wolfscale token create`. Without a token, users of this "
                + "host have the role \(role.rawValue) only (api.loopback_role).")
    }

    fileprivate static func forbidden(_ principal: APIPrincipal, _ permission: APIAccessPolicy.Permission)
        -> HTTPProblem
    {
        HTTPProblem(
            .forbidden, status: 403,
            """
            The token '\(principal.name)' has the role \(principal.role.rawValue); this needs \
            \(permission.role.rawValue). Make such a token with \
            `wolfscale token create --role \(permission.role.rawValue)`.
            """
        )
    }
}

extension HTTPField.Name {
    /// Authenticates a forwarded request by an HMAC with the key that the receiving member gave the sender.
    static let memberProof = HTTPField.Name("Wolfscale-Member-Proof")!
    /// Carries the shared cluster secret. Used only between members of which one runs an earlier release.
    static let forwardSecret = HTTPField.Name("Wolfscale-Forward-Secret")!
    /// Names the member that forwarded a request. A request with this header is never forwarded again.
    static let forwardedBy = HTTPField.Name("Wolfscale-Forwarded-By")!
}

enum APIPrincipal: Sendable, Hashable {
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
