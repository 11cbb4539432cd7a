import Foundation
import LabSupport
import Testing

@testable import CLI
@testable import Config
@testable import Platform

/// Configurations as people type and save them.
@Suite final class ValidateTests {
    private let folder: String
    private static let bridge = "[replication]\nmode = \"async\"\n[[galera.endpoint]]\n"

    init() throws { folder = try Lab.makeFolder("validate") }
    deinit { try? FileManager.default.removeItem(atPath: folder) }

    private func read(_ bytes: some Sequence<UInt8>, for use: Configuration.ProcessKind = .node) throws -> Configuration
    {
        try Data(bytes).write(to: URL(filePath: folder + "/w.toml"))
        return try ConfigurationReader.read(path: folder + "/w.toml", for: use, environment: [:])
    }

    private func node(_ text: String) throws -> Configuration {
        var configuration = try read(
            ("[node]\nid = \"a\"\ndata_dir = \"data\"\nbind_address = \"127.0.0.1:0\"\n" + text).utf8)
        (configuration.api.bindAddress, configuration.proxy.bindAddress, configuration.database.port) = (
            "127.0.0.1:0", "127.0.0.1:0", 0
        )
        return configuration
    }

    private func failures(_ configuration: Configuration) -> String {
        HostPrerequisiteChecks(configuration).run().filter { $0.result == .failed }.map(\.message).joined(
            separator: "\n")
    }

    @Test(
        arguments: [
            ("encryption_key_file = \"none\"", "none cannot be read"),
            ("[backup]\nencryption_key_file = \"none\"", "backup.encryption_key_file"),
            ("encryption_key_file = \"w.toml\"", "needs 32"),
            ("[database]\nhost = \"\"", "write one host name"),
            ("[database]\nhost = \"localhost:3307\"", "host = \"localhost\" and port = 3307"),
            ("[database]\nserver_options = [\"max_conections = 9\"]", "unknown variable"),
            ("[[galera.endpoint]]\nhost = \"localhost\"", "add mode = \"async\""),
            (bridge + "host = \"127.0.0.1:3306\"", "with a port"),
            (
                bridge
                    + "host = \"localhost\"\n[relay]\ntls = \"required\"\ntls_certificate = \"a\"\ntls_private_key = \"b\"",
                "relay.tls_certificate"
            ),
            ("[proxy]\ntls_certificate = \"w.toml\"\ntls_private_key = \"w.toml\"", "holds no certificate"),
            ("[proxy]\ndatabase_tls = \"verify\"\ndatabase_tls_ca = \"none\"", "proxy.database_tls_ca"),
            ("[hooks]\nfence_command = [\"/usr\"]", "hooks.fence_command names /usr, which is a directory"),
            ("[hooks]\ncommand = [\"/usr\"]", "hooks.command names /usr, which is a directory"),
            ("[hooks]\nurl = \"http://localhost/\"\ntoken_file = \"none\"", "hooks.token_file"),
            ("[hooks]\nurl = \"http://localhost:99999/\"", "hooks.url has an impossible port"),
            ("[hooks]\nurl = \"http://localhost:port/\"", "hooks.url lacks a valid host or port"),
            ("[hooks]\nurl = \"http:///path\"", "hooks.url lacks a valid host or port"),
            ("[hooks]\nurl = \"http://localhost/a b\"", "hooks.url has a space"),
        ] as [(String, String)])
    func whatCannotWorkFails(text: String, words: String) throws {
        let found = failures(try node(text))
        #expect(found.contains(words), "\(found)")
    }

    @Test(arguments: ["https://user:secret@localhost/a|b?c=d:e", "http://[::1]:8080", "http://my_host:65535/"])
    func aUsableWebhookPasses(url: String) throws {
        #expect(try node("[hooks]\nurl = \"\(url)\"\ntoken_file = \"w.toml\"").mistakes == [])
    }

    @Test func optionsMayBeWrittenAsInAnOptionFile() throws {
        let configuration = try node(
            "[database]\nserver_options = ['max-connections = 9', 'sql_mode=\"ANSI\"', 'sync_binlog=1']")
        #expect(failures(configuration) == "" && configuration.notices == [])
    }

