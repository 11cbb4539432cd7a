import Cryptography
import HTTPTypes

/// A request's `Idempotency-Key`, with a fingerprint that detects reuse of the key for a different request.
struct IdempotentRequest: Sendable, Hashable {
    static let keyBytesMax = 255

    let key: String
    /// SHA-256 of the path and the body, whatever the order and spacing of its JSON.
    let fingerprint: [UInt8]

    /// Returns nil if the request has no `Idempotency-Key` header.
    /// - Parameter path: The request's path, without the query string.
    init?(_ headers: HTTPFields, path: String, body: JSONValue) throws(Problem) {
        guard let text = headers[.idempotencyKey] else { return nil }
        key = try IdempotentRequest.key(text)
        fingerprint = Digest.sha256(Array("POST \(path)\n\(body.canonical.text)".utf8))
    }

    /// Validates an `Idempotency-Key` value, which may be bare or quoted as an HTTP structured field.
    static func key(_ text: String) throws(Problem) -> String {
        var key = text[...]
        if key.count >= 2, key.first == "\"", key.last == "\"" { key = key.dropFirst().dropLast() }
        guard (1...keyBytesMax).contains(key.utf8.count), key.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }) else {
            throw .badRequest(
                "The header Idempotency-Key must have 1 to \(keyBytesMax) printable ASCII characters without spaces, as a UUID "
                    + "has, and be there once.")
        }
        return String(key)
    }
}

extension HTTPField.Name {
    static let idempotencyKey = HTTPField.Name("Idempotency-Key")!
    /// Marks a response that replays the result of an earlier request with the same idempotency key.
    static let idempotentReplayed = HTTPField.Name("Idempotent-Replayed")!
}
