import COpenSSL
import Cryptography
import NIOCore

public enum TLSError: Error, CustomStringConvertible {
    /// The peer closed the connection before the handshake completed.
    case closedInHandshake
    /// The peer's certificate is not signed by a trusted CA, or is outside its validity period.
    case untrusted(Certificate?, reason: String)
    /// The peer's certificate names another host, or the custom verification rejected it.
    case rejected(String)
    /// The peer rejected the handshake or violated the protocol. The text is OpenSSL's.
    case failed(String)

    public var description: String {
        switch self {
        case .closedInHandshake: "the other side closed the connection during the TLS handshake"
        case .untrusted(let certificate, let reason):
            "the certificate\(certificate.map { " \"\($0.subject)\" from \"\($0.issuer)\"" } ?? "") is not trusted: \(reason)"
        case .rejected(let verificationError): verificationError
        case .failed(let text): "TLS failed: \(text)"
        }
    }
}

/// The OpenSSL state of one TLS connection, without a socket: it reads from ``incoming`` and writes to ``outgoing``.
final class TLSSession {
    enum HandshakeRole {
        case server
        /// - Parameter host: The server name for SNI and verification; nil when connecting to an IP address.
        case client(host: String?)
    }

    /// Ciphertext from the network that OpenSSL has not consumed yet.
    var incoming = ByteBuffer()
    /// Ciphertext waiting to be written to the network.
    var outgoing = ByteBuffer()
    /// The peer's address, which ``TLSContext/Trust/signedForHost(by:)`` checks against its certificate.
    var address: SocketAddress?

    private let ssl: OpaquePointer
    private let context: TLSContext
    private var host: String?
    private var verificationError: TLSError?

    /// The maximum plaintext size of a TLS record.
    static let recordBytesMax = 16 << 10
    /// The maximum overhead per TLS record with any enabled cipher.
    private static let recordOverheadBytes = 96

    init(_ context: TLSContext, as side: HandshakeRole) throws(TLSError) {
        guard let ssl = SSL_new(context.handle) else { throw Self.lastError() }
        self.ssl = ssl
        self.context = context
        guard let bio = BIO_new(Self.bufferBIO) else { throw Self.lastError() }
        let session = Unmanaged.passUnretained(self).toOpaque()
        BIO_set_data(bio, session)
        BIO_set_init(bio, 1)
        SSL_set_bio(ssl, bio, bio)
        SSL_set_ex_data(ssl, 0, session)
        switch side {
        case .server: SSL_set_accept_state(ssl)
        case .client(let host):
            SSL_set_connect_state(ssl)
            guard wolfscale_offer_quick_curves(ssl) == 1 else { throw Self.lastError() }
            self.host = host.map { $0.hasSuffix(".") ? String($0.dropLast()) : $0 }
            if let host = self.host, wolfscale_set_server_name(ssl, host) != 1 { throw Self.lastError() }
        }
    }

    deinit { SSL_free(ssl) }

    /// - Returns: True if the handshake is complete, false if it needs more input from the peer.
    func continueHandshake() throws(TLSError) -> Bool {
        ERR_clear_error()
        let result = SSL_do_handshake(ssl)
        switch SSL_get_error(ssl, result) {
        case SSL_ERROR_NONE: return true
        case SSL_ERROR_WANT_READ: return false
        case SSL_ERROR_ZERO_RETURN: throw .closedInHandshake
        default:
            let error = Self.lastError()
            throw verificationError ?? error
        }
    }

    /// Decrypts all complete TLS records received so far and appends them to `plain`.
    /// - Returns: False once the peer has sent close_notify.
    func decrypt(into plain: inout ByteBuffer) throws(TLSError) -> Bool {
        ERR_clear_error()
        while incoming.readableBytes > 0 || SSL_pending(ssl) > 0 {
            // This much space holds all the plaintext, unless a record began in an earlier read.
            let space = incoming.readableBytes + Int(SSL_pending(ssl))
            var result: Int32 = 0
            plain.writeWithUnsafeMutableBytes(minimumWritableBytes: space) {
                result = SSL_read(ssl, $0.baseAddress, Int32(clamping: $0.count))
                return max(0, Int(result))
            }
            if result > 0 { continue }
            switch SSL_get_error(ssl, result) {
            case SSL_ERROR_WANT_READ: return true
            case SSL_ERROR_ZERO_RETURN: return false
            default: throw Self.lastError()
            }
        }
        return true
    }

