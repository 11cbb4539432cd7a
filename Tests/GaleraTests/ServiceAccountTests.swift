import ClusterCore
import LabSupport
import MariaDBClient
import Platform
import Testing
import Verification

@testable import Galera

@Suite struct ServiceAccountTests {
    private static let services: [String: String] = [
        "root@%": "ALL ON *.*", "debian-sys-maint@localhost": "ALL ON *.*", "sst_user@%": "ALL ON *.*",
        "healthcheck@::1": "USAGE ON *.*", "db-metrics@%": "SELECT, PROCESS ON *.*",
        "feed@10.%": "REPLICATION SLAVE ON *.*", "transfer@localhost": "SELECT, RELOAD, PROCESS, LOCK TABLES ON *.*",
        "pmm@%": "SELECT ON `performance\\_schema`.*", "dba@%": "ALL ON *.*",
    ]
    private static let applications: [String: String] = [
        "app@localhost": "ALL ON *.*", "zabbix@%": "ALL ON zabbix.*", "monitor@%": "SELECT, INSERT ON *.*",
        "debezium@%": "SELECT, RELOAD, REPLICATION SLAVE ON *.*", "idle@%": "USAGE ON *.*", "root@10.%": "ALL ON *.*",
    ]

    private static func accounts(password: String) -> String {
        services.merging(applications) { $1 }.map {
            "GRANT \($0.value) TO \(GaleraAccountName($0.key).quoted) IDENTIFIED BY '\(password)';"
        }.joined()
    }

    @Test func aCopyKeepsOnlyServiceAccountsEvenAfterAnInterruption() async throws {
        try await MariaDBServer.withServer(id: 1, options: ["--log-bin=binlog"]) { source in
            try await MariaDBServer.withServer(id: 2, options: []) { target in
                for server in [source, target] {
                    // The installer adds root for this machine's name.
                    _ = try await server.sql("DELETE FROM mysql.global_priv WHERE Host <> 'localhost'")
                    _ = try await server.sql(
                        "CREATE USER agent@localhost; GRANT ALL ON *.* TO agent@localhost WITH GRANT OPTION")
                }
                _ = try await target.sql(Self.accounts(password: "target"))
                _ = try await source.sql(
                    Self.accounts(password: "source") + """
                        GRANT PROCESS ON *.* TO clustercheck IDENTIFIED BY 'new';
                        GRANT PROCESS ON *.* TO feed@'10.%', sst_user@localhost IDENTIFIED BY 'source';
                        CREATE ROLE staff WITH ADMIN root@'%'
                        """)
                try await BlockingThread.run("test") {
                    [from = source.login(as: "agent"), to = target.login(as: "agent")] in
                    var frames: [SiteCopyFrame] = []
                    try SiteCopyReader(from).run { frames.append($0) }
                    // The first attempt ends when the accounts exist, but have no privileges yet.
                    for count in [2, frames.count] {
                        let writer = try SiteCopyWriter(to: to, of: [to], serviceAccounts: ["dba", "!root@'10.%'"])
                        defer { writer.close() }
                        for frame in frames.prefix(count) { try writer.write(frame) }
                        #expect(writer.progress.serviceAccounts == Self.services.keys.sorted())
                    }
                    let session: SQLSession = try SQLSession(to)
                    func names(_ source: String) throws -> [String] {
                        try session.query("SELECT CONCAT(User, '@', Host) FROM mysql.\(source)").rows.compactMap {
                            $0[0]
                        }.sorted()
                    }
                    #expect(
                        try names("user WHERE authentication_string = PASSWORD('target')")
                            == Self.services.keys.sorted())
                    #expect(
                        try names("user WHERE authentication_string = PASSWORD('source')")
                            == Self.applications.keys.sorted())
                    #expect(
                        try names("user WHERE User IN ('clustercheck', 'feed') AND Process_priv = 'Y'") == [
                            "clustercheck@%"
                        ])
                    #expect(try names("roles_mapping WHERE Role = 'staff'").contains("root@%"))
                }
            }
        }
    }

    @Test func verifyAcceptsTheServiceAccountsOfEitherSiteUnlessOneExcludesThem() {
        let differences: [SchemaAndGrantDefinitions.Difference] = ["app@%", "dba@%", "root@%", "sst@::1"].map {
            .init(name: "account \($0): authentication", leader: "a", member: "b")
        }
        let findings: CrossSiteSchemaComparison.Findings = CrossSiteSchemaComparison.classify(
            differences, keptAtPrimary: ["service root@%", "service dba"],
            keptAtStandby: ["service sst@::1", "service !root"])
        #expect(findings.serviceAccounts == ["dba@%", "sst@::1"])
        #expect(findings.differences.map(\.object) == ["account app@%", "account root@%"])
    }
}
