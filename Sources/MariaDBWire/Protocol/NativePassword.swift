import ClusterCore
import Cryptography

/// A MariaDB account. An empty password also serves for accounts that log in with `unix_socket`.
public struct MariaDBCredentials: Sendable, Hashable {
    public var user: String
    public var password: String

    public init(user: String, password: String = "") {
        self.user = user
        self.password = password
    }
}

/// `mysql_native_password`: the reply is SHA1(password) XOR SHA1(salt + SHA1(SHA1(password))), empty if no password.
package enum NativePassword {
    package static let plugin = "mysql_native_password"

    package static func reply(password: String, salt: [UInt8]) -> [UInt8] {
        password.isEmpty ? [] : reply(passwordDigest: sha1(Array(password.utf8)), salt: salt)
    }

    /// Whether `reply` was computed from `password` and `salt`. The comparison takes constant time.
    package static func verify(reply: [UInt8], password: String, salt: [UInt8]) -> Bool {
        CryptoHash.areEqual(self.reply(password: password, salt: salt), reply)
    }

    /// 20 random bytes from 1 to 127, as servers send them: some clients stop at a NUL.
    package static func makeSalt() -> [UInt8] {
        (0..<HandshakeV10.saltBytes).map { _ in UInt8.random(in: 1...127) }
    }

    /// Computes the scramble from SHA1(password) alone, which the proxy recovers from the client's login.
    package static func reply(passwordDigest: [UInt8], salt: [UInt8]) -> [UInt8] {
        zip(passwordDigest, sha1(salt + sha1(passwordDigest))).map { $0 ^ $1 }
    }

    /// Recovers SHA1(password) from a client's scramble and the stored SHA1(SHA1(password)); nil if the password is
    /// wrong. The comparison takes constant time.
    package static func passwordDigest(reply: [UInt8], stored: [UInt8], salt: [UInt8]) -> [UInt8]? {
        guard reply.count == 20, stored.count == 20 else { return nil }
        let digest = zip(reply, sha1(salt + stored)).map { $0 ^ $1 }
        return CryptoHash.areEqual(stored, sha1(digest)) ? digest : nil
    }

    /// The proof that MariaDB clients from 11.4 on accept instead of a CA-signed certificate: it shows that the server
    /// knows the password hash and sent this certificate. It is the info message of the login's OK packet.
    ///
    /// - Parameter certificate: The SHA-256 of the certificate's DER form.
    package static func proof(stored: [UInt8], salt: [UInt8], certificate: [UInt8]) -> String {
        "\u{1}" + CryptoHash.sha256(stored, salt, certificate).hex.uppercased()
    }

    package static func stored(passwordDigest: [UInt8]) -> [UInt8] { sha1(passwordDigest) }

    /// The password hash as the server stores it, and as `PASSWORD()` returns it.
    package static func stored(_ password: String) -> String { "*" + sha1(sha1(Array(password.utf8))).hex.uppercased() }

    private static func sha1(_ bytes: [UInt8]) -> [UInt8] { CryptoHash.sha1(bytes) }
}
