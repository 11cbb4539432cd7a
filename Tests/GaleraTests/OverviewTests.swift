import APIModel
import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Replication
import Testing

@testable import Galera

/// The four answers and the next step, as each agent of a bridge gives them.
@NodeLoop @Suite struct OverviewTests {
    private static func overview(at agent: ModelAgent) throws -> ClusterOverview { try #require(agent.status.overview) }

    @Test func allAgentsOfAHealthyBridgeGiveTheSameAnswers() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1], hasWitness: true)) { bridge, primary, _ in
            let overview = try Self.overview(at: primary)
            #expect(overview.writes == "At site a, on a1.")
            #expect(overview.atRisk.hasPrefix("At most the last second of writes"))
            #expect(overview.takeover.hasPrefix("Automatic, to site b"))
            #expect(overview.restorable.contains("no member makes backups") && overview.cause == nil)
            for agent in bridge.agents { #expect(try Self.overview(at: agent) == overview, "\(agent.id)") }
        }
    }

    @Test func aCutLinkPutsTheWritesSinceAtRiskAndForceIsOfferedAtOneSiteOnly() async throws {
        try await ModelBridge.with { bridge, primary, standby in
            try await bridge.lose(standby)
            try await bridge.commit(1, at: primary)
            try await bridge.clock.sleep(for: .seconds(30))
            let (here, there) = (try Self.overview(at: primary), try Self.overview(at: standby))
            #expect(here.writes.hasPrefix("At site a") && here.atRisk.hasPrefix("The last 3"), "\(here)")
            #expect(here.cause?.member == standby.id && here.cause?.nextStep.contains("wolfscale failover") == false)
            #expect(there.writes.hasPrefix("Unknown") && there.takeover.hasPrefix("Manual"), "\(there)")
            #expect(there.cause?.nextStep.contains("firewall") == true)
            #expect(there.cause?.nextStep.hasSuffix("`wolfscale failover` on db2.") == true)
        }
    }

    @Test func aWarningWithoutAdviceGetsTheManualsRemedyAsItsNextStep() async throws {
        try await ModelBridge.with { _, primary, _ in
            let status: ClusterStatus = primary.status
            func nextStep(_ code: ProblemCode) -> String? {
                let details = ClusterOverview.MemberDetails(site: nil, warning: Problem(code, reason: "a warning"))
                return ClusterOverview(status, details: ["db1": details], backup: nil, failoverTime: .zero)
                    .cause?.nextStep
            }
            #expect(nextStep(.diskFull) == "On db1: Free some space on the disk of `node.data_dir`, or enlarge it.")
            #expect(nextStep(.weakSecret)?.hasSuffix("docs/run/security.md#weak-secrets.") == true)
            #expect(nextStep(ProblemCode(rawValue: "of_a_later_release"))?.contains("journalctl") == true)
        }
    }

    /// After a power cut, nodes with reset settings wait as non-primary until the cluster has formed again.
    @Test func aNonPrimaryNodeGetsANextStepAndHasItsSettingsCheckedWhenItIsBack() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [3, 1])) { bridge, primary, _ in
            let node = try #require(primary.nodes.last)
            node.isPartitioned = true
            try await bridge.clock.sleep(for: .seconds(15))
            let cause = try #require(try Self.overview(at: primary).cause)
            #expect(cause.reason.contains("non-primary") && cause.nextStep.contains("needs an SST"), "\(cause)")
            let checks = primary.galera.settingsChecks
            node.isPartitioned = false
            try await bridge.clock.sleep(for: .seconds(15))
            #expect(primary.galera.settingsChecks > checks)
        }
    }

    @Test func anAgentThatHasLostItsNodesDoesNotClaimThatWritesHaveStopped() async throws {
        try await ModelBridge.with { bridge, primary, standby in
            for node in primary.nodes { node.isCutOffFromAgent = true }
            try await bridge.clock.sleep(for: .seconds(10))
            let overview = try Self.overview(at: standby)
            #expect(standby.status.summary.hasPrefix("No contact with the Galera nodes"))
            #expect(overview.writes.hasPrefix("Unknown") && overview.atRisk.hasPrefix("All that site a"), "\(overview)")
            #expect(overview.cause?.nextStep.contains("network") == true)
            #expect(try #require(primary.node.ownReport.atRiskSeconds) > 5)
            for node in primary.nodes {
                node.isCutOffFromAgent = false
                node.kill()
            }
            try await bridge.wait("the nodes are known to be down") { standby.status.summary.hasPrefix("No writes") }
        }
    }

    @Test(arguments: [true, false])
    func aClusterWithANewUUIDIsReportedAsWritableIfItsNodesStartSo(startsWritable: Bool) async throws {
        try await ModelBridge.with { bridge, primary, standby in
            for node in primary.nodes { node.options.isReadOnly = !startsWritable }
            primary.galera.restore(primary.nodes[0].disk, withNewUUID: true)
            try await bridge.wait("the standby site knows of the new UUID") {
                standby.status.overview?.cause?.code == .clusterUUIDChanged
            }
            #expect(primary.nodes[0].takesClientWrites == startsWritable)
            let summary = standby.status.summary
            #expect(
                summary.hasPrefix(startsWritable ? "Degraded: applications write at site a" : "No writes"), "\(summary)"
            )
            #expect(try Self.overview(at: standby).writes.hasPrefix(startsWritable ? "At site a, on a1" : "Nowhere"))
        }
    }

    @Test func aSiteThatHasLostItsLeaseSaysThatWritesFailAndAdvisesNoForce() async throws {
        try await ModelBridge.with(ModelBridge.Layout(hasWitness: true)) { bridge, primary, standby in
            for agent in bridge.agents { bridge.isolate(agent) }
            try await bridge.clock.sleep(for: .seconds(30))
            #expect(try Self.overview(at: primary).writes.hasPrefix("Not at site a"))
            #expect(try Self.overview(at: primary).cause?.code == .agentOffline)
            let advice = bridge.agents.flatMap { $0.status.members.compactMap { $0.condition?.advice } }
            #expect(
                advice.filter { $0.contains("wolfscale failover") }.map { $0.hasSuffix("on " + standby.id) } == [true])
        }
    }

    /// The diverged site has lost its vote with its host, and cannot rejoin without a leader.
    @Test func aStoppedVoterComesBeforeOrphansWhileNobodyLeads() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            let witness: ModelAgent = try #require(bridge.witness)
            try a.loseHost()
            try a.insert(1)
            try await bridge.insertWhenWritable(2, at: b)
            try a.start()
            try await bridge.catchMoment { b.voters == [b.id] }
            try await bridge.catchMoment { b.voters.contains(witness.id) }

            witness.kill()
            try await bridge.wait("nobody leads") { a.isRunning && a.state == .diverged && !b.cluster.isLeader }
            try await bridge.wait("status names the witness") { b.status.overview?.cause?.member == witness.id }
        }
    }

    @Test func aSiteThatHasNeverReceivedDataIsNotOfferedForce() async throws {
        try await ModelBridge.simulate(ModelBridge.Layout()) { bridge in
            bridge.isolate(bridge.sites[1])
            for agent in bridge.agents { try agent.start() }
            try await bridge.clock.sleep(for: .seconds(20))
            let step = try #require(try Self.overview(at: bridge.sites[1]).cause?.nextStep)
            #expect(step.contains("firewall") && !step.contains("wolfscale failover"), "\(step)")
        }
    }

    @Test func aNodeWhoseDiskHangsIsNamedBeforeAndAfterFlowControlSetsIn() async throws {
        try await ModelBridge.with { bridge, primary, standby in
            let hung = try #require(primary.nodes.last { $0 !== primary.nodeInUse })
            hung.isDiskHung = true
            try await bridge.commit(1, at: primary)
            try await bridge.wait("status changes", within: .seconds(10)) {
                standby.status.summary.hasPrefix("Degraded")
            }
            #expect(try Self.overview(at: standby).cause?.reason.contains(hung.name) == true)
            #expect(primary.backend.health == .ok)
            var id = 2
            while (try? primary.insert(id)) != nil { id += 1 }
            try await bridge.wait("/health fails", within: .seconds(30)) { primary.backend.health != .ok }
            #expect(standby.status.summary.hasPrefix("No writes"))
            #expect(try Self.overview(at: standby) == Self.overview(at: primary))
            hung.isDiskHung = false
            try await bridge.settle()
        }
    }

    @Test func aRestoredPrimaryFirstNeedsAStandbyThatRuns() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1])) { bridge, a, b in
            let backup: ModelDisk = a.nodes[0].disk
            try await bridge.commit(1, at: a)
            try await bridge.settle()
            b.nodes[0].shutDown()
            a.galera.restore(backup)
            try await bridge.wait("the primary site needs a copy") { a.backend.problem?.code == .needsCopy }
            try await bridge.wait("status names the standby site") { a.status.overview?.cause?.member == b.id }
            b.galera.bootstrap()
            try await bridge.wait("status names the switchover") {
                a.status.overview?.cause?.nextStep.contains("`wolfscale switchover db2`") == true
            }
        }
    }

    @Test func aPrimaryThatLacksBinlogsNamesTheNodeThatMayHaveThem() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [3, 1])) { bridge, a, _ in
            a.kill()
            try a.insert(1)
            for node in a.nodes.dropFirst() where node.catchUp() { node.purgeBinlogs() }
            a.nodes[0].shutDown()
            try a.start()
            try await bridge.wait("status names the node") {
                a.status.overview?.cause?.nextStep.hasPrefix("Start MariaDB on \(a.nodes[0].address), which may")
                    == true
            }
            a.nodes[0].start()
            try await bridge.expectRows([1])
        }
    }
}
