import Foundation
import HTTPTypes

/// Who may do what. The decision depends on the request, the tokens and the time, and on nothing else.
struct AccessPolicy: Sendable {
    enum Act: String, Sendable, Hashable, CaseIterable {
        /// Reading status.
        case read
        /// Reading rows.
        case query
        /// Writing rows and schemas, taking identifiers.
        case write
        /// Changing the cluster.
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
    /// Those that were made with `wolfscale token create`.
    var tokens = TokenDirectory()
    /// What callers on this machine may do without a token; nil: nothing.
    var loopbackRole: APIRole?
    /// What members of earlier releases say when they pass a request on.
    var clusterSecret: APIToken?
    /// By which the others are known.
    var passes: MemberPasses?

    /// - Parameters:
    ///   - authority: The host that the caller named, as in `Host`.
    ///   - request: Method and path, for which a member's proof was made.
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

    /// Nil when the request may go on.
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

    /// A browser names the page's origin when a page on this machine asks for rows or a change: that is not the user.
    private func isFromUser(_ act: Act, _ headers: HTTPFields) -> Bool {
        switch act {
        case .read: true
        case .query, .write, .administer: headers[.origin] == nil
        }
    }

    /// A web server on this machine passes strangers' requests on, and usually says so.
    private static func isForwarded(_ headers: HTTPFields) -> Bool { forwarding.contains { headers[$0] != nil } }

    private static let forwarding = [
        "Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-IP", "X-Client-IP", "Via",
    ].compactMap { HTTPField.Name($0) }

    /// A web page can let its own name lead to this machine, and then read what this answers. It can't do that with an address, a
    /// name without a dot, or this machine's name.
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
    /// Made with a key that one member gave another.
    static let memberProof = HTTPField.Name("Wolfscale-Member-Proof")!
    /// What the members share. Only between members, one of which runs an earlier release.
    static let forwardSecret = HTTPField.Name("Wolfscale-Forward-Secret")!
    /// The guard against a second hop.
    static let forwardedBy = HTTPField.Name("Wolfscale-Forwarded-By")!
}
