import ClusterCore
import FoundationEssentials
import NIOCore

extension PeerNetwork {
    /// Replaces the certificates for new connections, and closes connections whose peer is no longer trusted. Call it
    /// on the event loop.
    ///
    /// - Parameter allowsEnrolment: Whether callers without a certificate may request one.
    public func setSecurity(_ security: LinkSecurity, allowsEnrolment: Bool, now: Date = Date()) {
        eventLoop.assertInEventLoop()
        let hasLostAuthority = self.security.map(security.trustsAll) != true
        self.security = security
        self.allowsEnrolment = allowsEnrolment
        for connection in secureConnections where hasLostAuthority {
            guard let certificate = connection.secured?.peer, !security.stillTrusts(certificate) else { continue }
            connection.close(reason: "its certificate's CA is no longer trusted")
        }
        closeExpired(now: now)
    }

    /// Closes connections whose peer certificate has expired or is rejected by `objection`. Call it on the event loop.
    public func closeExpired(now: Date = Date(), objection: (CertificateDetails) -> String? = { _ in nil }) {
        eventLoop.assertInEventLoop()
        guard security != nil else { return }
        for connection in secureConnections {
            guard let certificate = connection.secured?.peer,
                let reason = certificate.validityProblem(at: now)?.message ?? objection(certificate)
            else { continue }
            connection.close(reason: reason)
        }
    }
}