    @Test func aDataDirectoryThatTheAgentRefusesFails() throws {
        var configuration = try node("")
        for (path, words) in [(folder, "not the agent's"), (folder + "/w.toml", "not a directory")] {
            configuration.node.dataDirectory = path
            #expect(failures(configuration).contains(words))
        }
    }

    @Test func aWeakTokenStopsOnlyANewNode() throws {
        try "x".write(toFile: folder + "/token", atomically: true, encoding: .utf8)
        let configuration = try node("[api]\ntoken_file = \"token\"")
        #expect(failures(configuration).contains("is shorter than 16 characters. Make a new one with: openssl rand"))
        try Lab.run("sh", ["-c", "mkdir -p \(folder)/data/wal && touch \(folder)/data/wal/segment"])
        let check = CredentialChecks(configuration: configuration).run().first { $0.message.contains("is shorter") }
        #expect(check?.result == .warning)
    }

    @Test(.enabled(if: geteuid() == 0, "needs root, to act as another user"))
    func aKeyThatOnlyRootCanReadIsReported() throws {
        try Lab.run(
            "sh", ["-c", "cd \(folder); chmod 755 .; install -d -o nobody data; umask 077; openssl rand -hex 32 >key"])
        let checks = CredentialChecks(configuration: try node("encryption_key_file = \"key\""))
        func isReported() -> Bool { checks.run().contains { $0.message.contains("nobody cannot read \(folder)/key") } }
        #expect(isReported())
        try Lab.run("chown", ["nobody:", folder + "/key"])
        #expect(!isReported())
    }

    @Test(
        arguments: [
            (bridge + "host = \"localhost\"\n[database]\nsocket = \"/s\"", "database.socket"),
            ("[backup]\nkeep = 30", "backup.keep"), ("[galera]\nbatch_apply = false", "galera.batch_apply"),
            ("[proxy]\nmembers = [\"a:1\"]", "proxy.members"),
            ("[database]\nfence_command = \"x\"", "database.fence_command"),
            ("[database]\nserver_options = [\"bind-address = *\"]", "bind_address"),
            ("[database]\nserver_options = [\"sync_binlog=0\"]", "sync_binlog"),
        ] as [(String, String)])
    func anIgnoredSettingIsReported(text: String, name: String) throws {
        #expect(try node(text).notices.map { $0.hasPrefix(name) && $0.contains("is ignored") } == [true])
    }

    @Test func encodingsAreReadOrNamed() throws {
        let text = "[node]\r\nid = \"a\"\r\nsite = \"Köln\"\r\n"
        #expect(try read(("\u{FEFF}" + text).utf8).node.site == "Köln")
        let wrong: [(String, String.Encoding, String)] = [
            (text, .isoLatin1, ":3: the file is in an encoding such as Latin-1"), (text, .utf16, "is UTF-16"),
            (text, .utf16BigEndian, "-f UTF-16BE"), (text + "rolle = 1", .utf8, ":4: the key"),
            (text + "role = “voter”", .utf8, "typographic"), (text + "role = voter", .utf8, "in quotes"),
        ]
        for (text, encoding, words) in wrong {
            let bytes = try #require(text.data(using: encoding))
            let error = #expect(throws: ConfigurationError.self) { try self.read(bytes) }
            #expect(error?.description.contains(words) == true, "\(error as Any)")
        }
    }

    @Test(arguments: ["wolfscale", "wolfscale-proxy"]) func theUnitsReloadAndKeepTheServersTemporaryFiles(unit: String)
        throws
    {
        let text = try ManualPages.read("packaging/\(unit).service")
        #expect(text.contains("\nExecReload=") && text.contains("\nRestartForceExitStatus=SIGHUP"))
        #expect(!(text.contains("\nKillMode=process") && text.contains("\nPrivateTmp=yes")))
    }

    /// From MariaDB 12 on, the variable is `ON` or `OFF`, and both count as false.
    @Test func noStatementTakesReadOnlyForANumber() throws {
        for file in ManualPages.files(in: "Sources", ending: ".swift") {
            let text = try ManualPages.read(file).lowercased()
            let count = { (words: String) in text.components(separatedBy: words).count - 1 }
            #expect(
                count("@@read_only") + count("@@global.read_only") == count("concat(@@global.read_only)"), "\(file)")
        }
    }
}
