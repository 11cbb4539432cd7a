import CoreFoundation
import Foundation
import Glibc
import Probes
import Testing

@testable import CLI
@testable import Config
@testable import MariaDBServer
@testable import Platform

@Suite struct MachineChecksTests {
    private func configuration(_ text: String = "") throws -> Configuration {
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent("wolfscale-\(UUID().uuidString)")
            .path
        return try ConfigurationReader.read(
            text: "[node]\nid = \"a\"\nbind_address = \"127.0.0.1:0\"\ndata_dir = \"\(folder)\"\n" + text)
    }

    private func failures(_ configuration: Configuration) -> [String] {
        HostPrerequisiteChecks(configuration).run().filter { $0.result == .failed }.map(\.message)
    }

    @Test func aTakenPortIsNamedWithItsKey() throws {
        let listener = try Listener()
        defer { listener.close() }
        let text = "[api]\nbind_address = \"127.0.0.1:\(listener.port)\"\n[proxy]\nenabled = false\n"
        let found = failures(try configuration(text))
        #expect(
            found.contains { $0.hasPrefix("api.bind_address: cannot listen on 127.0.0.1:\(listener.port)") }, "\(found)"
        )
    }

    @Test func twoListenersOnOnePortAreFound() throws {
        let text = "[api]\nbind_address = \"127.0.0.1:9999\"\n[proxy]\nbind_address = \"0.0.0.0:9999\"\n"
        #expect(
            failures(try configuration(text)).contains(
                "proxy.bind_address and api.bind_address both take port 9999; change one of them"))
    }

    @Test func aSecretThatIsNotThereIsFound() throws {
        let found = failures(try configuration("[database]\npassword_file = \"/nonexistent/secret\"\n"))
        #expect(found.contains { $0.contains("/nonexistent/secret cannot be read") })
    }

    @Test func aProxysFileNeedsNoNode() throws {
        let listener = try Listener()
        defer { listener.close() }
        let text =
            "[proxy]\nmembers = [\"db1:8080\"]\nbind_address = \"127.0.0.1:\(listener.port)\"\n"
            + "[database]\nuser = \"router\"\npassword_file = \"/nonexistent/secret\"\n"
        let checks = HostPrerequisiteChecks(try ConfigurationReader.read(text: text, for: .proxy)).runForProxy()
        #expect(checks.filter { $0.result == .failed }.map(\.name) == ["database.password_file", "ports"])
    }

    @Test func aHeldDataDirectoryIsSeen() throws {
        let configuration = try configuration()
        let folder = configuration.node.dataDirectory
        #expect(AgentLockProbe.holder(dataDirectory: folder) == .free)
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { do { try FileManager.default.removeItem(atPath: folder) } catch { Issue.record(error) } }
        let descriptor = open(folder + "/lock", O_RDWR | O_CREAT, 0o600)
        defer { close(descriptor) }
        #expect(flock(descriptor, LOCK_EX | LOCK_NB) == 0)
        #expect(AgentLockProbe.holder(dataDirectory: folder) == .held)
        #expect(
            HostPrerequisiteChecks(configuration).run().contains { $0.message.contains("is in use by a running agent") }
        )
    }

    @Test(arguments: [
        ("mariadbd  Ver 10.11.19-MariaDB-0+deb12u1 for debian-linux-gnu", ServerVersion(10, 11, 19), true),
        ("mariadbd  Ver 10.11.8-MariaDB", ServerVersion(10, 11, 8), false),
        ("mariadbd  Ver 10.6.19-MariaDB", ServerVersion(10, 6, 19), true),
        ("mariadbd  Ver 11.4.2-MariaDB", ServerVersion(11, 4, 2), false),
        ("mariadbd  Ver 11.8.1-MariaDB", ServerVersion(11, 8, 1), true),
        ("mariadbd  Ver 12.0.2-MariaDB", ServerVersion(12, 0, 2), true),
        ("mysqld  Ver 8.0.36 for Linux", nil, false), ("mariadbd  Ver ten-MariaDB", nil, false),
    ])
    func versionsAreRead(text: String, version: ServerVersion?, undoes: Bool) {
        #expect(ServerVersion(programOutput: text) == version)
        #expect((ServerVersion(programOutput: text)?.truncatesUnacknowledgedTail ?? false) == undoes)
    }

    @Test(arguments: [ServerVersion(10, 6, 18), ServerVersion(10, 11, 8), ServerVersion(11, 4, 2)])
    func aReleaseThatIsTooOldIsNamed(version: ServerVersion) {
        let check = MariaDBExecutable.check("/usr/sbin/mariadbd", version)
        #expect(check.result == .failed)
        #expect(check.message.hasPrefix("/usr/sbin/mariadbd is MariaDB \(version), which is too old"))
        #expect(check.message.contains("Install 10.6.19, 10.11.9, 11.4.3 or a later release"))
    }

    @Test(arguments: [ServerVersion(10, 6, 19), ServerVersion(10, 11, 9), ServerVersion(11, 4, 3)])
    func theFirstGoodReleasesAreAccepted(version: ServerVersion) {
        #expect(MariaDBExecutable.check("/usr/sbin/mariadbd", version).result == .ok)
    }

    @Test(arguments: [
        (["innodb_buffer_pool_size=64M", "binlog_format=ROW"], nil), ([], nil),
        (["innodb_buffer_pool_sizes=64M"], "unknown variable 'innodb_buffer_pool_sizes=64M'"),
        (["sql_mode=STRIKT"], "Error while setting value 'STRIKT' to 'sql_mode'"),
    ])
    func optionsThatTheServerDoesNotTakeAreNamed(options: [String], reason: String?) throws {
        let server = try #require(MariaDBExecutable.find("mariadbd"))
        #expect(MariaDBExecutable.refusal(of: options, by: server) == reason.map { "\(server): " + $0 })
    }
}

/// A socket that listens on a free port of loopback.
private struct Listener {
    let descriptor: CInt
    let port: Int

    init() throws {
        let descriptor = socket(AF_INET, CInt(SOCK_STREAM.rawValue), 0)
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let isListening = withUnsafeMutablePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { generic in
                bind(descriptor, generic, length) == 0 && listen(descriptor, 1) == 0
                    && getsockname(descriptor, generic, &length) == 0
            }
        }
        try #require(isListening)
        self.descriptor = descriptor
        port = Int(UInt16(bigEndian: address.sin_port))
    }

    func close() { Glibc.close(descriptor) }
}
