import ClusterCore
import Cryptography
import FoundationEssentials

/// What people and checks want to know of a certificate.
public struct CertificateDetails: Sendable, Hashable {
    /// The node's name; nil for an authority, and for a certificate that names no node.
    public var name: String?
    /// As RFC 4514 writes it.
    public var subject: String
    public var issuer: String
    /// In hexadecimal.
    public var serial: String
    /// Hosts and URIs.
    public var alternativeNames: [String]
    public var notBefore: Date
    public var notAfter: Date
    public var isAuthority: Bool
    /// SHA-256 of the certificate as DER.
    public var fingerprint: [UInt8]
    let certificate: Certificate

    init(_ certificate: Certificate) {
        self.certificate = certificate
        subject = certificate.subject
        issuer = certificate.issuer
        serial = certificate.serial.hex
        alternativeNames = certificate.alternativeNames.map(CertificateName.text)
        notBefore = certificate.notBefore
        notAfter = certificate.notAfter
        isAuthority = certificate.isAuthority
        name = isAuthority ? nil : CertificateName.of(certificate)
        fingerprint = certificate.fingerprint
    }

    /// All certificates of a file, in its order.
    public static func all(inPEM text: String) throws(SecurityError) -> [CertificateDetails] {
        try PEM.certificates(text).map(CertificateDetails.init)
    }

    /// Why it is not valid at `now`; nil when it is.
    public func validityProblem(at now: Date) -> SecurityError? {
        if now > notAfter {
            return SecurityError(.expired, "the certificate \(label) expired on \(notAfter.utc)")
        }
        if now < notBefore {
            return SecurityError(
                .notYetValid, "the certificate \(label) is not valid before \(notBefore.utc)",
                remedy: "is this machine's clock (\(now.utc)) right?")
        }
        return nil
    }

    /// Whole days until it ends, rounded down; negative when it has.
    public func daysLeft(at now: Date) -> Int { Int((notAfter.timeIntervalSince(now) / 86_400).rounded(.down)) }

    /// When it was made: ours begin a little earlier, for clocks that are behind.
    public var issuedAt: Date { notBefore.addingTimeInterval(CertificateAuthority.backdatedBySeconds) }

    /// The host names and addresses among ``alternativeNames``.
    public var hosts: [String] { alternativeNames.filter(Self.isHost) }

    /// Whether a certificate can name this host.
    public static func isHost(_ text: String) -> Bool { CertificateName.general(text) != nil }

    /// For messages.
    public var label: String { name.map { "of \($0)" } ?? "\"\(subject)\"" }
}

extension Certificate {
    /// SHA-256 of its DER form.
    var fingerprint: [UInt8] { Digest.sha256(der) }
}

extension Date {
    /// `2027-11-23 08:50:29 UTC`
    var utc: String {
        let text = formatted(Date.ISO8601FormatStyle(dateTimeSeparator: .space, timeZone: .gmt))
        return text.hasSuffix("Z") ? text.dropLast() + " UTC" : text
    }
}
