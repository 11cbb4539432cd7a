import Foundation
import Testing

@testable import Cryptography

@Suite struct CryptographyTests {
    private func hex(_ bytes: some Sequence<UInt8>) -> String { bytes.map { String(format: "%02x", $0) }.joined() }

    private func bytes(_ hex: String) -> [UInt8] {
        var rest = hex[...]
        var bytes: [UInt8] = []
        while !rest.isEmpty {
            bytes.append(UInt8(rest.prefix(2), radix: 16) ?? 0)
            rest = rest.dropFirst(2)
        }
        return bytes
    }

    @Test func digestsAreThoseOfTheStandards() {
        let text = Array("abc".utf8)
        let known = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        #expect(hex(CryptoHash.sha256(text)) == known)
        #expect(hex(CryptoHash.sha256(Array("a".utf8), Array("bc".utf8))) == known)
        #expect(hex(CryptoHash.sha1(text)) == "a9993e364706816aba3e25717850c26c9cd0d89d")
        #expect(CryptoHash.md5(text).map(hex) == "900150983cd24fb0d6963f7d28e17f72")
        let code = CryptoHash.sha256(Array("bytes".utf8), key: Array("key".utf8))
        #expect(hex(code) == "e00bc0452f22589a51e6798314560c3a887378022bab8d30048f38dcdb5ce037")
    }

    /// Earlier releases wrote logs and backups with another library.
    @Test func opensWhatOtherLibrariesHaveSealed() throws {
        let key = AESGCMKey(Array(0..<32))
        let sealed = bytes("000102030405060708090a0b306dba7db686a377e8bf7aa9d8a285513048ba8171633fcc02")
        #expect(try key.open(sealed, at: Array("place".utf8)) == Array("wolfscale".utf8))
    }

    @Test(arguments: [0, 1, 15, 16, 17, 100_000]) func onlyTheSameBytesOpenAtTheSamePlace(count: Int) throws {
        let key = AESGCMKey(CryptoHash.sha256(Array("secret".utf8)))
        let plain = (0..<count).map { UInt8(truncatingIfNeeded: $0) }
        let sealed = key.seal(plain, at: [1])
        #expect(sealed.count == count + AESGCMKey.addedBytes)
        #expect(try key.open(sealed, at: [1]) == plain)
        #expect(key.seal(plain, at: [1]) != sealed, "two of them have different nonces")
        for place in [0, 12, sealed.count - 1] {
            var changed = sealed
            changed[place] ^= 1
            #expect(throws: AESGCMKey.DecryptionError.self) { try key.open(changed, at: [1]) }
        }
        #expect(throws: AESGCMKey.DecryptionError.self) { try key.open(sealed, at: [2]) }
        #expect(throws: AESGCMKey.DecryptionError.self) { try key.open(sealed.dropLast(), at: [1]) }
        #expect(throws: AESGCMKey.DecryptionError.self) { try AESGCMKey(Array(0..<32)).open(sealed, at: [1]) }
    }

    private func authority(_ name: String) throws -> (Certificate, PrivateKey) {
        let key = PrivateKey()
        let draft = CertificateTemplate(
            organization: "Müller", commonName: name, purpose: .authority,
            notBefore: Date(timeIntervalSince1970: 1_000_000_000), notAfter: Date(timeIntervalSince1970: 3_000_000_000))
        return (try draft.signed(with: key, for: key.publicKey), key)
    }

    @Test func certificatesSayWhatWasAskedFor() throws {
        let (authority, key) = try authority("CA")
        #expect(authority.isAuthority && authority.isSigned(by: authority))
        #expect(authority.subject == "CN=CA,O=Müller" && authority.issuer == authority.subject)
        #expect(authority.notBefore == Date(timeIntervalSince1970: 1_000_000_000))
        #expect(authority.notAfter == Date(timeIntervalSince1970: 3_000_000_000))

        let names: [SubjectAltName] = [
            .uri("wolfscale:node:db1"), .dns("db1.example"), .address([10, 0, 0, 1]),
            .address([0xfd] + [UInt8](repeating: 0, count: 14) + [1]),
        ]
        let request = try CertificateSigningRequest(
            pem: CertificateSigningRequest.make(commonName: "db1", names: names, key: PrivateKey(pem: PrivateKey().pem))
        )
        #expect(request.isSignedWithItsKey && request.publicKey.isP256)
        #expect(request.commonName == "db1" && request.names == names)
        let draft = CertificateTemplate(
            commonName: "db1", purpose: .node(request.names), notBefore: .now, notAfter: .now.addingTimeInterval(60))
        let node = try draft.signed(with: key, for: request.publicKey, by: authority)
        #expect(node.commonName == "db1" && node.alternativeNames == names && !node.isAuthority)
        #expect(node.publicKey == request.publicKey && node.issuer == authority.subject)
        let stranger = try self.authority("CA").0
        #expect(node.isSigned(by: authority) && !node.isSigned(by: stranger))
        #expect(!authority.isSigned(by: node))
        #expect(node.serial.count <= 20 && node.serial != authority.serial)
        let read = try Certificate.all(inPEM: "a note\n" + authority.pem + node.pem)
        #expect(read == [authority, node])
        #expect(try Certificate(der: node.der) == node)
    }

    @Test func damagedBytesNeverTrap() throws {
        let (authority, key) = try authority("CA")
        let draft = CertificateTemplate(
            commonName: "db1", purpose: .node([.dns("db1"), .address([10, 0, 0, 1])]), notBefore: .now, notAfter: .now)
        let node = try draft.signed(with: key, for: key.publicKey, by: authority)
        for place in node.der.indices {
            for value in [0, 0xff, node.der[place] ^ 1, node.der[place] ^ 0x20] {
                var damaged = node.der
                damaged[place] = value
                guard damaged != node.der, let read = try? Certificate(der: damaged) else { continue }
                #expect(!read.isSigned(by: authority) || read.der == node.der, "byte \(place)")
                _ = read.pem
            }
        }
    }

    @Test func nonsenseIsRefused() throws {
        #expect(throws: CertificateError.self) { try Certificate(der: [1, 2, 3]) }
        #expect(throws: CertificateError.self) { try PrivateKey(pem: "nothing") }
        #expect(throws: CertificateError.self) { try CertificateSigningRequest(pem: "nothing") }
        #expect(try Certificate.all(inPEM: "nothing").isEmpty)
        let broken = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
        #expect(throws: CertificateError.self) { try Certificate.all(inPEM: broken) }
    }
}
