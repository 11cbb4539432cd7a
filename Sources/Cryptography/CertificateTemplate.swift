import COpenSSL
import Foundation

/// The fields of a certificate that is yet to be signed.
public struct CertificateTemplate {
    public enum Purpose: Equatable {
        case authority
        /// A member's certificate, valid for TLS client and server authentication.
        case node([SubjectAltName])
        /// A certificate without extensions, which leaves its usage unspecified.
        case none
    }

    public var organization: String?
    public var commonName: String
    public var purpose: Purpose
    public var notBefore: Date
    public var notAfter: Date

    public init(
        organization: String? = nil, commonName: String, purpose: Purpose, notBefore: Date, notAfter: Date
    ) {
        self.organization = organization
        self.commonName = commonName
        self.purpose = purpose
        self.notBefore = notBefore
        self.notAfter = notAfter
    }

    /// - Parameter publicKey: The subject's public key.
    /// - Parameter issuer: The issuing CA's certificate; nil for a self-signed certificate.
    public func signed(
        with key: PrivateKey, for publicKey: PublicKey, by issuer: Certificate? = nil
    ) throws(CertificateError) -> Certificate {
        guard let x509 = X509_new() else { throw CertificateError("the certificate cannot be made") }
        defer { X509_free(x509) }
        var random = SystemRandomNumberGenerator()
        // A serial number must be positive, so its first byte is 1 to 127.
        let serial =
            [UInt8.random(in: 1...127, using: &random)]
            + (0..<19).map { _ in UInt8.random(in: 0 ... .max, using: &random) }
        let number = BN_bin2bn(serial, Int32(serial.count), nil)
        defer { BN_free(number) }
        let subject = X509_get_subject_name(x509)
        var succeeded =
            X509_set_version(x509, 2) == 1 && BN_to_ASN1_INTEGER(number, X509_get_serialNumber(x509)) != nil
            && ASN1_TIME_set(X509_getm_notBefore(x509), time_t(notBefore.timeIntervalSince1970)) != nil
            && ASN1_TIME_set(X509_getm_notAfter(x509), time_t(notAfter.timeIntervalSince1970)) != nil
            && publicKey.use { X509_set_pubkey(x509, $0) } == 1
        if let organization { succeeded = succeeded && DistinguishedName.add(organization, as: "O", to: subject) }
        succeeded =
            succeeded && DistinguishedName.add(commonName, as: "CN", to: subject)
            && key.use { key in
                guard let issuer else { return finish(x509, issuer: x509, key) }
                return issuer.use { finish(x509, issuer: $0, key) }
            }
        guard succeeded else { throw CertificateError("the certificate cannot be made") }
        return Certificate(x509)
    }

    /// Adds the issuer and the extensions, and signs. For a self-signed certificate, `issuer` is `x509` itself.
    private func finish(_ x509: OpaquePointer, issuer: OpaquePointer?, _ key: OpaquePointer?) -> Bool {
        X509_set_issuer_name(x509, X509_get_subject_name(issuer)) == 1
            && extensions(isIssued: issuer != x509).allSatisfy { kind, value in
                wolfscale_add_extension(x509, issuer, kind, value) == 1
            } && X509_sign(x509, key, EVP_sha256()) > 0
    }

    /// The X.509 extensions for the certificate's purpose, in OpenSSL's configuration syntax.
    private func extensions(isIssued: Bool) -> [(Int32, String)] {
        switch purpose {
        case .none: []
        case .authority:
            [
                (NID_basic_constraints, "critical,CA:TRUE,pathlen:0"), (NID_key_usage, "critical,keyCertSign,cRLSign"),
                (NID_subject_key_identifier, "hash"),
            ]
        case .node(let names):
            [
                (NID_basic_constraints, "critical,CA:FALSE"), (NID_key_usage, "critical,digitalSignature"),
                (NID_ext_key_usage, "serverAuth,clientAuth"),
                (NID_subject_alt_name, SubjectAltName.configuration(names)), (NID_subject_key_identifier, "hash"),
            ] + (isIssued ? [(NID_authority_key_identifier, "keyid")] : [])
        }
    }
}

/// A request in PKCS #10 format.
public struct CertificateSigningRequest {
    public let commonName: String?
    public let names: [SubjectAltName]
    public let publicKey: PublicKey
    public let isSignedWithItsKey: Bool

    /// Creates a certificate signing request, signed with `key`, in PEM format.
    public static func make(
        commonName: String, names: [SubjectAltName], key: PrivateKey
    ) throws(CertificateError) -> String {
        let request = X509_REQ_new()
        defer { X509_REQ_free(request) }
        let succeeded = key.use { key in
            X509_REQ_set_version(request, 0) == 1
                && DistinguishedName.add(commonName, as: "CN", to: X509_REQ_get_subject_name(request))
                && X509_REQ_set_pubkey(request, key) == 1
                && (names.isEmpty || wolfscale_request_names(request, SubjectAltName.configuration(names)) == 1)
                && X509_REQ_sign(request, key, EVP_sha256()) > 0
        }
        guard succeeded else { throw CertificateError("the signing request cannot be made") }
        return MemoryBIO.text { PEM_write_bio_X509_REQ($0, request) }
    }

    public init(pem: String) throws(CertificateError) {
        guard let request = MemoryBIO.read(pem, { PEM_read_bio_X509_REQ($0, nil, wolfscale_no_password, nil) }) else {
            throw CertificateError("the signing request cannot be read")
        }
        defer {
            X509_REQ_free(request)
            ERR_clear_error()
        }
        let key = X509_REQ_get0_pubkey(request)
        guard let key else { throw CertificateError("the signing request has no key") }
        commonName = DistinguishedName.commonName(X509_REQ_get_subject_name(request))
        names = SubjectAltName.all(wolfscale_requested_names(request))
        publicKey = PublicKey(key)
        isSignedWithItsKey = X509_REQ_verify(request, key) == 1
    }
}
