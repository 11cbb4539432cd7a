import ClusterCore
import MariaDBClient
import Platform
import ServerSettings
import Testing

@testable import Galera
@testable import Probes

@Suite struct PreparationPlanTests {
    private static let defaults = ["wsrep_gtid_mode": "OFF", "wsrep_gtid_domain_id": "0", "gtid_domain_id": "0"]

    /// A node that needs no change, except for `settings`.
    private func node(_ number: Int, _ settings: [String: String] = [:], position: String = "") -> SurveyedNode {
        let required = SettingCatalog.requirements(of: .variable).filter { $0.requirement.enforcement == .required }
        var values = Dictionary(uniqueKeysWithValues: required.map { ($0.name, $0.requirement.recommended) })
        let own = [
            "server_id": "1", "wsrep_gtid_domain_id": "7", "gtid_domain_id": "\(70 + number)", "datadir": "/data/",
            "log_bin_basename": "/data/mysql-bin", "binlog_expire_logs_seconds": "0",
        ]
        values.merge(own.merging(settings) { $1 }) { $1 }
        func value(_ name: String) -> UInt32 { values[name].flatMap { UInt32($0) } ?? 0 }
        var seen = galeraNode(binlog: position, localDomain: value("gtid_domain_id"))
        seen.domain = value("wsrep_gtid_domain_id")
        seen.appliers.threads = Int(values["slave_parallel_threads"] ?? "") ?? 4
        seen.native = NativeReplication(serverID: value("server_id"), loggedServerID: 1)
        return SurveyedNode(name: "n\(number):3306", configuration: NodeSettings(variables: values), seen: seen)
    }

    @Test func valuesThatWorkAreKept() {
        let nodes = [node(1), node(2, ["server_id": "2", "log_bin_basename": "/data/n2-bin"])]
        let plan = PreparationPlan(nodes, .init(number: 2))
        #expect(nodes.flatMap(plan.changes).isEmpty && plan.obstacles.isEmpty && plan.domain == 7)
        #expect(plan.notes.contains { $0.contains("--number 2 is not used") })
        for name in ["log_bin =", "expire"] { #expect(!plan.optionFile.contains(name)) }
        #expect(PreparationPlan(nodes, .init(number: 2, replacesDomain: true)).domain == 2)
    }

    @Test(arguments: [
        (["1", "1"], false), (["1", "2"], true), (["101", "101"], true), (["3905001026", "1"], false),
    ])
    func theOptionFileHasTheServerIDUnderWhichTheClusterLogs(configured: [String], warns: Bool) {
        let plan = PreparationPlan(configured.enumerated().map { node($0, ["server_id": $1]) }, .init())
        #expect(plan.optionFile.contains("server_id = 1\n"))
        #expect(plan.notes.contains { $0.contains("logs under server_id 1, but") } == warns)
    }

    @Test func aServerIDOnWhichNativeReplicationReliesIsKept() {
        var nodes = [node(1), node(2, ["server_id": "2"])]
        nodes[0].seen.native.channels = [nativeChannel(from: "b", id: 20)]
        #expect(ServerIDPlan(nodes: nodes).optionValue == "1")
        nodes[1].seen.native.replicas = [AttachedReplica(serverID: 1, address: "r:3306")]
        #expect(ServerIDPlan(nodes: nodes).optionValue == nil)
        (nodes[1].seen.native.replicas, nodes[1].seen.native.channels) = ([], nodes[0].seen.native.channels)
        #expect(ServerIDPlan(nodes: nodes).optionValue == nil)
        #expect(ServerIDPlan(nodes: nodes).warning?.contains("adopted or removed") == true)
    }

    @Test(arguments: [("1", nil), ("101", "101")] as [(String, String?)])
    func mixedServerIDsAreNamedAndLeftAlone(first: String, option: String?) {
        var nodes = [node(1, ["server_id": first]), node(2, ["server_id": "101"])]
        nodes[1].seen.native.loggedServerID = 101
        #expect(ServerIDPlan(nodes: nodes).optionValue == option)
        #expect(ServerIDPlan(nodes: nodes).warning?.contains("n1:3306 under 1, n2:3306 under 101") == true)
    }

    @Test(arguments: [
        ("1", "1", "loses no commit"), ("1", "3", "loses no commit"), ("1", "2", "restore from the binlog"),
        ("0", "1", "lose the last commit"), ("100", "0", "lose about a second"),
    ])
    func syncSettingsAreExplainedButNeverChanged(binlog: String, engine: String, loss: String) {
        let nodes = [1, 2].map { node($0, ["sync_binlog": binlog, "innodb_flush_log_at_trx_commit": engine]) }
        let findings = PowerCutCheck.findings(nodes)
        #expect(findings.map(\.result) == [loss == "loses no commit" ? .ok : .warning])
        #expect(findings.first?.message.contains(loss) == true)
        let plan = PreparationPlan(nodes, .init())
        #expect(nodes.flatMap(plan.changes).isEmpty && !plan.optionFile.contains("sync_binlog"))
    }

    @Test func parallelAppliersAreOfferedWhereTheyAreSafe() {
        let nodes = [1, 2].map { node($0, ["slave_parallel_threads": "0"]) }
        let plan = PreparationPlan(nodes, .init())
        #expect(plan.changes(on: nodes[1]).map(\.summary) == ["change slave_parallel_threads from 0 to 32"])
        #expect(plan.optionFile.contains("slave_parallel_threads = 32\n"))
        #expect(PreparationPlan([node(1)], .init()).optionFile.contains("slave_parallel_threads = 4\n"))

        let obstacles: [(String, (inout GaleraObservation) -> Void)] = [
            ("Upgrade to 10.11.11", { $0.appliers.obstacle = .release(fix: ServerVersion(10, 11, 11)) }),
            ("slave_parallel_mode", { $0.appliers.obstacle = .mode }),
            ("native channel", { $0.native.channels = [nativeChannel(from: "b", id: 20)] }),
            ("sync_binlog = 1", { $0.describeOrdinaryServer(siteID: "s", run: "r") }),
        ]
        for (reason, change) in obstacles {
            var nodes = nodes
            change(&nodes[1].seen)
            let plan = PreparationPlan(nodes, .init())
            #expect(!"\(nodes.flatMap(plan.changes)) \(plan.optionFile)".contains("slave_parallel"), "\(reason)")
            #expect(ApplierSettings.findings(nodes).first?.message.contains(reason) == true, "\(reason)")
        }
    }

    @Test func onlyNewBinlogsGetARetention() {
        let old = PreparationPlan([node(1, ["binlog_expire_logs_seconds": "3024000"])], .init())
        #expect(old.optionFile.contains("binlog_expire_logs_seconds = 3024000\n"))
        let new = PreparationPlan([node(1, ["log_bin": "OFF", "log_bin_basename": ""])], .init())
        #expect(new.optionFile.contains("binlog_expire_logs_seconds = 604800\n") && new.restarts == ["n1:3306"])
        #expect(!new.optionFile.contains("read_only"))
    }

    @Test func aServerThatWouldKeepItsBinlogsForEverIsMadeToPurgeThem() {
        let nodes = [node(1, ["slave_connections_needed_for_purge": "1"])]
        let plan = PreparationPlan(nodes, .init())
        #expect(
            plan.changes(on: nodes[0]).flatMap(\.statements).map(\.text) == [
                "SET GLOBAL slave_connections_needed_for_purge = 0"
            ])
        #expect(plan.optionFile.contains("loose_slave_connections_needed_for_purge = 0\n"))
        #expect(!PreparationPlan([node(1)], .init()).optionFile.contains("purge"))
        let variables = ["binlog_expire_logs_seconds": "604800", "slave_connections_needed_for_purge": "1"]
        #expect(GaleraProductionChecks.retention(of: "n1", variables).isEmpty, "it does not keep them for 7 days")
    }

