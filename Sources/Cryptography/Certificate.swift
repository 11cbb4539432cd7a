import COpenSSL
import Foundation

public enum OpenSSL {
    /// Initialises OpenSSL without its `atexit` cleanup, which would free tables that other threads still use. Call
    /// this before any other use of OpenSSL.
    public static func start() { OPENSSL_init_ssl(UInt64(OPENSSL_INIT_NO_ATEXIT), nil) }
}

/// A failure to parse, create or use a certificate or key.
public struct CertificateError: Error, CustomStringConvertible {
    public var description: String

    /// - Parameter what: A short description of the failure, to which OpenSSL's reason is appended.
    package init(_ what: String) {
        var text = [CChar](repeating: 0, count: 256)
        let code = ERR_get_error()
        ERR_clear_error()
        ERR_error_string_n(code, &text, text.count)
        let reason = text.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }
        description = code == 0 ? what : "\(what): \(String(decoding: reason, as: UTF8.self))"
    }
}

/// An X.509 certificate.
public struct Certificate: Sendable, Hashable {
    public let der: [UInt8]
    /// The subject's distinguished name in RFC 4514 format.
    public let subject: String
    public let issuer: String
    /// The common name, if there is exactly one.
    public let commonName: String?
    /// The subject alternative names; empty if they cannot be parsed, so that no name matches.
    public let alternativeNames: [SubjectAltName]
    public let serial: [UInt8]
    public let notBefore: Date
    public let notAfter: Date
    /// Whether this is a CA certificate; false if its basic constraints cannot be parsed.
    public let isAuthority: Bool
    public let publicKey: PublicKey

    public init(der: [UInt8]) throws(CertificateError) {
        guard let x509 = Self.parse(der) else { throw CertificateError("this is not a certificate") }
        defer { X509_free(x509) }
        self.init(x509)
    }

    /// Copies the fields of an OpenSSL `X509`. The caller keeps ownership of `x509`.
    package init(_ x509: OpaquePointer) {
        der = encodeDER { i2d_X509(x509, $0) }
        subject = DistinguishedName.text(X509_get_subject_name(x509))
        issuer = DistinguishedName.text(X509_get_issuer_name(x509))
        commonName = DistinguishedName.commonName(X509_get_subject_name(x509))
        alternativeNames = SubjectAltName.all(
            X509_get_ext_d2i(x509, NID_subject_alt_name, nil, nil).map { OpaquePointer($0) })
        let number = ASN1_INTEGER_to_BN(X509_get0_serialNumber(x509), nil)
        defer { BN_free(number) }
        serial =
            number.map { number in
                [UInt8](unsafeUninitializedCapacity: Int(BN_num_bits(number) + 7) / 8) { space, count in
                    count = Int(BN_bn2bin(number, space.baseAddress))
                }
            } ?? []
        notBefore = Self.date(X509_get0_notBefore(x509))
        notAfter = Self.date(X509_get0_notAfter(x509))
        let constraints = X509_get_ext_d2i(x509, NID_basic_constraints, nil, nil)?
            .assumingMemoryBound(to: BASIC_CONSTRAINTS.self)
        defer { BASIC_CONSTRAINTS_free(constraints) }
        isAuthority = constraints.map { $0.pointee.ca != 0 } ?? false
        publicKey = PublicKey(X509_get0_pubkey(x509))
        // Fields that could not be parsed are left empty, so discard OpenSSL's errors.
        ERR_clear_error()
    }

    /// Parses all certificates in a PEM text, skipping other content.
    public static func all(inPEM text: String) throws(CertificateError) -> [Certificate] {
        try MemoryBIO.read(text) { bio throws(CertificateError) in
            var all: [Certificate] = []
            while let x509 = PEM_read_bio_X509(bio, nil, wolfscale_no_password, nil) {
                defer { X509_free(x509) }
                all.append(Certificate(x509))
            }
            let code = ERR_peek_last_error()
            // PEM_R_NO_START_LINE only means that the end of the text was reached.
            guard code == 0 || ERR_GET_REASON(code) == PEM_R_NO_START_LINE else {
                throw CertificateError("a certificate cannot be read")
            }
            ERR_clear_error()
            return all
        }
    }

    public var pem: String { MemoryBIO.text { bio in use { PEM_write_bio_X509(bio, $0) } } }

    /// Whether `authority` is a CA that issued this certificate. Validity periods are not checked.
    public func isSigned(by authority: Certificate) -> Bool {
        authority.isAuthority && isSigned(withKeyOf: authority)
            && use { own in
                authority.use { X509_NAME_cmp(X509_get_issuer_name(own), X509_get_subject_name($0)) == 0 }
            }
    }

    public func isSigned(withKeyOf other: Certificate) -> Bool {
        defer { ERR_clear_error() }
        return use { own in other.publicKey.use { X509_verify(own, $0) == 1 } }
    }

    /// Whether the certificate's key usage allows both TLS client and TLS server authentication.
    public var isForClientAndServer: Bool {
        use { x509 in
            [X509_PURPOSE_SSL_CLIENT, X509_PURPOSE_SSL_SERVER].allSatisfy { X509_check_purpose(x509, $0, 0) == 1 }
        }
    }

    /// Builds the issuer chain from `candidates`, as far as possible. If an issuer was renewed, the later expiry wins.
    public func issuers(among candidates: [Certificate]) -> [Certificate] {
        var path = [self]
        while let last = path.last, last.subject != last.issuer,
            let next = candidates.filter({ !path.contains($0) && last.isSigned(by: $0) }).max(by: {
                $0.notAfter < $1.notAfter
            })
        { path.append(next) }
        return Array(path.dropFirst())
    }

