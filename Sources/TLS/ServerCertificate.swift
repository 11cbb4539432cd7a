import Cryptography
import Synchronization

/// The certificate of a listener for TLS 1.2 and later. It can be replaced at any time; open connections keep the old one.
public final class ServerCertificate: Sendable {
    public struct LoadedCertificate: Sendable {
        public let context: TLSContext
        /// The listener's certificate, then its issuers.
        public let chain: [Certificate]
        /// The SHA-256 of the listener's certificate.
        public let fingerprint: [UInt8]

        fileprivate init(_ identity: TLSIdentity) throws(CertificateError) {
            context = try TLSContext(identity, trusting: .anybody, from: .v12)
            chain = [identity.certificate] + identity.issuers
            fingerprint = CryptoHash.sha256(identity.certificate.der)
        }
    }

    /// The paths of the PEM files; nil for a certificate that exists only in memory.
    public let files: (certificate: String, privateKey: String)?
    private let loaded: Mutex<LoadedCertificate>

    /// Reads the certificate and key from PEM files, blocking the thread.
    public init(certificate: String, privateKey: String) throws(CertificateError) {
        loaded = Mutex(try LoadedCertificate(TLSIdentity(certificateFile: certificate, keyFile: privateKey)))
        files = (certificate, privateKey)
    }

    public init(certificatePEM: String, keyPEM: String) throws(CertificateError) {
        loaded = Mutex(
            try LoadedCertificate(TLSIdentity(chain: Certificate.all(inPEM: certificatePEM), keyPEM: keyPEM)))
        files = nil
    }

    public var current: LoadedCertificate { loaded.withLock { $0 } }

    /// Reads the files again; blocks. If they cannot be used, the old certificate stays.
    public func reload() throws(CertificateError) {
        guard let files else { return }
        let fresh = try LoadedCertificate(TLSIdentity(certificateFile: files.certificate, keyFile: files.privateKey))
        loaded.withLock { $0 = fresh }
    }
}
