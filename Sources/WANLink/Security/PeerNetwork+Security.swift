import ClusterCore
import FoundationEssentials
import NIOCore

extension PeerNetwork {
    /// Uses other certificates from now on: new connections have them, and those whose certificate is no longer trusted
    /// are closed. On the loop.
    ///
    /// - Parameter allowsEnrolment: whether callers without a certificate may ask for one.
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

    /// Closes the lines whose certificates have ended meanwhile, or are refused now. On the loop.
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
