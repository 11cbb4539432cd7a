import COpenSSL

/// A PKCS #10 certificate signing request (CSR).
public struct SigningRequest {
    public let commonName: String?
    public let names: [AlternativeName]
    public let publicKey: PublicKey
    public let isSignedWithItsKey: Bool

    /// Creates a certificate signing request, signed with `key`, in PEM format.
    public static func make(
        commonName: String, names: [AlternativeName], key: PrivateKey
    ) throws(CertificateFailure) -> String {
        let request = X509_REQ_new()
        defer { X509_REQ_free(request) }
        let isGood = key.use { key in
            X509_REQ_set_version(request, 0) == 1
                && DistinguishedName.add(commonName, as: "CN", to: X509_REQ_get_subject_name(request))
                && X509_REQ_set_pubkey(request, key) == 1
                && (names.isEmpty || wolfscale_request_names(request, AlternativeName.configuration(names)) == 1)
                && X509_REQ_sign(request, key, EVP_sha256()) > 0
        }
        guard isGood else { throw CertificateFailure("the signing request cannot be made") }
        return TextBuffer.text { PEM_write_bio_X509_REQ($0, request) }
    }

    public init(pem: String) throws(CertificateFailure) {
        guard let request = TextBuffer.read(pem, { PEM_read_bio_X509_REQ($0, nil, wolfscale_no_password, nil) }) else {
            throw CertificateFailure("the signing request cannot be read")
        }
        defer {
            X509_REQ_free(request)
            ERR_clear_error()
        }
        let key = X509_REQ_get0_pubkey(request)
        guard let key else { throw CertificateFailure("the signing request has no key") }
        commonName = DistinguishedName.commonName(X509_REQ_get_subject_name(request))
        names = AlternativeName.all(wolfscale_requested_names(request))
        publicKey = PublicKey(key)
        isSignedWithItsKey = X509_REQ_verify(request, key) == 1
    }
}
