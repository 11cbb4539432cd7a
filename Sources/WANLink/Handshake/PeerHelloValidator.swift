import ClusterCore
import FoundationEssentials

public struct LocalHandshakeIdentity: Sendable, Hashable {
    public var clusterID: String
    public var number: NodeNumber
    /// The configured `node.id`.
    public var id: String

    public init(clusterID: String, number: NodeNumber, id: String) {
        self.clusterID = clusterID
        self.number = number
        self.id = id
    }
}

/// Validates the protocol version, features and identity in an incoming hello, before membership is checked.
enum PeerHelloValidator {
    enum Verdict: Equatable {
        case welcome(PeerHelloReply)
        case refusal(String)
    }

    static func validate(_ hello: PeerHello, me: LocalHandshakeIdentity?) -> Verdict {
        let mine = PeerHello.supportedProtocols
        guard hello.protocols.overlaps(mine) else {
            return .refusal(
                """
                this node speaks link protocol \(mine.lowerBound) to \(mine.upperBound), the caller \
                \(hello.protocols.lowerBound) to \(hello.protocols.upperBound); upgrade the older agent
                """)
        }
        if hello.purpose == .bulk, hello.stream == nil || !hello.features.contains(.bulkSessions) {
            return .refusal("the caller's release is too old for this node's bulk connections; upgrade it")
        }
        if hello.purpose.isTunnel, !hello.features.contains(.tunnels) {
            return .refusal("the caller's release does not support tunnels; upgrade it")
        }
        if hello.purpose.requiresMembership, let reason = objection(to: hello, me: me) { return .refusal(reason) }
        let version = min(hello.protocols.upperBound, mine.upperBound)
        return .welcome(
            PeerHelloReply(
                protocolVersion: version, features: hello.features.intersection(.supported), number: me?.number,
                id: me?.id ?? ""))
    }

    private static func objection(to hello: PeerHello, me: LocalHandshakeIdentity?) -> String? {
        guard let me else { return "this node does not belong to a cluster yet" }
        guard hello.clusterID == me.clusterID else {
            return """
                wrong cluster: this node belongs to \(me.clusterID), the caller to \(hello.clusterID); check the \
                caller's cluster.peers and node.data_dir
                """
        }
        guard let number = hello.number else { return "the caller has no member number" }
        guard number != me.number else {
            return """
                the caller says that it is member \(number), which is this node (\(me.id)); check that no two agents \
                use copies of one node.data_dir, and that no other member has this node's address
                """
        }
        guard hello.to == nil || hello.to == me.number else {
            return """
                wrong node: this is member \(me.number) (\(me.id)), the caller wants \(hello.to?.description ?? ""); \
                check node.advertise_address of the wanted member
                """
        }
        return nil
    }
}

/// Checks that the node id in a handshake matches the peer's certificate, whose chain TLS has already verified.
enum PeerCertificateValidator {
    /// The reason to reject an incoming connection's certificate; nil if it is acceptable.
    ///
    /// A request connection may lack a certificate: the request's handler then decides what is allowed.
    static func objection(to hello: PeerHello, now: Date = Date()) -> String? {
        guard let certificate = hello.certificate else {
            return hello.purpose == .request ? nil : "no certificate was shown"
        }
        if let problem = certificate.validityProblem(at: now) { return problem.message }
        guard let name = certificate.name else { return "the certificate names no node" }
        if hello.purpose == .request, hello.id.isEmpty { return nil }
        return name == hello.id ? nil : "the certificate is \(name)'s, not \(hello.id)'s"
    }

    /// The reason to reject a dialled peer's certificate; nil if it is acceptable.
    ///
    /// - Parameter wanted: The `node.id` of the dialled member, if known.
    static func objection(
        to welcome: PeerHelloReply, certificate: CertificateDetails?, wanted: String?, now: Date = Date()
    ) -> String? {
        guard let certificate else { return "no certificate was shown" }
        if let problem = certificate.validityProblem(at: now) { return problem.message }
        guard let name = certificate.name else { return "the certificate names no node" }
        guard welcome.id.isEmpty || name == welcome.id else {
            return "the certificate is \(name)'s, not \(welcome.id)'s"
        }
        if let wanted, name != wanted { return "the node that answers is \(name), not \(wanted)" }
        return nil
    }
}