    func encrypt(_ plain: ByteBuffer) throws(TLSError) {
        guard plain.readableBytes > 0 else { return }
        let records = plain.readableBytes / Self.recordBytesMax + 1
        outgoing.reserveCapacity(minimumWritableBytes: plain.readableBytes + records * Self.recordOverheadBytes)
        var written = 0
        // The output buffer never fills up, so OpenSSL writes everything or fails.
        guard plain.withUnsafeReadableBytes({ SSL_write_ex(ssl, $0.baseAddress, $0.count, &written) }) == 1 else {
            throw Self.lastError()
        }
    }

    /// Queues the close_notify alert for the peer.
    func sendCloseNotify() {
        SSL_shutdown(ssl)
        ERR_clear_error()
    }

    /// The peer's certificate as accepted in the handshake; nil if it presented none.
    var peerCertificate: Certificate? { SSL_get0_peer_certificate(ssl).map(Certificate.init) }

    private static func lastError() -> TLSError {
        let code = ERR_peek_error()
        ERR_clear_error()
        let text = ERR_reason_error_string(code).map { String(cString: $0) }
        return .failed(text ?? "error \(code) of OpenSSL")
    }

    // MARK: Peer certificate verification

    /// The certificate verification callback, which OpenSSL calls during the handshake in place of its own check.
    static func verify(_ check: OpaquePointer?) -> Bool {
        guard let ssl = X509_STORE_CTX_get_ex_data(check, SSL_get_ex_data_X509_STORE_CTX_idx()) else { return false }
        let session = session(SSL_get_ex_data(OpaquePointer(ssl), 0))
        session.verificationError = session.verificationError(to: check)
        // The verification error code determines which TLS alert the peer receives.
        if case .rejected? = session.verificationError { X509_STORE_CTX_set_error(check, X509_V_ERR_CERT_REJECTED) }
        return session.verificationError == nil
    }

    private func verificationError(to check: OpaquePointer?) -> TLSError? {
        if case .judged(let judge) = context.trust {
            return judge((0..<8).compactMap { wolfscale_shown_certificate(check, $0).map(Certificate.init) })
                .map(TLSError.rejected)
        }
        let presented = X509_STORE_CTX_get0_cert(check)
        guard X509_verify_cert(check) == 1 else {
            let reason = X509_verify_cert_error_string(Int(X509_STORE_CTX_get_error(check)))
            return .untrusted(presented.map(Certificate.init), reason: reason.map { String(cString: $0) } ?? "")
        }
        guard case .signedForHost = context.trust else { return nil }
        // The common name is matched only if the certificate has no subject alternative names.
        let hasNames = X509_get_ext_by_NID(presented, NID_subject_alt_name, -1) >= 0
        let flags = UInt32(hasNames ? X509_CHECK_FLAG_NEVER_CHECK_SUBJECT : 0)
        if let host, X509_check_host(presented, host, 0, flags, nil) == 1 { return nil }
        if let address = address?.ipAddress, X509_check_ip_asc(presented, address, 0) == 1 { return nil }
        let names = [host, address?.ipAddress].compactMap { $0 }.joined(separator: " or ")
        return .rejected("the other side's certificate does not name \(names.isEmpty ? "its host" : names)")
    }

    // MARK: An OpenSSL BIO backed by byte buffers

    private static func session(_ pointer: UnsafeMutableRawPointer) -> TLSSession {
        Unmanaged.fromOpaque(pointer).takeUnretainedValue()
    }

    nonisolated(unsafe) private static let bufferBIO: OpaquePointer? = {
        let method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "ByteBuffer")
        BIO_meth_set_write(method) { bio, bytes, count in
            let bytes = UnsafeRawBufferPointer(start: bytes, count: Int(count))
            return Int32(TLSSession.session(BIO_get_data(bio)).outgoing.writeBytes(bytes))
        }
        BIO_meth_set_read(method) { bio, space, count in
            BIO_clear_flags(bio, BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY)
            let taken = TLSSession.session(BIO_get_data(bio)).incoming.readWithUnsafeReadableBytes { bytes in
                let taken = UnsafeRawBufferPointer(rebasing: bytes.prefix(Int(count)))
                UnsafeMutableRawBufferPointer(start: space, count: Int(count)).copyMemory(from: taken)
                return taken.count
            }
            if taken > 0 { return Int32(taken) }
            BIO_set_flags(bio, BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY)
            return -1
        }
        BIO_meth_set_ctrl(method) { _, command, _, _ in command == BIO_CTRL_FLUSH ? 1 : 0 }
        return method
    }()
}