    public static let conversionAdvice =
        "convert DER with `openssl x509`, .p7b with `openssl pkcs7 -print_certs`, and .pfx with `openssl pkcs12 -noenc`"

    /// Calls `body` with a temporary OpenSSL `X509` for this certificate.
    package func use<Result>(_ body: (OpaquePointer?) -> Result) -> Result {
        let x509 = Self.parse(der)
        defer { X509_free(x509) }
        return body(x509)
    }

    private static func parse(_ der: [UInt8]) -> OpaquePointer? {
        der.withUnsafeBufferPointer { bytes in
            var place = bytes.baseAddress
            return d2i_X509(nil, &place, bytes.count)
        }
    }

    private static func date(_ time: UnsafePointer<ASN1_TIME>?) -> Date {
        var parts = tm()
        guard ASN1_TIME_to_tm(time, &parts) == 1 else { return .distantPast }
        return Date(timeIntervalSince1970: Double(timegm(&parts)))
    }
}

extension [Certificate] {
    /// Sorts a chain as TLS requires: the certificate of `key`, then its issuers. Unchanged if none has that key.
    public func ordered(for key: PublicKey) -> [Certificate] {
        guard let leaf = first(where: { $0.publicKey == key }) else { return self }
        let path = [leaf] + leaf.issuers(among: self)
        return path + filter { !path.contains($0) }
    }
}

public enum SubjectAltName: Sendable, Hashable {
    case dns(String)
    case uri(String)
    /// An IPv4 or IPv6 address, as 4 or 16 bytes.
    case address([UInt8])

    /// Converts and frees OpenSSL's `GENERAL_NAMES`. Unsupported name types are skipped.
    static func all(_ names: OpaquePointer?) -> [SubjectAltName] {
        guard let names else { return [] }
        defer { GENERAL_NAMES_free(names) }
        return (0..<max(0, wolfscale_count_names(names))).compactMap { index in
            var kind: Int32 = 0
            guard let value = wolfscale_name(names, index, &kind) else { return nil }
            let bytes = Array(
                UnsafeBufferPointer(start: ASN1_STRING_get0_data(value), count: Int(ASN1_STRING_length(value))))
            switch kind {
            case GEN_DNS: return .dns(String(decoding: bytes, as: UTF8.self))
            case GEN_URI: return .uri(String(decoding: bytes, as: UTF8.self))
            default: return .address(bytes)
            }
        }
    }

    /// Formats the names as a `subjectAltName` value in OpenSSL's configuration syntax.
    static func configuration(_ names: [SubjectAltName]) -> String {
        names.map { name in
            switch name {
            case .dns(let host): "DNS:\(host)"
            case .uri(let uri): "URI:\(uri)"
            case .address(let bytes) where bytes.count == 4: "IP:" + bytes.map { "\($0)" }.joined(separator: ".")
            case .address(let bytes):
                "IP:"
                    + stride(from: 0, to: bytes.count - 1, by: 2)
                    .map { String(UInt16(bytes[$0]) << 8 | UInt16(bytes[$0 + 1]), radix: 16) }.joined(separator: ":")
            }
        }.joined(separator: ",")
    }
}

enum DistinguishedName {
    static func text(_ name: OpaquePointer?) -> String {
        MemoryBIO.text { wolfscale_print_name($0, name) }
    }

    static func commonName(_ name: OpaquePointer?) -> String? {
        let index = X509_NAME_get_index_by_NID(name, NID_commonName, -1)
        guard index >= 0, X509_NAME_get_index_by_NID(name, NID_commonName, index) < 0 else { return nil }
        var text: UnsafeMutablePointer<UInt8>?
        let length = ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(name, index)))
        guard length >= 0, let text else { return nil }
        defer { CRYPTO_free(text, #file, #line) }
        return String(decoding: UnsafeBufferPointer(start: text, count: Int(length)), as: UTF8.self)
    }

    static func add(_ value: String, as field: String, to name: OpaquePointer?) -> Bool {
        let bytes = Array(value.utf8)
        return X509_NAME_add_entry_by_txt(name, field, MBSTRING_UTF8, bytes, Int32(bytes.count), -1, 0) == 1
    }
}

/// DER-encodes an object with an OpenSSL `i2d_*` function, which returns the length when given no buffer.
func encodeDER(_ write: (UnsafeMutablePointer<UnsafeMutablePointer<UInt8>?>?) -> Int32) -> [UInt8] {
    let length = Int(write(nil))
    guard length > 0 else { return [] }
    return [UInt8](unsafeUninitializedCapacity: length) { space, count in
        var place = space.baseAddress
        count = Int(write(&place))
    }
}

/// Passes text to and from OpenSSL through a memory BIO.
enum MemoryBIO {
    static func read<Result, Failure>(
        _ text: String, _ body: (OpaquePointer?) throws(Failure) -> Result
    ) throws(Failure) -> Result {
        let bio = BIO_new(BIO_s_mem())
        defer { BIO_free(bio) }
        let bytes = Array(text.utf8)
        if !bytes.isEmpty { BIO_write(bio, bytes, Int32(bytes.count)) }
        return try body(bio)
    }

    static func text(_ write: (OpaquePointer?) -> Int32) -> String {
        let bio = BIO_new(BIO_s_mem())
        defer { BIO_free(bio) }
        _ = write(bio)
        var bytes: [UInt8] = []
        var part = [UInt8](repeating: 0, count: 4_096)
        while case let count = Int(BIO_read(bio, &part, Int32(part.count))), count > 0 { bytes += part.prefix(count) }
        return String(decoding: bytes, as: UTF8.self)
    }
}
