import Cryptography
import Foundation

/// A secret in a place that others can read.
enum SealedText {
    static func seal(_ text: String, key: [UInt8]) -> String {
        Data(SealingKey(Digest.sha256(key)).seal(Array(text.utf8))).base64EncodedString()
    }

    static func open(_ sealed: String, key: [UInt8]) throws -> String {
        guard let data = Data(base64Encoded: sealed) else { throw ImportError("the stored password is damaged") }
        return String(decoding: try SealingKey(Digest.sha256(key)).open(Array(data)), as: UTF8.self)
    }
}
