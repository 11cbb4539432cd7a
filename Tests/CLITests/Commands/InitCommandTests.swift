import ArgumentParser
import Foundation
import Testing

@testable import CLI
@testable import Config
@testable import Platform

@Suite struct InitCommandTests {
    private func inFolder(_ body: (URL) throws -> Void) throws {
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent("wolfscale-\(UUID().uuidString)")
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: true)
        defer { do { try FileManager.default.removeItem(at: folder) } catch { Issue.record(error) } }
        try body(folder)
    }

    private func run(_ arguments: [String]) throws {
        var command = try WolfscaleCommand.parseAsRoot(["init"] + arguments)
        try command.run()
    }

    @Test func aFileAndATokenAreWrittenForTheOwner() throws {
        try inFolder { folder in
            let file = folder.appendingPathComponent("w.toml").path
            try run(["--node-id", "db1", "--output", file, "--data-dir", folder.appendingPathComponent("data").path])
            let configuration = try ConfigurationReader.read(path: file, environment: [:])
            #expect(configuration.node.id == "db1")
            #expect(configuration.node.dataDirectory == folder.appendingPathComponent("data").path)
            #expect(try String(contentsOfFile: file, encoding: .utf8).contains("\nloopback_role = \"monitor\""))
            #expect(try configuration.apiToken()?.count == 32)
            #expect(try configuration.databasePassword()?.count == 32)
            #expect(FileStatus(try #require(configuration.api.tokenFile))?.permissions == 0o600)
            #expect((FileStatus(file)?.permissions ?? 0o777) & 0o027 == 0)
        }
    }

    @Test func theHostNameIsTheDefaultName() throws {
        try inFolder { folder in
            try run(["--output", folder.path + "/w.toml"])
            let configuration = try ConfigurationReader.read(path: folder.path + "/w.toml", environment: [:])
            #expect(ProcessInfo.processInfo.hostName.hasPrefix(configuration.node.id) && configuration.notices.isEmpty)
        }
    }

    @Test func nothingIsOverwrittenUnlessForced() throws {
        try inFolder { folder in
            let file = folder.appendingPathComponent("w.toml").path
            try run(["--node-id", "db1", "--output", file])
            let token = try ConfigurationReader.read(path: file, environment: [:]).apiToken()
            #expect(throws: CLIError("\(file) exists; --force overwrites it, --output writes elsewhere")) {
                try run(["--node-id", "db2", "--output", file])
            }
            #expect(try ConfigurationReader.read(path: file, environment: [:]).node.id == "db1")
            try run(["--node-id", "db2", "--output", file, "--force"])
            let configuration = try ConfigurationReader.read(path: file, environment: [:])
            #expect(configuration.node.id == "db2")
            #expect(try configuration.apiToken() == token)
        }
    }

    @Test func aBadNameIsRefusedBeforeAnythingIsWritten() throws {
        try inFolder { folder in
            let file = folder.appendingPathComponent("w.toml").path
            #expect(throws: CLIError.self) { try run(["--node-id", "a b", "--output", file]) }
            let files = try FileManager.default.contentsOfDirectory(atPath: folder.path)
            #expect(files.isEmpty)
        }
    }
}