    @Test func noDomainInUseIsChosen() {
        let nodes = [1, 2].map { node($0, Self.defaults, position: "1-5-9,101001-5-9") }
        let plan = PreparationPlan(nodes, .init(number: 1))
        #expect(
            plan.changes(on: nodes[0]).flatMap(\.statements).map(\.text)
                == ["wsrep_gtid_domain_id = 101", "wsrep_gtid_mode = ON", "gtid_domain_id = 101002"].map {
                    "SET GLOBAL " + $0
                })
        #expect(PreparationPlan(nodes, .init(number: 1, established: 1)).domain == 1, "a restart lost the settings")
    }

    @Test func aDomainThatAChannelDeliversIsLeftToItsSource() {
        var standby = node(1, position: "7-10-99")
        standby.seen.slavePosition = standby.seen.binlogPosition
        #expect(PreparationPlan([standby], .init(number: 2)).domain == 2)
        #expect(PreparationPlan([standby], .init(number: 2, isInBridge: true)).domain == 7)
    }

    @Test func aRingWithAStoppedChannelAvoidsTheDefaultNumber() {
        var standby = node(1, Self.defaults, position: "0-10-99")
        standby.seen.slavePosition = standby.seen.binlogPosition
        standby.seen.native.replicas = [AttachedReplica(serverID: 10, address: "a:3306")]
        #expect([nil, 2].map { PreparationPlan([standby], .init(number: $0)).domain } == [101, 2])
    }

    @Test func noDormantEventIsStarted() {
        var nodes = [node(1), node(2)]
        nodes[0].dormantEvents = ["shop.purge"]
        #expect(PreparationPlan(nodes, .init()).obstacles.isEmpty)
        nodes[1].seen.runsEvents = true
        #expect(PreparationPlan(nodes, .init()).obstacles.contains { $0.contains("shop.purge") })
    }

    @Test func nativeReplicationKeepsWorking() {
        var second = node(2, Self.defaults.merging(["server_id": "2"]) { $1 })
        second.seen.native.channels = [nativeChannel(from: "b", id: 20)]
        #expect(!PreparationPlan([second], .init()).optionFile.contains("skip_slave_start"))

        // The node will log under server id 1, which its channel does not skip.
        second.seen.native.replicas = [AttachedReplica(serverID: 20, address: "b:3306")]
        #expect(PreparationPlan([second], .init()).obstacles.contains { $0.contains("IGNORE_DOMAIN_IDS=(1)") })
        second.seen.native.channels[0].ignoredDomains = [1]
        #expect(PreparationPlan([second], .init()).obstacles.isEmpty)
        second.seen.native.replicas[0].serverID = 1
        #expect(PreparationPlan([second], .init()).obstacles.contains { $0.contains("would skip all writes") })
    }
}
