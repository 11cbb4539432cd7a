import COpenSSL

/// The output of `openssl enc -aes-256-cbc`, which is the format of MariaDB's encrypted key files.
public enum PasswordEncryptedFile {
    private static let magic = Array("Salted__".utf8)
    private static let saltBytes = 8
    private static let keyBytes = 32
    private static let blockBytes = 16

    /// The format is not authenticated: a wrong password usually gives nil, and sometimes random bytes.
    ///
    /// - Parameters:
    ///   - digest: The `-md` option, such as `sha1`.
    ///   - iterations: The `-iter` option of PBKDF2, or 0 for OpenSSL's original key derivation.
    public static func decrypt(_ file: [UInt8], password: String, digest: String, iterations: Int32) -> [UInt8]? {
        defer { ERR_clear_error() }
        let salt = Array(file.dropFirst(magic.count).prefix(saltBytes))
        let ciphertext = Array(file.dropFirst(magic.count + saltBytes))
        guard file.starts(with: magic), !ciphertext.isEmpty, let length = Int32(exactly: ciphertext.count),
            let hash = EVP_get_digestbyname(digest)
        else { return nil }

        var key = [UInt8](repeating: 0, count: keyBytes + blockBytes)
        var vector = [UInt8](repeating: 0, count: blockBytes)
        let passwordBytes = Int32(password.utf8.count)
        if iterations > 0 {
            PKCS5_PBKDF2_HMAC(password, passwordBytes, salt, Int32(saltBytes), iterations, hash, Int32(key.count), &key)
            vector = key.suffix(blockBytes)
        } else {
            EVP_BytesToKey(EVP_aes_256_cbc(), hash, salt, Array(password.utf8), passwordBytes, 1, &key, &vector)
        }

        let context = EVP_CIPHER_CTX_new()
        defer { EVP_CIPHER_CTX_free(context) }
        var body = [UInt8](repeating: 0, count: ciphertext.count + blockBytes)
        var tail = [UInt8](repeating: 0, count: blockBytes)
        var (bodyBytes, tailBytes): (Int32, Int32) = (0, 0)
        guard EVP_DecryptInit_ex2(context, EVP_aes_256_cbc(), key, vector, nil) == 1,
            EVP_DecryptUpdate(context, &body, &bodyBytes, ciphertext, length) == 1,
            EVP_DecryptFinal_ex(context, &tail, &tailBytes) == 1
        else { return nil }
        return Array(body[..<Int(bodyBytes)] + tail[..<Int(tailBytes)])
    }
}
