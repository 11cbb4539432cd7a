import ClusterCore
import Foundation
import Logging
import MariaDBClient
import NIOPosix
import Probes
import Reconciler
import Testing

@testable import Config
@testable import DataTransfer
@testable import MariaDBServer
@testable import Platform

@Suite struct ManagedServerTests {
    private func explain(_ log: String) -> ServerControlError {
        ManagedMariaDB.explain(log, paths: MariaDBPaths(dataDirectory: "/d"), port: 3306)
    }

    /// InnoDB ends every start that fails with the same two lines.
    private static let end = """
        [ERROR] Plugin 'InnoDB' init function returned error.
        [ERROR] Plugin 'InnoDB' registration as a STORAGE ENGINE failed.
        """

    @Test(arguments: [
        "[ERROR] InnoDB: Cannot allocate memory for the buffer pool",
        "[ERROR] InnoDB: Cannot map innodb_buffer_pool_size_max=491520m",
        "[ERROR] InnoDB: Data file './ibdata1' uses page size 16384, but the innodb_page_size start-up parameter is 4096",
        "[ERROR] InnoDB: Unable to lock ./ibdata1 error: 11",
        "[ERROR] InnoDB: Operating system error number 13 in a file operation.",
    ])
    func aServerWithAWrongSettingIsNotDamaged(line: String) {
        let failure = explain(line + "\n" + Self.end)
        guard case .cannotStart(let reason) = failure else {
            Issue.record("its database would be replaced: \(failure)")
            return
        }
        #expect(reason.contains(line) && reason.contains("database.server_options"))
    }

    @Test(arguments: [
        "[ERROR] InnoDB: Database page corruption on disk", "[ERROR] InnoDB: File ./ibdata1 was not found",
        // Containers say this at every start.
        "[Warning] mariadbd: io_uring_queue_init() failed: Cannot allocate memory",
    ])
    func damagedFilesAreFound(line: String) {
        let failure = explain(line + "\n" + Self.end)
        guard case .damaged = failure else {
            Issue.record("its database would never be replaced: \(failure)")
            return
        }
    }

    /// One that began anew may have the same names and reach as far.
    @Test(arguments: [("cd", 4, true), ("cd", 5, false), ("fg", 7, false), ("abc", 2, false)])
    func aBinaryLogIsKnownByItsBytes(end: String, offset: UInt64, isHeld: Bool) async throws {
        let folder = FileManager.default.temporaryDirectory.path + "/wolfscale-binlog-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try make(folder + "/mariadb", holding: "abcdef")
        let found = await server(folder).binlog?.holds(file: "content", endingWith: Array(end.utf8), at: offset) == true
        #expect(found == isHeld)
    }

    @Test func readOnlyHoldsTheApplicationsAccount() {
        #expect(
            ApplicationGrants.statements(to: "'app'@'%'", on: nil) == [
                "GRANT CREATE TEMPORARY TABLES ON `mysql`.* TO 'app'@'%'",
                "GRANT SELECT, EXECUTE ON `sys`.* TO 'app'@'%'", "GRANT ALL PRIVILEGES ON `%`.* TO 'app'@'%'",
            ])
        #expect(
            ApplicationGrants.statements(to: "'app'@'%'", on: "shop") == [
                "GRANT ALL PRIVILEGES ON `shop`.* TO 'app'@'%'"
            ]
        )
    }

    /// A copy takes their place, so this must not hit a server of the same series.
    @Test func filesOfANewerSeriesAreNotOpened() {
        func isRefused(_ installed: ServerVersion, _ written: ServerVersion) -> Bool {
            if case .damaged? = ManagedMariaDB.obstacle(toStarting: installed, onFilesOf: written) {
                true
            } else {
                false
            }
        }
        #expect(isRefused(ServerVersion(10, 11, 19), ServerVersion(11, 8, 2)))
        #expect(!isRefused(ServerVersion(10, 11, 9), ServerVersion(10, 11, 19)))
        #expect(!isRefused(ServerVersion(11, 8, 2), ServerVersion(10, 11, 19)))
    }

    // MARK: Replacing the data

    private func withFolder(_ body: (String) throws -> Void) throws {
        let folder = FileManager.default.temporaryDirectory.path + "/wolfscale-data-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try make(folder)
        try body(folder)
    }

    private func make(_ folder: String, holding text: String? = nil) throws {
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        try text?.write(toFile: folder + "/content", atomically: true, encoding: .utf8)
    }

    private func content(_ folder: String) throws -> String {
        try String(contentsOfFile: folder + "/content", encoding: .utf8)
    }

    private func server(_ directory: String) -> ManagedMariaDB {
        var configuration = Configuration()
        configuration.node.dataDirectory = directory
        configuration.database.host = "127.0.0.1"
        configuration.proxy.enabled = false
        let options = MariaDBOptionFileBuilder(configuration, number: NodeNumber(1), user: nil)
        return ManagedMariaDB(
            options: options, account: AgentAccount(password: ""), application: "shop", logger: Logger(label: "test"),
            threads: NIOThreadPool.singleton, clock: SystemClock())
    }

    @Test(arguments: [
        ([], "binlog_expire_logs_seconds = 86400"),
        (["binlog-expire-logs-seconds=0"], "binlog_expire_logs_seconds = 0"),
        (["expire_logs_days = 1.5"], "expire_logs_days = 1.5"),
    ])
    func binaryLogsExpireOnlyOnceTheServerRuns(_ extra: [String], _ expected: String) {
        var options = server("/data").options
        options.extra = extra
        let lines = options.render().components(separatedBy: "\n")
        #expect(MariaDBOptionFileBuilder.value(of: "binlog_expire_logs_seconds", in: lines) == "0")
        #expect(options.binlogExpiry.text == "SET GLOBAL " + expected)
    }

    @Test func whatAnInterruptedCopyHasLeftMakesRoomForTheNext() throws {
        try withFolder { folder in
            try make(folder + "/mariadb", holding: "old")
            try make(folder + "/mariadb.copy", holding: "half a copy")
            try make(folder + "/mariadb.replaced", holding: "older")
            try server(folder).removeLeftovers()
            #expect(try FileManager.default.contentsOfDirectory(atPath: folder) == ["mariadb"])
        }
    }

    @Test func dataOnAnotherDiskIsReplacedThere() throws {
        try withFolder { folder in
            let (own, old) = (folder + "/agent", folder + "/disk")
            try make(own)
            try make(old, holding: "old")
            try make(old + "/lost+found")
            let moved = try DatadirSubfolderMover.moveDown(old)
            try FileManager.default.createSymbolicLink(atPath: own + "/mariadb", withDestinationPath: moved)
            let server = server(own)
            #expect(server.paths.copy.hasPrefix(old + "/"))

            try make(server.paths.copy, holding: "new")
            try PhysicalCopyReceiver.mark(server.paths.copy, as: .inTable(atLeast: GTIDPosition()))
            try server.finishReplacing()
            #expect(try content(server.paths.data) == "new")
            #expect(try content(server.paths.replaced) == "old")
            #expect(try FileManager.default.contentsOfDirectory(atPath: own) == ["mariadb"])
            try server.removeReplaced()
            try DatadirSubfolderMover.moveUp(old)
            #expect(try content(old) == "new")
            #expect(try FileManager.default.contentsOfDirectory(atPath: old).count == 3, "the mark, and lost+found")
        }
    }
}
