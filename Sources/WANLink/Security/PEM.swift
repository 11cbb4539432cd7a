import Cryptography

/// Parses PEM certificates and keys, with errors that an operator can act on.
enum PEM {
    /// The size limit for PEM input, far above any real certificate file.
    static let bytesMax = 1 << 20

    static func certificates(_ text: String) throws(SecurityError) -> [Certificate] {
        guard text.utf8.count <= bytesMax else {
            throw SecurityError(.malformed, "it is longer than \(bytesMax) bytes")
        }
        let certificates: [Certificate]
        do { certificates = try Certificate.all(inPEM: text) } catch {
            throw SecurityError(.malformed, "it has no certificate that can be read (\(error))")
        }
        guard !certificates.isEmpty else {
            throw SecurityError(
                .malformed, "it holds no certificate (BEGIN CERTIFICATE)", remedy: Certificate.conversionAdvice)
        }
        return certificates
    }

    static func privateKey(_ text: String) throws(SecurityError) -> PrivateKey {
        guard text.utf8.count <= bytesMax else {
            throw SecurityError(.malformed, "it is longer than \(bytesMax) bytes")
        }
        guard text.contains("PRIVATE KEY-----") else {
            throw SecurityError(.malformed, "it holds no private key (BEGIN PRIVATE KEY)")
        }
        do { return try PrivateKey(pem: text) } catch {
            throw SecurityError(.malformed, "it holds no private key that can be read (\(error))")
        }
    }
}
