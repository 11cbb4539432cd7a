import COpenSSL
import Cryptography
import Foundation

/// An OpenSSL context shared by many connections: the certificate to present, and how to verify the peer's.
public final class TLSContext: @unchecked Sendable {  // OpenSSL lets threads share a context that nobody changes
    public enum Version: Sendable { case v12, v13 }

    /// The policy for verifying the peer's certificate.
    public enum Trust: Sendable {
        /// Accepts any peer. A server does not request a client certificate.
        case anybody
        /// Requires a certificate signed by a trusted CA, without checking its name.
        case signed(by: TrustedCAs)
        /// For servers: a client certificate is optional, but must be signed by a trusted CA if presented.
        case signedOrNone(by: TrustedCAs)
        /// For clients: requires a certificate from a trusted CA that names the dialled host or the peer's IP address.
        case signedForHost(by: TrustedCAs)
        /// The closure receives the peer's chain, leaf first, and returns a reason to reject it, or nil.
        case judged(by: @Sendable ([Certificate]) -> String?)
    }

    let handle: OpaquePointer
    public let trust: Trust

    /// - Parameter identity: The certificate and key to present; nil for a client without one.
    public init(_ identity: TLSIdentity?, trusting trust: Trust, from version: Version) throws(CertificateError) {
        guard let handle = SSL_CTX_new(TLS_method()) else {
            throw CertificateError(
                "OpenSSL cannot create a TLS context (usually a lack of memory, or an invalid openssl.cnf)")
        }
        self.handle = handle
        self.trust = trust
        // Debian's default security level, 2, rejects 1024-bit RSA keys, and level 1 still rejects SHA-1, even in our
        // own certificate. If only the peer verifies, that is left to the peer. Versions and ciphers are set below.
        let level: Int32 = if case .anybody = trust { 0 } else { 1 }
        SSL_CTX_set_security_level(handle, level)
        guard wolfscale_configure_tls(handle, version == .v13 ? TLS1_3_VERSION : TLS1_2_VERSION) == 1,
            SSL_CTX_set_cipher_list(handle, Self.tls12Ciphers) == 1,
            SSL_CTX_set_ciphersuites(handle, Self.tls13Ciphers) == 1
        else {
            throw CertificateError(
                "OpenSSL rejects the TLS versions or ciphers that wolfscale needs (openssl.cnf may forbid them)")
        }
        if let identity { try present(identity) }
        try verifyPeers()
    }

    deinit { SSL_CTX_free(handle) }

    /// The TLS 1.2 ciphers, fastest first. Old drivers support only the last ones.
    private static let tls12Ciphers =
        "ECDHE+AES128+AESGCM:ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE+AES:kRSA+AESGCM:kRSA+AES:!AESCCM:!aNULL:!PSK"
    private static let tls13Ciphers = "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"

    private func present(_ identity: TLSIdentity) throws(CertificateError) {
        guard identity.certificate.use({ SSL_CTX_use_certificate(handle, $0) }) == 1,
            identity.issuers.allSatisfy({ $0.use { wolfscale_add_to_chain(handle, $0) } == 1 })
        else { throw CertificateError("the certificate cannot be used") }
        guard identity.key.use({ SSL_CTX_use_PrivateKey(handle, $0) }) == 1, SSL_CTX_check_private_key(handle) == 1
        else { throw CertificateError("the key does not belong to the certificate") }
    }

    private func verifyPeers() throws(CertificateError) {
        var mode = SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT
        switch trust {
        case .anybody: return
        case .signed(let authorities), .signedForHost(let authorities): try authorities.load(into: handle)
        case .signedOrNone(let authorities):
            try authorities.load(into: handle)
            mode = SSL_VERIFY_PEER
        case .judged: break
        }
        // An issuing CA may be trusted without its root.
        X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(handle), UInt(X509_V_FLAG_PARTIAL_CHAIN))
        SSL_CTX_set_verify(handle, mode, nil)
        SSL_CTX_set_cert_verify_callback(handle, { check, _ in TLSSession.verify(check) ? 1 : 0 }, nil)
    }
}

/// A certificate with its key.
public struct TLSIdentity: Sendable {
    public var certificate: Certificate
    /// The issuing CAs' certificates, which are presented along with the leaf.
    public var issuers: [Certificate]
    var key: PrivateKey

    /// - Parameter chain: the certificate and its issuers, in any order.
    public init(chain: [Certificate], keyPEM: String) throws(CertificateError) {
        key = try PrivateKey(pem: keyPEM)
        let chain = chain.ordered(for: key.publicKey)
        guard let first = chain.first else { throw CertificateError("there is no certificate (BEGIN CERTIFICATE)") }
        (certificate, issuers) = (first, Array(chain.dropFirst()))
    }

    /// Reads the certificate chain and key from PEM files, blocking the thread.
    public init(certificateFile: String, keyFile: String) throws(CertificateError) {
        try self.init(chain: try Certificate.all(inFile: certificateFile), keyPEM: try text(of: keyFile))
    }
}

public enum TrustedCAs: Sendable {
    case only([Certificate])
    /// The operating system's CAs, plus the given ones.
    case system(and: [Certificate] = [])
    /// The CAs in a PEM file, or in a directory prepared by `openssl rehash`.
    case path(String)

    fileprivate func load(into context: OpaquePointer) throws(CertificateError) {
        switch self {
        case .only(let certificates):
            let store = SSL_CTX_get_cert_store(context)
            guard certificates.allSatisfy({ $0.use { X509_STORE_add_cert(store, $0) } == 1 }) else {
                throw CertificateError("an authority's certificate cannot be used")
            }
        case .system(let others):
            guard SSL_CTX_set_default_verify_paths(context) == 1 else {
                throw CertificateError("the system's authorities cannot be read")
            }
            try Self.only(others).load(into: context)
        case .path(let path):
            var isFolder: ObjCBool = false
            _ = FileManager.default.fileExists(atPath: path, isDirectory: &isFolder)
            let load = isFolder.boolValue ? SSL_CTX_load_verify_dir : SSL_CTX_load_verify_file
            guard load(context, path) == 1 else { throw CertificateError("\(path) cannot be read as certificates") }
        }
    }
}

extension Certificate {
    /// Reads all certificates in a PEM file, blocking the thread. Throws if there are none.
    public static func all(inFile path: String) throws(CertificateError) -> [Certificate] {
        let certificates = try all(inPEM: text(of: path))
        guard !certificates.isEmpty else {
            throw CertificateError("\(path) holds no certificate (BEGIN CERTIFICATE); \(conversionAdvice)")
        }
        return certificates
    }
}

private func text(of path: String) throws(CertificateError) -> String {
    do { return String(decoding: try Data(contentsOf: URL(filePath: path)), as: UTF8.self) } catch {
        let code: POSIXErrorCode = ((error as? CocoaError)?.underlying as? POSIXError)?.code ?? .EIO
        throw CertificateError("\(path) cannot be read (\(String(cString: strerror(code.rawValue))))")
    }
}
