import ClusterCore
import Cryptography
import FoundationEssentials

/// A token that admits one new node. It pins the cluster's CA, which authenticates the cluster, and carries a secret,
/// which authenticates the node. Neither side stores it; the issuer keeps only ``digest``.
///
/// Text form: `wolfscale-`, then in base64url the CA certificate's SHA-256 (32 bytes), the secret (24 bytes) and, to
/// catch typos, the first 4 bytes of the SHA-256 of both. `@host:port` may follow.
public struct JoinToken: Sendable, Hashable {
    /// SHA-256 of the certificate (DER) of the authority that signed the issuing node's certificate.
    public let authority: [UInt8]
    public let secret: [UInt8]
    /// The peer address of the issuing node; nil if its bearer has to know that.
    public var address: String?

    static let prefix = "wolfscale-"
    private static let authorityBytes = 32
    private static let secretBytes = 24
    private static let checkBytes = 4

    /// Creates a token with a random secret.
    ///
    /// - Parameter authority: The CA certificate's 32-byte fingerprint.
    public init(authority: [UInt8]) {
        precondition(authority.count == Self.authorityBytes, "a fingerprint of \(authority.count) bytes")
        self.authority = authority
        secret = (0..<Self.secretBytes).map { _ in UInt8.random(in: 0...255) }
    }

    /// Parses a token's text form and verifies its checksum.
    public init(_ text: String) throws(TLSCredentialError) {
        let parts: [Substring] = text.split(separator: "@", maxSplits: 1, omittingEmptySubsequences: false)
        let text: Substring = parts[0]
        address = parts.dropFirst().first.map(String.init)
        let whole = Self.authorityBytes + Self.secretBytes + Self.checkBytes
        guard text.hasPrefix(Self.prefix), text.utf8.count == Self.prefix.utf8.count + (whole * 4 + 2) / 3,
            let bytes = Self.decode(text.dropFirst(Self.prefix.count)), bytes.count == whole,
            Self.check(bytes.dropLast(Self.checkBytes)) == Array(bytes.suffix(Self.checkBytes)),
            parts.count == 1 || parts[1].wholeMatch(of: /\S+:[1-9][0-9]{0,4}/) != nil
        else {
            throw TLSCredentialError(
                .badToken, "this is not a token, or a part of it is missing",
                remedy: "give the whole token that `wolfscale bridge create` or `wolfscale cert token` printed")
        }
        authority = Array(bytes.prefix(Self.authorityBytes))
        secret = Array(bytes.dropFirst(Self.authorityBytes).prefix(Self.secretBytes))
    }

    public var text: String {
        let bytes = authority + secret
        let base64 = Data(bytes + Self.check(bytes)).base64EncodedString()
        return Self.prefix + String(base64.map { $0 == "+" ? "-" : $0 == "/" ? "_" : $0 })
            + (address.map { "@" + $0 } ?? "")
    }

    /// The secret's SHA-256 in hexadecimal, which the issuer stores instead of the secret.
    public var digest: String { Self.digest(of: secret) }

    public static func digest(of secret: [UInt8]) -> String {
        CryptoHash.sha256(secret).hex
    }

    private static func check(_ bytes: some Sequence<UInt8>) -> [UInt8] {
        Array(CryptoHash.sha256(Array(bytes)).prefix(checkBytes))
    }

    private static func decode(_ text: Substring) -> [UInt8]? {
        Data(base64Encoded: String(text.map { $0 == "-" ? "+" : $0 == "_" ? "/" : $0 })).map { [UInt8]($0) }
    }
}

/// A token's description omits the secret, so that it cannot leak into logs.
extension JoinToken: CustomStringConvertible {
    public var description: String { Self.prefix + "…" }
}
