import COpenSSL

/// An AES-256-GCM key for authenticated encryption. Sealed data consists of the nonce, the ciphertext and the tag.
public struct SealingKey: Sendable {
    public struct Failure: Error, CustomStringConvertible {
        public let description = "the key is another one, or the bytes were changed"
    }

    private let bytes: [UInt8]

    private static let nonceBytes = 12
    private static let tagBytes = 16
    /// The bytes that encryption adds to the plaintext: the nonce and the tag.
    public static let addedBytes = nonceBytes + tagBytes
    private static let cipher = Digest.Kind(pointer: EVP_CIPHER_fetch(nil, "AES-256-GCM", nil))

    /// - Parameter bytes: The 32 bytes of the AES key.
    public init(_ bytes: [UInt8]) {
        precondition(bytes.count == 32)
        self.bytes = bytes
    }

    /// - Parameter place: Associated data that binds the ciphertext to its location. Decryption needs the same value.
    public func seal(_ plain: [UInt8], at place: [UInt8] = []) -> [UInt8] {
        [UInt8](unsafeUninitializedCapacity: plain.count + Self.addedBytes) { space, count in
            plain.withUnsafeBytes { seal($0, at: place, into: UnsafeMutableRawBufferPointer(space)) }
            count = plain.count + Self.addedBytes
        }
    }

    /// - Parameter space: The output buffer, at least ``addedBytes`` longer than `plain`.
    public func seal(_ plain: UnsafeRawBufferPointer, at place: [UInt8], into space: UnsafeMutableRawBufferPointer) {
        precondition(space.count >= plain.count + Self.addedBytes)
        var random = SystemRandomNumberGenerator()
        for index in 0..<Self.nonceBytes { space[index] = UInt8.random(in: 0 ... .max, using: &random) }
        let context = EVP_CIPHER_CTX_new()
        defer { EVP_CIPHER_CTX_free(context) }
        let output = space.baseAddress!.assumingMemoryBound(to: UInt8.self)
        var written: Int32 = 0
        var isGood = EVP_EncryptInit_ex2(context, Self.cipher.pointer, bytes, output, nil) == 1
        if !place.isEmpty {
            isGood = EVP_EncryptUpdate(context, nil, &written, place, Int32(place.count)) == 1 && isGood
        }
        let text = output + Self.nonceBytes
        if !plain.isEmpty {
            isGood =
                EVP_EncryptUpdate(
                    context, text, &written, plain.baseAddress!.assumingMemoryBound(to: UInt8.self), Int32(plain.count))
                == 1 && isGood
        }
        let tag = text + plain.count
        isGood = EVP_EncryptFinal_ex(context, tag, &written) == 1 && isGood
        isGood = EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, Int32(Self.tagBytes), tag) == 1 && isGood
        precondition(isGood, "OpenSSL cannot encrypt")
    }

    public func open(_ sealed: [UInt8], at place: [UInt8] = []) throws(Failure) -> [UInt8] {
        try open(sealed[...], at: place)
    }

    public func open(_ sealed: ArraySlice<UInt8>, at place: [UInt8] = []) throws(Failure) -> [UInt8] {
        let plain = sealed.withUnsafeBytes { open($0, at: place) }
        guard let plain else { throw Failure() }
        return plain
    }

    /// Decrypts `sealed`. Returns nil if the key is wrong or the data was modified.
    public func open(_ sealed: UnsafeRawBufferPointer, at place: [UInt8]) -> [UInt8]? {
        guard sealed.count >= Self.addedBytes, let input = sealed.baseAddress?.assumingMemoryBound(to: UInt8.self)
        else { return nil }
        let context = EVP_CIPHER_CTX_new()
        defer { EVP_CIPHER_CTX_free(context) }
        let length = sealed.count - Self.addedBytes
        var written: Int32 = 0
        guard EVP_DecryptInit_ex2(context, Self.cipher.pointer, bytes, input, nil) == 1,
            place.isEmpty || EVP_DecryptUpdate(context, nil, &written, place, Int32(place.count)) == 1
        else { return nil }
        var isGood = false
        let plain = [UInt8](unsafeUninitializedCapacity: length) { space, count in
            var tag = Array(UnsafeBufferPointer(start: input + Self.nonceBytes + length, count: Self.tagBytes))
            isGood =
                (length == 0
                    || EVP_DecryptUpdate(
                        context, space.baseAddress, &written, input + Self.nonceBytes, Int32(length)) == 1)
                && EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, Int32(tag.count), &tag) == 1
            // In GCM, finalising writes no output and only verifies the tag.
            var rest: UInt8 = 0
            isGood = isGood && EVP_DecryptFinal_ex(context, &rest, &written) == 1
            count = isGood ? length : 0
        }
        return isGood ? plain : nil
    }
}
