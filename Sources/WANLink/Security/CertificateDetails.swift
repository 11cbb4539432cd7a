import ClusterCore
import Cryptography
import FoundationEssentials

/// The fields of an X.509 certificate that are displayed or validated.
public struct CertificateDetails: Sendable, Hashable {
    /// The node's name; nil for an authority, and for a certificate that names no node.
    public var name: String?
    /// The subject's distinguished name, in RFC 4514 form.
    public var subject: String
    public var issuer: String
    /// The serial number, in hexadecimal.
    public var serial: String
    /// The subject alternative names: hosts and URIs.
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

    /// Parses all certificates in PEM text, in order.
    public static func all(inPEM text: String) throws(SecurityError) -> [CertificateDetails] {
        try PEM.certificates(text).map(CertificateDetails.init)
    }

    /// An error if the certificate is expired or not yet valid at `now`; otherwise nil.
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

    /// Whole days until the certificate expires, rounded down; negative after expiry.
    public func daysLeft(at now: Date) -> Int { Int((notAfter.timeIntervalSince(now) / 86_400).rounded(.down)) }

    /// When the certificate was issued, assuming that it was backdated as the cluster's CA does.
    public var issuedAt: Date { notBefore.addingTimeInterval(CertificateAuthority.backdatedBySeconds) }

    /// The host names and addresses among ``alternativeNames``.
    public var hosts: [String] { alternativeNames.filter(Self.isHost) }

    /// Whether a certificate can name this host.
    public static func isHost(_ text: String) -> Bool { CertificateName.general(text) != nil }

    /// Identifies the certificate in messages, by node name or subject.
    public var label: String { name.map { "of \($0)" } ?? "\"\(subject)\"" }
}

extension Certificate {
    /// The SHA-256 of the certificate's DER encoding.
    var fingerprint: [UInt8] { Digest.sha256(der) }
}

extension Date {
    /// The date formatted like `2027-11-23 08:50:29 UTC`.
    var utc: String {
        let text = formatted(Date.ISO8601FormatStyle(dateTimeSeparator: .space, timeZone: .gmt))
        return text.hasSuffix("Z") ? text.dropLast() + " UTC" : text
    }
}
