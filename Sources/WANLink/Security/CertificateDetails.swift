import ClusterCore
import Cryptography
import FoundationEssentials
import Glibc
import NIOCore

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
        alternativeNames = certificate.alternativeNames.map(CertificateNodeID.text)
        notBefore = certificate.notBefore
        notAfter = certificate.notAfter
        isAuthority = certificate.isAuthority
        name = isAuthority ? nil : CertificateNodeID.of(certificate)
        fingerprint = certificate.fingerprint
    }

    /// Parses all certificates in PEM text, in order.
    public static func all(inPEM text: String) throws(TLSCredentialError) -> [CertificateDetails] {
        try PEM.certificates(text).map(CertificateDetails.init)
    }

    /// An error if the certificate is expired or not yet valid at `now`; otherwise nil.
    public func validityProblem(at now: Date) -> TLSCredentialError? {
        if now > notAfter {
            return TLSCredentialError(.expired, "the certificate \(label) expired on \(notAfter.utc)")
        }
        if now < notBefore {
            return TLSCredentialError(
                .notYetValid, "the certificate \(label) is not valid before \(notBefore.utc)",
                remedy: "is this machine's clock (\(now.utc)) right?")
        }
        return nil
    }

    /// Whole days until the certificate expires, rounded down; negative after expiry.
    public func daysLeft(at now: Date) -> Int { Int((notAfter.timeIntervalSince(now) / 86_400).rounded(.down)) }

    /// When the certificate was issued, assuming that it was backdated as the cluster's CA does.
    public var issuedAt: Date { notBefore.addingTimeInterval(CertificateAuthority.backdatedBySeconds) }

    public var hosts: [String] { alternativeNames.filter(Self.isHost) }

    /// Whether a certificate can name this host.
    public static func isHost(_ text: String) -> Bool { CertificateNodeID.general(text) != nil }

    /// Identifies the certificate in messages, by node name or subject.
    public var label: String { name.map { "of \($0)" } ?? "\"\(subject)\"" }
}

extension Certificate {
    var fingerprint: [UInt8] { CryptoHash.sha256(der) }
}

extension Date {
    /// The date formatted like `2027-11-23 08:50:29 UTC`.
    var utc: String {
        let text = formatted(Date.ISO8601FormatStyle(dateTimeSeparator: .space, timeZone: .gmt))
        return text.hasSuffix("Z") ? text.dropLast() + " UTC" : text
    }
}

/// Finds the node id in a certificate: the alternative name `wolfscale:node:ID`, or for certificates from other tools,
/// the only common name or else the first DNS name.
enum CertificateNodeID {
    static let uriPrefix = "wolfscale:node:"

    /// The node id in `certificate`; nil if it names no node or several.
    static func of(_ certificate: Certificate) -> String? {
        let uris = certificate.alternativeNames.compactMap { name -> String? in
            guard case .uri(let uri) = name, uri.hasPrefix(uriPrefix) else { return nil }
            return String(uri.dropFirst(uriPrefix.count))
        }
        if uris.count > 1 { return nil }
        let hosts = certificate.alternativeNames.compactMap { if case .dns(let host) = $0 { host } else { nil } }
        let name = uris.first ?? certificate.commonName ?? hosts.first
        return name.flatMap { $0.isNodeID ? $0 : nil }
    }

    /// The alternative names of a node's certificate: the node, and the hosts it is dialled at.
    ///
    /// - Parameter hosts: host names and addresses; what is neither is left out.
    static func alternatives(node: String, hosts: [String]) -> [SubjectAltName] {
        [.uri(uriPrefix + node)] + hosts.compactMap(general)
    }

    static func general(_ host: String) -> SubjectAltName? {
        if let bytes = IPAddressBytes.parse(host) { return .address(bytes) }
        let labels = host.trimmingPrefix("*.").split(separator: ".")
        let isName = !labels.isEmpty && labels.allSatisfy { String($0).isNodeID } && host.utf8.count <= 253
        return isName ? .dns(host) : nil
    }

    /// Formats a subject alternative name for display.
    static func text(_ name: SubjectAltName) -> String {
        switch name {
        case .dns(let host): host
        case .address(let bytes): IPAddressBytes.text(bytes) ?? bytes.hex
        case .uri(let uri): uri
        }
    }
}

/// Converts IP addresses to and from the 4 or 16 bytes used in certificates.
enum IPAddressBytes {
    /// The bytes of an IPv4 or IPv6 address; nil if `text` is neither.
    static func parse(_ text: String) -> [UInt8]? {
        var four: UInt32 = 0
        if inet_pton(AF_INET, text, &four) == 1 { return withUnsafeBytes(of: four) { Array($0) } }
        var sixteen: (UInt64, UInt64) = (0, 0)
        if inet_pton(AF_INET6, text, &sixteen) == 1 { return withUnsafeBytes(of: sixteen) { Array($0) } }
        return nil
    }

    static func text(_ bytes: [UInt8]) -> String? {
        do { return try SocketAddress(packedIPAddress: ByteBuffer(bytes: bytes), port: 0).ipAddress } catch {
            return nil
        }
    }
}
