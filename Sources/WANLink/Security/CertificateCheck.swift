import FoundationEssentials

/// Checks that the node id in a handshake matches the peer's certificate, whose chain TLS has already verified.
enum CertificateCheck {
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
        to welcome: Welcome, certificate: CertificateDetails?, wanted: String?, now: Date = Date()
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
