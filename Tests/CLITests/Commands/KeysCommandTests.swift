import Foundation
import LabSupport
import Platform
import Testing

@testable import CLI
@testable import Config

@Suite struct KeysCommandTests {
    private static let recordedKey: String = String(repeating: "0123456789abcdef", count: 4)
    private static let newKey: String = "b84e2a6c0d9f1375e2c6a08b4f7d1935c0a7e3b95d1f68247e9b3c5a1f0d8264"

    @Test(arguments: ["", "[replication]\nmode = \"async\"\n[[galera.endpoint]]\nhost = \"127.0.0.1\"\n"])
    func theKeyOfABackupIsNeededInEveryMode(_ mode: String) async throws {
        let folder: String = try Lab.makeFolder("backup-keys")
        defer { try? DurableFile.remove(folder) }
        try MariaDBExecutable.run(
            "/bin/tar", ["xf", ManualPages.root.path + "/Tests/Fixtures/653148e.tar.xz", "-C", folder, "./backup"])
        let configuration: Configuration = try ConfigurationReader.read(
            text: """
                [node]
                id = "a"
                data_dir = "\(folder)/data"
                [backup]
                destination = "\(folder)/backup"
                encryption_key_file = "\(folder)/keys"
                \(mode)
                """)
        try DurableFile.write("\(Self.newKey)\n\(Self.recordedKey)\n", to: folder + "/keys", mode: 0o600)
        let old: KeysCommand.KeyUsageRow = try #require(await KeysCommand.rows(configuration).dropFirst().first)
        #expect(old.state != .unused && old.backups.count == 1)
        #expect(CredentialChecks(configuration: configuration).run().allSatisfy { $0.result == .ok })

        try DurableFile.write(Self.newKey, to: folder + "/keys", mode: 0o600)
        await #expect(throws: (any Error).self) { try await KeysCommand.rows(configuration) }
        #expect(CredentialChecks(configuration: configuration).run().contains { $0.result != .ok })
    }
}
