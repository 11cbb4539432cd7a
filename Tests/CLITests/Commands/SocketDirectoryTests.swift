import Foundation
import Testing

@testable import CLI

@Suite struct SocketDirectoryTests {
    @Test func thePackagesRuleIsOverriddenButNotAnAdministrators() throws {
        let root = FileManager.default.temporaryDirectory.path + "/wolfscale-\(UUID())"
        defer { try? FileManager.default.removeItem(atPath: root) }
        let (socket, rule) = ("/var/run/mysqld/mysqld.sock", root + "/etc/tmpfiles.d/mariadb.conf")

        try MariaDBSocketDirectory(of: socket, root: root)?.take(for: NSUserName())
        #expect(
            try String(contentsOfFile: rule, encoding: .utf8).hasSuffix("\nd /run/mysqld 0755 \(NSUserName()) - -\n"))
        #expect(FileManager.default.isWritableFile(atPath: root + "/run/mysqld"))
        try MariaDBSocketDirectory(of: socket, root: root)?.restoreOwner(to: NSUserName())
        #expect(!FileManager.default.fileExists(atPath: rule))

        #expect(MariaDBSocketDirectory(of: "/run/mysqld.sock", root: root) == nil)
        try "d /run/mysqld 0750 mysql www-data -".write(toFile: rule, atomically: true, encoding: .utf8)
        #expect(MariaDBSocketDirectory(of: socket, root: root) == nil)
    }
}
