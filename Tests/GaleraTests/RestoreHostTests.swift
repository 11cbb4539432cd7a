import ClusterCore
import Config
import DataTransfer
import Foundation
import LabSupport
import MariaDBClient
import Platform
import Testing

@testable import APIModel
@testable import Galera

@Suite struct RestoreHostTests {
    @Test func theKeysAndPluginsThatTheDataNeedsAreFoundOrNamed() async throws {
        let folder: String = try Lab.makeFolder("keys")
        defer { try? FileManager.default.removeItem(atPath: folder) }
        let keys: String = folder + "/keys"
        try DurableFile.write("1;\(String(repeating: "ab", count: 32))\n", to: keys)
        let options: [String] = [
            "--plugin-load-add=file_key_management;ha_archive;ha_blackhole", "--file-key-management-filename=\(keys)",
            "--innodb-encrypt-log=ON",
        ]
        try await MariaDBServer.withServer(id: 1, options: options) { server in
            let session: SQLSession = try SQLSession(server.login())
            defer { session.close() }
            func settings(isPhysical: Bool) throws -> SiteServerSettings {
                try SiteServerSettings(of: session, isPhysical: isPhysical, baseline: GTIDState())
            }
            #expect(try !settings(isPhysical: false).isEncrypted)
            try await server.sql(
                "CREATE DATABASE d; CREATE TABLE d.a (i INT) ENGINE=ARCHIVE; CREATE TABLE d.e (i INT) ENCRYPTED=YES")
            let physical: SiteServerSettings = try settings(isPhysical: true)
            let logical: SiteServerSettings = try settings(isPhysical: false)
            var host: RestoreHost = RestoreHost(options: [])
            #expect(host.obstacles(to: physical, isPhysical: true).isEmpty)
            let loaded: Set<String> = Set(physical.pluginOptions(on: host))
            #expect(
                loaded.isSuperset(of: [
                    "plugin_load_add=ha_archive.so", "plugin_load_add=file_key_management",
                    "file_key_management_filename=\(keys)",
                ]), "\(loaded)")

            try DurableFile.move(keys, to: folder + "/moved")
            #expect(
                "\(Result { try host.require(physical, isPhysical: true) })".contains("failure(data is encrypted"))
            #expect(try host.require(logical, isPhysical: false).first?.contains(keys) == true)
            var configuration: Configuration = Configuration()
            #expect(try RestoreReadinessCheck.run(configuration, on: session).map(\.result) == [.warning])
            configuration.database.serverOptions = ["file_key_management_filename=\(folder)/moved"]
            #expect(try RestoreReadinessCheck.run(configuration, on: session).map(\.result) == [.ok])

            host = RestoreHost(options: configuration.database.serverOptions + ["plugin_dir=\(folder)"])
            try DurableFile.write("", to: folder + "/present.so")
            let recorded: String = "[mysqld]\nplugin_load=a=absent;p=present;present\n"
            #expect(!host.copyOptions(overriding: recorded).contains { $0.contains("key_management") })
            let overrides: [String] = host.copyOptions(overriding: recorded + "file_key_management_filename=/keys\n")
            #expect(overrides.contains(configuration.database.serverOptions[0]))
            #expect(overrides.contains("plugin_load=p=present;present"), "\(overrides)")
            let missing: [String] = try host.require(physical, isPhysical: true)
            #expect(missing.count == 1 && missing[0].contains("ha_archive.so"), "\(missing)")
            try Self.aCopyThatLacksAViewIsRefused(server, session)
        }
    }

    /// Shares the server, because starting one takes most of the time.
    private static func aCopyThatLacksAViewIsRefused(_ server: MariaDBServer, _ session: SQLSession) throws {
        try session.query("CREATE VIEW d.v AS SELECT 1")
        let copied: Set<String> = Set(
            (FileManager.default.subpaths(atPath: server.dataDirectory) ?? []).filter { $0.hasSuffix(".frm") }
                .map { String($0.dropLast(4)) })
        let conduct: DonorConduct = try DonorConduct(of: "n", at: server.login())
        func outcome(_ tables: Set<String>) -> String { "\(Result { try conduct.requireTables(tables, session) })" }
        #expect(outcome(copied).hasPrefix("success"))
        #expect(outcome(copied.subtracting(["d/v"])).contains("d.v. The probable cause is tables-exclude"))
        #expect(outcome(copied.filter { !$0.hasPrefix("d/") }).contains("The probable cause is databases-exclude"))
        try session.query("CREATE VIEW d.later AS SELECT 1")
        #expect(outcome(copied).hasPrefix("success"))
    }

    @Test func statusCallsNothingRestorableThatIsOnlyStored() {
        var backup: BackupStatus = BackupStatus()
        backup.member = "a"
        backup.restorableUntil = "noon"
        #expect(ClusterOverview.restorable(backup, hasDestination: true) == "Up to noon.")
        backup.proofFailure = "no"
        #expect(ClusterOverview.restorable(backup, hasDestination: true).hasPrefix("In doubt"))
        backup.restoreObstacle = "no key"
        #expect(ClusterOverview.restorable(backup, hasDestination: true).hasPrefix("Not at a: no key."))
    }
}
