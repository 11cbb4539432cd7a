import Platform
import Probes
import ServerSettings
import Testing

@testable import Galera

@Suite struct SettingFindingsTests {
    private func node(_ variables: [String: String] = [:], _ change: (inout NodeSettings) -> Void = { _ in })
        -> NodeSettings
    {
        let usual = ["version": "10.11.19-MariaDB-log", "wsrep_provider": "libgalera_smm.so"]
        var settings = NodeSettings(variables: usual.merging(variables) { $1 })
        change(&settings)
        return settings
    }

    private func findings(_ nodes: NodeSettings..., isInBridge: Bool = false) -> SettingFindings {
        SettingFindings(nodes.enumerated().map { ("n\($0 + 1)", $1) }, isInBridge: isInBridge)
    }

    @Test(arguments: SettingFamily.Kind.allCases)
    func eachSettingHasOneAnswer(kind: SettingFamily.Kind) {
        let families = SettingCatalog.families(of: kind)
        let names = families.flatMap(\.names)
        #expect(Dictionary(grouping: names, by: \.self).filter { $1.count > 1 }.isEmpty)
        for family in families {
            if case .irrelevant = family.treatment { continue }
            #expect(!family.names.contains { $0.hasSuffix("*") }, "a prefix would hide a new setting that matters")
            #expect(!family.note.isEmpty || family.requirement == nil && family.comparison == nil)
        }
    }

    @Test(arguments: [
        ("binlog_storage_engine", "innodb"), ("slave_run_triggers_for_rbr", "ENFORCE"), ("wsrep_osu_method", "RSU"),
        ("secure_timestamp", "YES"), ("max_prepared_stmt_count", "0"), ("event_scheduler", "DISABLED"),
    ])
    func anUnsupportedValueStopsASetupButNoRunningBridge(name: String, value: String) {
        let new = findings(node([name: value]), node(), node([name: value]))
        #expect(new.obstacles.map { $0.hasPrefix("n1, n3: \(name) is \(value): ") } == [true])
        #expect(new.afterPreparation.map(\.result) == [.failed])

        let served = node([name: value]) { $0.isInBridge = true }
        for running in [findings(node([name: value]), isInBridge: true), findings(served)] {
            #expect(running.obstacles.isEmpty)
            for found in [running.beforePreparation, running.afterPreparation, running.whileRunning] {
                #expect(found.map(\.result) == [.warning])
            }
        }
    }

    @Test func limitsAreWarningsUnderTheirKnownNames() {
        let limited = node([
            "wsrep_trx_fragment_size": "100", "max_binlog_total_size": "1073741824",
            "wsrep_mode": "STRICT_REPLICATION,REPLICATE_ARIA",
        ]) { $0.providerOptions = ["pc.ignore_sb": "true", "pc.ignore_quorum": "false"] }
        let found = findings(limited).beforePreparation
        #expect(
            found.map(\.name) == ["binlogs", "galera", "streaming", "galera"]
                && found.allSatisfy { $0.result == .warning })
        #expect(
            findings(node(["wsrep_mode": "STRICT_REPLICATION", "slave_max_statement_time": "0.000000"]))
                .afterPreparation.isEmpty)
    }

    @Test(arguments: [("10.11.19", 0), ("11.8.9", 1)])
    func aRuleCanDependOnTheRelease(version: String, count: Int) {
        #expect(findings(node(["version": version, "autocommit": "OFF"])).obstacles.count == count)
    }

    @Test func unusableSystemTablesAreNamed() {
        let outdated = node { $0.systemTableFailure = "Column count of mysql.proc is wrong" }
        #expect(findings(outdated).obstacles.map { $0.contains("mariadb-upgrade") } == [true])
        #expect(findings(outdated, isInBridge: true).whileRunning.map(\.result) == [.warning])
    }

    @Test func settingsOfGaleraDoNotConcernAnOrdinaryServer() {
        let server = node(["wsrep_provider": "none", "wsrep_gtid_mode": "OFF", "gtid_strict_mode": "ON"])
        #expect(findings(server).afterPreparation.isEmpty)
    }

    @Test func whatIsUnknownIsListedAsNotTested() {
        let unknown = node(["version": "13.1.2-MariaDB"]) {
            $0.unknownChanged = ["rocksdb_wal_dir"]
            $0.providerOptions = ["new.on": "yes", "new.off": "no", "evs.version": "1"]
            $0.systemTables = ["db", "wolfscale_marks", "audit"]
        }
        let found = findings(unknown).whileRunning
        #expect(found.allSatisfy { $0.name == "not_tested" && $0.result == .warning } && found.count == 3)
        for (finding, words) in zip(found, ["13.1.2", ": rocksdb_wal_dir, new.on.", ": audit."]) {
            #expect(finding.message.contains(words))
        }
        let accepted = findings(node(["version": "11.4.5-MariaDB"]))
        #expect(accepted.beforePreparation.map(\.name) == ["not_tested"] && accepted.whileRunning.isEmpty)
    }

    @Test func differencesAreNamedAndThoseThatStopReplicationRefuseAJoin() {
        let primary = ComparedSettings(["lower_case_table_names": "0", "innodb_strict_mode": "ON", "sql_mode": ""])
        var other = primary
        other.values["innodb_strict_mode"] = "OFF"
        #expect(other.differences(from: primary).map(\.changesResults) == [false])
        let site = findings(node { $0.compared = primary }, node { $0.compared = other })
        #expect(
            site.beforePreparation.map { $0.message.contains("innodb_strict_mode is 'OFF' instead of 'ON'") } == [true])
        #expect(SiteSafetyRules.obstacle(toAdmitting: other, to: primary)?.contains("innodb_strict_mode") == true)
        other = primary
        other.values["sql_mode"] = "ANSI"
        #expect(SiteSafetyRules.obstacle(toAdmitting: other, to: primary) == nil)
        other.values["lower_case_table_names"] = "1"
        #expect(
            SiteSafetyRules.obstacle(toAdmitting: other, to: primary)?.contains("lower_case_table_names is '1'") == true
        )
    }
}
