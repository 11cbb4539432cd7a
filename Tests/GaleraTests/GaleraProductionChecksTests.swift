import Platform
import Testing

@testable import Galera

@Suite struct GaleraProductionChecksTests {
    @Test(arguments: [
        ("binlog_expire_logs_seconds", "0"), ("binlog_expire_logs_seconds", "86400"), ("sync_binlog", "0"),
        ("innodb_buffer_pool_size", "134217728"),
    ])
    func aRiskySettingGetsOneWarningThatNamesIt(name: String, value: String) {
        var variables = [
            "binlog_expire_logs_seconds": "604800", "sync_binlog": "1", "innodb_buffer_pool_size": "8589934592",
        ]
        #expect(GaleraProductionChecks.settings(of: "a1", variables).map(\.result) == [.ok])
        variables[name] = value
        let warnings = GaleraProductionChecks.settings(of: "a1", variables).filter { $0.result == .warning }
        #expect(warnings.map { $0.message.contains(name) } == [true])
    }
}
