import Cryptography
import Foundation
import Platform
import WANLink

/// Produces warnings about certificates that expire soon.
package enum CertificateExpiry {
    static let warningDays = 30

    /// The expiry warning for a member's certificate or CA, with the remedy; nil if none is due.
    ///
    /// - Parameter failure: Why automatic renewal failed.
    package static func warning(_ material: TLSMaterial, now: Date, failure: AgentError? = nil) -> String? {
        if let warning = warning(material.intermediates, of: "tls.certificate", now: now) { return warning }
        let own = material.certificate.daysLeft(at: now)
        let authority = material.authorities.map { $0.daysLeft(at: now) }.max() ?? 0
        if authority < warningDays, authority <= own {
            return "the cluster's CA \(ending(authority)): replace it with `wolfscale cert init --rotate`"
        }
        // Warn only in the last quarter of the certificate's lifetime. Automatic renewal starts before that.
        let certificate = material.certificate
        let life = certificate.notAfter.timeIntervalSince(certificate.notBefore)
        guard own < warningDays, certificate.notAfter.timeIntervalSince(now) < life / 4 else { return nil }
        let name = material.certificate.name ?? "NODE"
        let reason = failure.map { ", and could not be renewed (\($0))" } ?? ""
        return
            "the certificate of this node \(ending(own))\(reason): make a new one with `wolfscale cert issue \(name)` where the "
            + "CA's key is, and put it in the place of the old one"
    }

    /// The expiry warning for certificates that the agent cannot renew. A short-lived one is reported only in the last
    /// quarter of its lifetime.
    static func warning(_ chain: [Certificate], of setting: String, now: Date) -> String? {
        for certificate in chain.sorted(by: { $0.notAfter < $1.notAfter }) {
            let left = certificate.notAfter.timeIntervalSince(now)
            let life = certificate.notAfter.timeIntervalSince(certificate.notBefore)
            guard left < min(Double(warningDays) * 86_400, life / 4) else { continue }
            return "the certificate \"\(certificate.subject)\" of \(setting) \(left < 0 ? "expired" : "expires") at "
                + "\(certificate.notAfter.formatted(.iso8601)): replace the file; no restart is needed"
        }
        return nil
    }

    private static func ending(_ days: Int) -> String {
        days < 0 ? "has expired" : days == 0 ? "ends within a day" : "ends in \(days) \(days == 1 ? "day" : "days")"
    }
}
