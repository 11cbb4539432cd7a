import API
import APIModel
import ClusterCore
import Foundation
import Testing

@testable import CLI
@testable import Config
@testable import Platform

@Suite struct ProductionChecksTests {
    private func checks(_ text: String = "", gigabytes: UInt64 = 16) throws -> ProductionChecks {
        let folder = FileManager.default.temporaryDirectory.path + "/wolfscale-\(UUID().uuidString)"
        let configuration = try ConfigurationReader.read(
            text: "[node]\nid = \"a\"\nbind_address = \"127.0.0.1:0\"\ndata_dir = \"\(folder)\"\n" + text)
        var checks = ProductionChecks(configuration)
        checks.memoryBytes = gigabytes << 30
        return checks
    }

    private func member(_ id: String, _ role: Role = .voter, _ state: MemberHealthState = .active) -> MemberStatus {
        MemberStatus(Member(id: id, number: NodeNumber(1), role: role, address: ""), state: state)
    }

    private let bridge: String = "[replication]\nmode = \"async\"\n[[galera.endpoint]]\nhost = \"127.0.0.1\"\n"

    private func pool(_ size: String) -> String {
        "[database]\nserver_options = [\"innodb-buffer-pool-size=\(size)\"]\n"
    }

    @Test func memoryIsProposedWhereInnoDBHasLittle() throws {
        let proposal = try #require(checks().memory().first)
        #expect(proposal.result == .warning)
        #expect(proposal.message.contains("only 128 MB of this host's 16384 MB"))
        #expect(proposal.message.contains("innodb_buffer_pool_size=8192M"))
        #expect(try checks(pool("8G")).memory().map(\.result) == [.ok])
        #expect(try checks(pool("8589934592")).memory().map(\.result) == [.ok])
        #expect(try #require(checks(pool("15G")).memory().first).message.contains("may kill the database"))
    }

    @Test func twoVotersAndLostHostsAreNamed() throws {
        let checks = try checks()
        #expect(checks.hosts([member("a"), member("b"), member("c", .witness)]).result == .ok)
        #expect(checks.hosts([member("a"), member("b"), member("c", .learner)]).message.hasPrefix("two hosts vote"))
        let lost = checks.hosts([member("a"), member("b"), member("c", .voter, .offline)])
        #expect(lost.message.hasPrefix("these members are not active: c;"))
    }

    @Test func aWitnessChecksItsBridgeWithoutBeingToldTheMode() throws {
        let cluster: ClusterStatus = ClusterStatus(
            leaderID: "a", term: Term(1), members: [member("a"), member("b"), member("w", .witness)], bridge: true)
        #expect(try checks("role = \"witness\"\n").failover(cluster).message.hasPrefix("2 sites are active"))
    }

    @Test func aBridgeIsCheckedForFailover() throws {
        let checks = try checks(bridge)
        #expect(checks.sites([member("a")]).result == .skipped)
        #expect(checks.sites([member("a"), member("b", .learner)]).message.hasSuffix("`wolfscale failover`"))
        #expect(checks.sites([member("a"), member("b"), member("w", .witness)]).message.hasSuffix("is automatic"))
        #expect(checks.sites([member("a"), member("b")]).result == .warning)
        #expect(
            checks.sites([member("a"), member("b", .learner, .diverged)]).message.hasPrefix(
                "these members are not active: b;"))
    }

    @Test(arguments: [
        "[database]\nhost = \"db1\"", "[database]\nport = 3307", "[database]\nrebuild = \"ask\"",
        "role = \"witness\"\n[cluster]\nsite_takeover = true",
    ])
    func aSettingThatABridgeIgnoresIsReported(setting: String) throws {
        #expect(try checks(setting + "\n" + bridge).configuration.notices.count { $0.contains("Galera bridge") } == 1)
    }

    @Test func somebodyWhoAsksOnceIsNoMonitoring() throws {
        func monitoring(_ count: Int) throws -> DiagnosticCheck.Result {
            let line = #"wolfscale_api_requests_total{method="GET",route="/metrics",status="200"} \#(count)"#
            return try checks().monitoring("# HELP x\n\(line)\n").result
        }
        #expect(try monitoring(2) == .warning)
        #expect(try monitoring(200) == .ok)
    }
}
