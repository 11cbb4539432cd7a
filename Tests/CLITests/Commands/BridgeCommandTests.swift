import APIModel
import ClusterCore
import Foundation
import Platform
import Testing
import WANLink

@testable import CLI
@testable import Config

@Suite struct BridgeCommandTests {
    /// The primary site is frankfurt.
    private func sites(local: String, offline: String? = nil) -> BridgeSites {
        let roles: [(String, Role)] = [
            ("frankfurt", .voter), ("paris", .voter), ("oslo", .voter), ("zurich", .witness),
        ]
        let members = roles.enumerated().map { index, site in
            MemberStatus(
                Member(
                    id: "agent-" + site.0, number: NodeNumber(UInt16(index + 1)), role: site.1, site: site.0,
                    address: ""),
                state: site.0 == offline ? .offline : .active)
        }
        let cluster = ClusterStatus(
            leaderID: "agent-frankfurt", term: Term(1), members: members, bridge: true, primaryID: "agent-frankfurt")
        return BridgeSites(cluster, local: "agent-" + local)
    }

    @Test func aSiteIsNamedByItsNameOrItsAgent() throws {
        let sites = sites(local: "paris")
        #expect(try sites.site(named: "oslo").id == "agent-oslo" && sites.site(named: "agent-oslo").site == "oslo")
        #expect(
            #expect(throws: CLIError.self) { try sites.site(named: "parsi") }?.description.hasSuffix("mean paris?")
                == true)
        #expect(
            #expect(throws: CLIError.self) { try sites.site(named: "zurich") }?.description.contains("witness") == true)
    }

    @Test func aFailoverPrefersTheLocalSiteAndNeverPicksThePrimary() {
        #expect(FailoverCommand.candidates(sites(local: "oslo")).map(\.site) == ["oslo", "paris"])
        #expect(FailoverCommand.candidates(sites(local: "frankfurt", offline: "oslo")).map(\.site) == ["paris"])
    }

    @Test func aBridgeIsRemovedInAnOrderThatKeepsThePrimarysMajority() {
        #expect(
            sites(local: "paris", offline: "oslo").removalOrder.map(\.site) == ["oslo", "zurich", "frankfurt", "paris"])
        #expect(sites(local: "frankfurt").removalOrder.map(\.site) == ["zurich", "paris", "oslo", "frankfurt"])
    }

    private func configuration(nodes: [PeerAddress], set: [String] = [], taken: Set<Int> = []) throws -> Configuration {
        var file = SiteConfigurationFile(
            path: SiteConfigurationFile.standardPath, site: "paris", id: "paris", bridge: "shop",
            address: PeerAddress(host: "10.0.2.5", port: 0), relayHost: "192.168.0.5", nodes: nodes,
            overrides: try SiteConfigurationFile.settings(set))
        file.isPortFree = { !taken.contains($1) }
        return try ConfigurationReader.read(text: file.text, file: file.path)
    }

    @Test func theWrittenConfigurationHasTheSafeValuesOfTheExample() throws {
        let root = URL(filePath: #filePath).deletingLastPathComponent().path + "/../../.."
        for (name, nodes) in [("site-b", [PeerAddress(host: "b1", port: 3306)]), ("witness", [])] {
            let example = try ConfigurationReader.read(path: "\(root)/topologies/galera-bridge/\(name).toml")
            let written = try configuration(nodes: nodes)
            let own = ["node.id", "node.site", "node.data_dir", "cluster.name"]
            for setting in SettingDefinition.all where !own.contains(setting.key) && setting.name != "advertise_address"
            {
                #expect(setting.read(written) == setting.read(example), "\(name): \(setting.key)")
            }
            #expect(written.mistakes.isEmpty && written.notices.isEmpty)
        }
    }

    @Test func takenPortsAreAvoidedAndSettingsCanBeAdded() throws {
        let written = try configuration(
            nodes: [PeerAddress(host: "b1", port: 3307)], set: ["wal.max_size_mb=50000"], taken: [7654, 7656, 8080])
        #expect(written.node.advertiseAddress == "10.0.2.5:7655" && written.api.bindAddress == "0.0.0.0:8081")
        #expect(written.relay.advertiseAddress == "192.168.0.5:7657" && written.galera.transferPort == 7658)
        #expect(written.wal.maxSizeMB == 50_000 && written.galera.endpoints.map(\.port) == [3307])
        let mistake = #expect(throws: CLIError.self) { try SiteConfigurationFile.settings(["wal.max_size=1"]) }
        #expect(mistake?.description.contains("did you mean wal.max_size_mb?") == true)
    }
}
