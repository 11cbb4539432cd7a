import Foundation
import HTTPTypes

/// Authenticates and authorizes API requests. The decision depends only on the request, the tokens and the time.
struct AccessPolicy: Sendable {
    enum Act: String, Sendable, Hashable, CaseIterable {
        /// Permission to read status and metrics.
        case read
        /// Permission to read table rows.
        case query
        /// Permission to write rows, run DDL and generate IDs.
        case write
        /// Permission to administer the cluster.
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
    var token: APIToken?
    /// The tokens issued by `wolfscale token create`.
    var tokens = TokenDirectory()
    /// The role of local callers that send no token; nil denies them everything.
    var loopbackRole: APIRole?
    /// The shared secret with which members of earlier releases authenticate forwarded requests.
    var clusterSecret: APIToken?
    /// Verifies the per-request proofs on requests that other members forward.
    var passes: MemberPasses?

    /// Returns the authenticated caller, or the reason to deny the request.
    /// - Parameter authority: The value of the `Host` header.
    /// - Parameter request: The method and path, which a forwarding member's proof covers.
    func decide(
        _ act: Act, peer: PeerAddress, authority: String? = nil, headers: HTTPFields, request: String = "",
        now: Date = Date()
    ) -> Result<Principal, Problem> {
        if let proof = headers[.memberProof] {
            if passes?.accepts(proof, for: request) == true { return .success(.member) }
            return .failure(
                .unauthorized("The node that passed this request on is no member of this cluster (any more)."))
        }
        if let said = headers[.forwardSecret] {
            let isTaken = passes?.hasEarlierMembers ?? true
            if isTaken, let clusterSecret, clusterSecret.matches(said) { return .success(.member) }
            return .failure(.unauthorized("The cluster secret of the forwarding node is not this cluster's."))
        }
        if let said = headers[.authorization] {
            return bearer(said, now: now).flatMap { principal in
                principal.role >= act.role ? .success(principal) : .failure(.forbidden(principal, act))
            }
        }
        if peer == .owner { return .success(.owner) }
        if peer == .loopback, let loopbackRole, Self.isOwnName(authority), isFromUser(act, headers),
            !Self.isForwarded(headers)
        {
            return loopbackRole >= act.role ? .success(.loopback) : .failure(.tooLittle(loopbackRole, act))
        }
        if peer == .webServer {
            return .failure(
                .unauthorized(
                    "This request comes from a web server on this host, so it needs a token: make one with `wolfscale token create`, "
                        + "and send it as `Authorization: Bearer …`."))
        }
        if token == nil, tokens.isEmpty {
            return .failure(
                .unauthorized(
                    "This needs a bearer token, and there is none: make one with `wolfscale token create`, or set "
                        + "api.token_file."))
        }
        return .failure(
            .unauthorized("Send the header `Authorization: Bearer …` with a token of `wolfscale token create`."))
    }

    /// The reason to deny a request; nil if it is allowed.
    func refusal(_ act: Act, peer: PeerAddress, authority: String? = nil, headers: HTTPFields) -> Problem? {
        switch decide(act, peer: peer, authority: authority, headers: headers) {
        case .success: nil
        case .failure(let problem): problem
        }
    }

    private func bearer(_ header: String, now: Date) -> Result<Principal, Problem> {
        let parts = header.split(separator: " ", maxSplits: 1)
        guard parts.count == 2, parts[0].lowercased() == "bearer" else {
            return .failure(.unauthorized("The header `Authorization` must be `Bearer` and a token."))
        }
        if let token, token.matches(parts[1]) { return .success(.secret) }
        guard let issued = IssuedToken(parts[1]) else {
            return .failure(
                .unauthorized(
                    "The bearer token is neither one of `wolfscale token create` nor the secret of api.token_file."))
        }
        switch tokens.verdict(on: issued, now: now) {
        case .good(let record): return .success(.token(name: record.name, role: record.role))
        case .expired(let record):
            let end = record.expires.map { $0.formatted(.iso8601) } ?? "?"
            return .failure(.unauthorized("The bearer token '\(record.name)' expired at \(end)."))
        case .revoked(let record):
            let end = record.revoked.map { $0.formatted(.iso8601) } ?? "?"
            return .failure(.unauthorized("The bearer token was revoked at \(end)."))
        case .unknown:
            return .failure(
                .unauthorized(
                    "The bearer token is unknown to this node. One made just now is known everywhere in a second."))
        }
    }

    /// Guards against CSRF: a query or change with an `Origin` header comes from a web page, not from the local user.
    private func isFromUser(_ act: Act, _ headers: HTTPFields) -> Bool {
        switch act {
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
    static func isOwnName(_ authority: String?, machine: String = machineName) -> Bool {
        guard let authority, !authority.hasPrefix("[") else { return true }
        let name = authority.prefix { $0 != ":" }.lowercased()
        return !name.contains(".") || name.allSatisfy { $0 == "." || ("0"..."9").contains($0) }
            || name == machine.lowercased()
    }

    private static let machineName = ProcessInfo.processInfo.hostName
}

extension Problem {
    fileprivate static func unauthorized(_ detail: String) -> Problem { Problem(.unauthorized, status: 401, detail) }

    fileprivate static func tooLittle(_ role: APIRole, _ act: AccessPolicy.Act) -> Problem {
        unauthorized(
            "This needs a token with the role \(act.role.rawValue): make one with `wolfscale token create`. Without a token, users of this "
                + "host have the role \(role.rawValue) only (api.loopback_role).")
    }

    fileprivate static func forbidden(_ principal: Principal, _ act: AccessPolicy.Act) -> Problem {
        Problem(
            .forbidden, status: 403,
            "The token '\(principal.name)' has the role \(principal.role.rawValue); this needs \(act.role.rawValue).")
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
