import APIModel
import Config
import Foundation
import Testing

@testable import AccessControl

@Suite struct StartupSecretsTests {
    @Test(arguments: ["cluster.secret_file", "database.password_file", "api.token_file", "api.monitor_token_file"])
    func aReplacedSecretIsNamed(setting: String) throws {
        let folder: String = NSTemporaryDirectory() + "/wolfscale-secrets-\(UUID())"
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let (old, new): (String, String) = ("3f9c1e7a5b2d8046c7e1a9f35d0b6284", "b84e2a6c0d9f1375e2c6a08b4f7d1935")
        func write(_ secret: String, to name: String) throws -> String {
            try secret.write(toFile: "\(folder)/\(name)", atomically: true, encoding: .utf8)
            return "\(folder)/\(name)"
        }
        var configuration: Configuration = Configuration()
        configuration.cluster.secretFile = try write(old, to: "cluster.secret_file")
        configuration.database.passwordFile = try write(old, to: "database.password_file")
        configuration.api.tokenFile = try write(old, to: "api.token_file")
        configuration.api.monitorTokenFile = try write(old, to: "api.monitor_token_file")
        let initial: StartupSecrets = StartupSecrets(configuration)

        let path: String = try write(new, to: setting)
        let changes: [String] = initial.changes(in: StartupSecrets(configuration)).map(\.sentence)
        #expect(changes.count == 1 && changes.allSatisfy { $0.hasPrefix("\(setting) (\(path)) has changed") })
        #expect(!changes.joined().contains(old) && !changes.joined().contains(new))

        _ = try write(old + "\n", to: setting)
        #expect(initial.changes(in: StartupSecrets(configuration)).isEmpty)
    }
}
