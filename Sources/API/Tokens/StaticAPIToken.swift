import ClusterCore
import Cryptography
import Foundation

/// A secret that is compared in constant time and never printed.
public struct StaticAPIToken: Sendable, CustomStringConvertible {
    private let bytes: [UInt8]

    /// - Precondition: `secret` is not empty.
    public init(_ secret: String) {
        precondition(!secret.isEmpty, "an empty secret would let everyone in")
        bytes = Array(secret.utf8)
    }

    public var description: String { "***" }

    /// Compares in constant time. Only a difference in length may be observable.
    func matches(_ candidate: some StringProtocol) -> Bool {
        CryptoHash.areEqual(bytes, Array(candidate.utf8))
    }
}

/// An API token issued by the cluster: `wolfscale_`, a public ID of 16 hexadecimal digits, `_`, and 256 random bits in
/// base64url. Members store only its digest. A secret with this much entropy needs no slow hash.
public struct IssuedAPIToken: Sendable, CustomStringConvertible {
    private static let prefix = "wolfscale_"
    private static let idLength = 16
    private static let secretLength = 43
    private static let alphabet = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_".utf8)

    /// The public ID, by which the token's ``APITokenRecord`` is found.
    public let id: String
    private let secret: String

    /// Generates a token from the system's random number generator.
    public init() {
        id = Hexadecimal.randomID()
        var letters = (0..<Self.secretLength).map { _ in Self.alphabet[Int.random(in: 0..<64)] }
        // 43 base64 characters hold 258 bits. The last two bits are padding and must be zero.
        letters[Self.secretLength - 1] = Self.alphabet[Int.random(in: 0..<16) * 4]
        secret = String(decoding: letters, as: UTF8.self)
    }

    /// Parses a token. Returns nil if the text does not have the format of an issued token.
    public init?(_ text: some StringProtocol) {
        guard text.utf8.count == Self.prefix.utf8.count + Self.idLength + 1 + Self.secretLength,
            text.hasPrefix(Self.prefix)
        else { return nil }
        let parts = text.dropFirst(Self.prefix.count).split(separator: "_", maxSplits: 1)
        guard parts.count == 2, parts[0].utf8.count == Self.idLength, parts[1].utf8.count == Self.secretLength,
            parts[0].utf8.allSatisfy("0123456789abcdef".utf8.contains),
            parts[1].utf8.allSatisfy({ Self.alphabet.contains($0) })
        else { return nil }
        id = String(parts[0])
        secret = String(parts[1])
    }

    /// The full token, including the secret. It is shown only once, on creation.
    public var text: String { "\(Self.prefix)\(id)_\(secret)" }
    public var description: String { "\(Self.prefix)\(id)_***" }

    /// The SHA-256 of the full token, in hexadecimal.
    var digest: String { CryptoHash.sha256(Array(text.utf8)).hex }
}

package enum Hexadecimal {
    /// 64 random bits as 16 hexadecimal digits.
    static func randomID() -> String {
        let digits = String(UInt64.random(in: 0 ... .max), radix: 16)
        return String(repeating: "0", count: 16 - digits.count) + digits
    }

    package static func bytes(_ text: some StringProtocol) -> [UInt8]? {
        let digits = text.compactMap(\.hexDigitValue)
        guard digits.count == text.count, digits.count.isMultiple(of: 2) else { return nil }
        return stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
    }
}
