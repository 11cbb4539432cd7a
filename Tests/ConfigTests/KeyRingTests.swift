import Cryptography
import Foundation
import LabSupport
import Testing

@testable import Config

@Suite final class KeyRingTests {
    private let folder: String
    private var configuration = Configuration()
    private static let old = String(repeating: "0a", count: 32)
    private static let new = String(repeating: "1b", count: 32)

    init() throws {
        folder = try Lab.makeFolder("keys")
        configuration.node.dataDirectory = folder
    }

    deinit { try? FileManager.default.removeItem(atPath: folder) }

    private func write(_ name: String, _ text: String) throws -> String {
        try Data(text.utf8).write(to: URL(filePath: "\(folder)/\(name)"))
        return "\(folder)/\(name)"
    }

    private func id(_ secret: String) -> MasterKeyID { MasterKey(secret: secret).id }
    private func has(_ secret: String) -> Bool { KeyRing(configuration).all.contains { $0.id == id(secret) } }

    @Test func everyFileDecryptsAndThePreferredOneEncrypts() throws {
        configuration.database.serverOptions = [
            "file-key-management-filename = \"\(try write("server", "1;\(Self.old)\n"))\""
        ]
        #expect(try KeyRing(configuration).logKey()?.id == id("1;" + Self.old))
        #expect(try KeyRing(configuration).backupKeys().isEmpty)
        configuration.node.encryptionKeyFile = try write("node", "# since May\r\n\(Self.old)\r\n")
        configuration.backup.encryptionKeyFile = try write("backup", Self.new)
        #expect(try KeyRing(configuration).logKey()?.id == id(Self.old) && has("1;" + Self.old))
        #expect(try KeyRing(configuration).backupKeys().map(\.id) == [id(Self.new), id(Self.old)])

        configuration.backup.encryptionKeyFile = folder + "/missing"
        #expect(throws: ConfigurationError.self) { try KeyRing(self.configuration).backupKeys() }
        #expect(try KeyRing(configuration).logKey() != nil)
    }

    private static let random = "3f9c1e7a5b2d8046c7e1a9f35d0b6284e8a2c4f6019b7d35a6c80e2f4b1d9357"

    @Test(arguments: [
        "-----BEGIN ENCRYPTED PRIVATE KEY-----", "; This file is managed by Ansible. Do not edit.",
        "//managed-by-puppet-do-not-edit-this-file", "Key for the production cluster in Dublin", old,
        "{{vault_wolfscale_encryption_key}}", "abcdefghijklmnopqrstuvwxyz012345",
    ])
    func aWeakKeyStillDecryptsButIsReportedUntilItIsRotated(line: String) throws {
        configuration.node.encryptionKeyFile = try write("node", "\(line)\n\(Self.random)\n")
        configuration.cluster.secretFile = try write("secret", "\(Self.random)\n\(line)\n")
        #expect(configuration.weakSecrets.map(\.setting) == ["node.encryption_key_file", "cluster.secret_file"])
        #expect(try KeyRing(configuration).logKey()?.id == id(line))
        #expect(
            configuration.weakSecrets.allSatisfy { $0.refusal.contains("openssl rand") && !$0.alarm.contains(line) })
        _ = try write("node", "\(Self.random)\n\(line)\n")
        #expect(configuration.weakKeys.isEmpty && has(line))
    }

    @Test(arguments: ["x", "aaaaaaaaaaaaaaaaaaaaaaaa", "\(random)\n\(random)", random])
    func aWeakOrSharedTokenIsReported(token: String) throws {
        configuration.api.tokenFile = try write("admin", Self.random + "\n")
        #expect(configuration.weakSecrets.isEmpty)
        configuration.api.monitorTokenFile = try write("monitor", token)
        #expect(configuration.weakSecrets.map(\.setting) == ["api.monitor_token_file"])
    }

    @Test(arguments: ["", "\n"])
    func aBinaryKeySurvivesARotation(appended: String) throws {
        let (binary, path) = (Data([0x23, 0x0A, 0xFF] + (0..<29).map { $0 &* 37 }), folder + "/node")
        try binary.write(to: URL(filePath: path))
        configuration.node.encryptionKeyFile = path
        #expect(
            try KeyRing(configuration).logKey()?.id == id(binary.base64EncodedString())
                && !configuration.weakKeys.isEmpty)
        let rotated = Data("# new\n\(Self.random)\n".utf8) + binary + Data(appended.utf8)
        try rotated.write(to: URL(filePath: path))
        #expect(try KeyRing(configuration).logKey()?.id == id(Self.random) && configuration.weakKeys.isEmpty)
        #expect(has(binary.base64EncodedString()) && has(rotated.base64EncodedString()))
    }

    /// Earlier releases used all of a backup key file as one key.
    @Test(arguments: [
        old, "# backups\n" + old, old + "\r\n" + old, old + "\nshort==", "a pass phrase\nthat has several\nshort lines",
        "-----BEGIN AN EXAMPLE OF A PEM FILE-----\n\(old)\n-----END-----",
    ])
    func aBackupKeyOfAnyShapeSurvivesARotation(text: String) throws {
        configuration.backup.encryptionKeyFile = try write("backup", text + "\n")
        let active = try #require(KeyRing(configuration).backupKeys().first).id
        #expect(has(text) && [id(text), id(Self.old)].contains(active))
        _ = try write("backup", "\(Self.new)\n\(text)\n")
        #expect(try has(text) && KeyRing(configuration).backupKeys().prefix(2).map(\.id) == [id(Self.new), active])
    }

    @Test(arguments: [(["-md", "sha1"], []), (["-md", "sha256", "-iter", "99"], ["digest=sha256", "use_pbkdf2=99"])])
    func aKeyIsAddedToAnEncryptedFileOfMariaDB(openssl: [String], options: [String]) throws {
        let (file, password) = (folder + "/keys.enc", try write("password", "secret\n"))
        func encrypt(_ text: String) throws {
            try Lab.run(
                "openssl", ["enc", "-aes-256-cbc", "-pass", "file:" + password, "-out", file] + openssl, input: text)
        }
        configuration.database.serverOptions = (["filename=" + file, "filekey=FILE:" + password] + options).map {
            "file_key_management_" + $0
        }
        try encrypt("1;\(Self.old)\n")
        let keyOfEarlierReleases = try Data(contentsOf: URL(filePath: file)).base64EncodedString() + "\nsecret"
        try KeyRing(configuration).saveLegacyKey()
        _ = try write("password", "another")
        #expect(throws: ConfigurationError.self) { try KeyRing(self.configuration).logKey() }
        try encrypt("1;\(Self.old)\n2;\(Self.new)\n")
        #expect(try KeyRing(configuration).logKey()?.id == id("1;" + Self.old))
        #expect(has(keyOfEarlierReleases))
    }
}
