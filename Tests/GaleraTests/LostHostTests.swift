import APIModel
import ClusterCore
import Config
import ControlPlaneSupport
import GaleraModel
import Platform
import Reconciler
import Replication
import Testing

@testable import Galera

/// A new host replaces a site's agent while the other sites have troubles of their own.
@NodeLoop @Suite struct LostHostTests {
    private func replaceHost(of site: ModelSite) throws {
        try site.loseHost()
        try site.start()
    }

    /// Of the witness and the half-loaded site's agent, the one with the longer log is elected.
    @Test(arguments: [false, true])
    func aSiteStaysThePrimaryIfNoOtherCanTakeOver(witnessLeads: Bool) async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            let witness: ModelAgent = try #require(bridge.witness)
            let (leader, other): (ModelAgent, ModelAgent) = witnessLeads ? (witness, b) : (b, witness)
            _ = try await b.backend.reloadSite(SiteReloadRequest())
            try await bridge.catchMoment { b.nodes[0].hasReloadMarker }
            b.nodes[0].isCutOffFromAgent = true
            other.kill()
            try await bridge.commit(1, at: a)
            try a.loseHost()
            try a.insert(2)
            try other.start()
            b.nodes[0].isCutOffFromAgent = false
            try await bridge.wait("\(leader.id) leads") { leader.cluster.isLeader }
            try await bridge.wait("b cannot take over") { b.state == .provisioning }
            try a.start()
            try await bridge.expectRows([1, 2])
            #expect(bridge.primary === a)
            #expect(try a.exportedRows().isEmpty)
        }
    }

    /// After a forced failover the votes return one at a time, and one of two voters cannot elect anybody.
    @Test func aForcedSiteStaysThePrimaryIfItsHostIsLostWhileTheVotesReturn() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            let witness: ModelAgent = try #require(bridge.witness)
            try await bridge.commit(1, at: a)
            try await bridge.settle()
            for agent in [a, witness] { agent.kill() }
            try await bridge.wait("b has no leader") { b.cluster.leader == nil }
            try await bridge.switchOver(SwitchoverRequest(force: true), at: b)
            try await bridge.insertWhenWritable(2, at: b)
            for agent in [a, witness] { try agent.start() }
            try await bridge.catchMoment {
                b.voters.count == 2 && a.isRunning && a.voters == b.voters
            }
            try replaceHost(of: b)
            try await bridge.expectRows([1, 2])
            #expect(bridge.primary === b && bridge.hasLogged("this agent leads until that one has the log"))
        }
    }

    @Test func aNewAgentRecoversItsSiteWhenTheBootstrappedNodeReturns() async throws {
        try await ModelBridge.with { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: false, engine: false)
            for id in 2...3 { try await bridge.commit(id, at: a) }
            try await bridge.settle()
            // Otherwise site b would take over.
            for node in b.nodes { node.isCutOffFromAgent = true }
            a.galera.cutPower()
            try a.loseHost()
            a.galera.bootstrap(withoutCache: true)
            a.nodes[0].shutDown()
            try a.start()
            try await bridge.wait("status asks for the node") {
                a.admission == nil && a.backend.problem?.reason.contains("has stopped, start it") == true
            }
            a.nodes[0].start()
            try await bridge.wait("a takes writes") { a.isWritable }
            for node in b.nodes { node.isCutOffFromAgent = false }
            try await bridge.expectRows([1, 2, 3])
        }
    }

    @Test func aJoinWithANewUUIDSaysWhatToDoIfNoOtherSiteCanTakeOver() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1], hasWitness: true)) {
            // The witness is to win the election.
            $0.cluster.disableAutoElection = $0.node.site == "b"
        } _: { bridge, a, b in
            try await bridge.commit(1, at: a)
            b.isComparisonStalled = true
            _ = try await b.backend.resyncSite(SiteReloadRequest())
            try await bridge.wait("the sites are being compared") { b.backend.reloadStatus.step == "copying" }
            a.galera.cutPower()
            a.galera.bootstrap(withNewUUID: true)
            try replaceHost(of: a)
            try await bridge.wait("the join says what to do") {
                a.admission?.obstacles.contains { $0.contains("`wolfscale failover` on db2") } == true
            }
            try await bridge.switchOver(SwitchoverRequest(force: true), at: b)
            try await bridge.insertWhenWritable(2, at: b)
        }
    }

    /// Only a resynchronisation removes the accounts that the test has created.
    @Test func aSiteWhoseHostIsLostInADrillIsResynchronised() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1])) { bridge, a, b in
            try await bridge.commit(1, at: a)
            _ = try await b.backend.startDrill(DrillStartRequest())
            try await bridge.wait("the drill is open") { b.isWritable }
            try b.insert(-1)
            try replaceHost(of: b)
            try await bridge.expectRows([1])
            #expect(b.backend.reloadStatus.resync != nil && !b.nodes[0].hasReloadMarker)
        }
    }

    @Test func aSiteThatWasNeverAdoptedIsNotAdvisedToTakeOver() async throws {
        try await ModelBridge.simulate(ModelBridge.Layout(sizes: [1, 1], nativeReplicas: [1])) { bridge in
            let (a, b) = (bridge.sites[0], bridge.sites[1])
            for agent in bridge.agents { try agent.start() }
            try await bridge.wait("b awaits its adoption") { b.backend.problem?.code == .awaitingAdoption }
            a.galera.cutPower()
            a.galera.bootstrap(withNewUUID: true)
            try replaceHost(of: a)
            try await bridge.wait("the join says what to do") {
                a.admission?.obstacles.contains { $0.contains("Remove the bridge, and set it up again") } == true
            }
        }
    }

    @Test func aDivergedSiteSaysWhatToDoIfTheForcedSitesHostIsLost() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1])) { bridge, a, b in
            let repair = try await bridge.lose(a)
            try await bridge.commit(1, at: a)
            try await bridge.switchOver(SwitchoverRequest(force: true), at: b)
            repair()
            try await bridge.wait("a has diverged") { a.state == .diverged }
            try replaceHost(of: b)
            try await bridge.wait("the join says what to do") {
                b.admission?.obstacles.contains { $0.contains("set it up again from there") } == true
            }
        }
    }

    @Test func onlyOneOfTwoStandbySitesLeadsOnBehalfOfThePrimary() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1, 1])) { bridge, a, _ in
            try await bridge.commit(1, at: a)
            try await bridge.settle()
            bridge.network.latency = .milliseconds(100)
            try replaceHost(of: a)
            try await bridge.expectRows([1])
            #expect(bridge.world.transcript.lines.count { $0.contains("this agent leads until that one") } == 1)
        }
    }

    @Test func aNewAgentAtACrashedFormerPrimaryExportsWhatTheBinlogHasLost() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: false, engine: true)
            try a.loseHost()
            try a.insert(2)
            try a.insert(3)
            a.galera.cutPower()
            try await bridge.insertWhenWritable(4, at: b)
            a.galera.bootstrap()
            try a.start()
            try await bridge.expectRows([1, 4])
            #expect(try a.exportedRows().contains(2))
        }
    }

    @Test func aNewAgentAdvisesAResyncAndNotAReload() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1])) { bridge, a, b in
            let backup: ModelDisk = a.nodes[0].disk
            try await bridge.commit(1, at: a)
            try await bridge.switchOver(SwitchoverRequest(), at: b)
            try await bridge.settle()
            try a.loseHost()
            a.galera.restore(backup)
            try a.start()
            try await bridge.wait("the site needs a copy") { a.isRunning && a.backend.problem?.code == .needsCopy }
            #expect(a.backend.problem?.advice == "run `wolfscale repair \(a.id)` to resynchronise that site")
        }
    }

    @Test func theLossOfTheInterimLeaderDoesNotMoveThePrimarySite() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1])) { bridge, a, b in
            try await bridge.commit(1, at: a)
            try replaceHost(of: a)
            try a.insert(2)
            try await bridge.wait("the new agent has the log") { a.isRunning && a.cluster.last == b.cluster.last }
            try #require(b.cluster.isLeader)
            try replaceHost(of: b)
            try await bridge.expectRows([1, 2])
            #expect(bridge.primary === a)
        }
    }

    @Test func theInterimLeaderTakesOverFromASiteThatWasRestored() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1])) { bridge, a, b in
            let backup: ModelDisk = a.nodes[0].disk
            try await bridge.commit(1, at: a)
            try await bridge.settle()
            a.galera.restore(backup)
            try replaceHost(of: a)
            try await bridge.insertWhenWritable(2, at: b)
            #expect(b.galera.rows[1] != nil)
        }
    }

    /// The site has shipped nothing since it was promoted, so its position is still that of a standby site.
    @Test func aNewAgentDoesNotTakeACrashedPrimaryForAStandby() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.switchOver(SwitchoverRequest(), at: b)
            try await bridge.commit(2, at: b)
            try await bridge.switchOver(SwitchoverRequest(), at: a)
            try await bridge.settle()
            try await bridge.sync(a, binlog: false, engine: true)
            try a.loseHost()
            for id in 3...4 { try a.insert(id) }
            a.galera.cutPower()
            a.nodes[0].loseGTIDCounter()
            try await bridge.insertWhenWritable(5, at: b)
            a.galera.bootstrap()
            try a.start()
            try await bridge.expectRows([1, 2, 5])
            #expect(try a.exportedRows().contains(3))
        }
    }

    @Test func aNewAgentWithoutALogNamesTheAgentThatItWaitsFor() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1])) { bridge, a, b in
            try replaceHost(of: b)
            try await bridge.catchMoment { b.isRunning }
            a.kill()
            try #require(b.cluster.last == .zero)
            try await bridge.wait("status names it") { b.status.overview?.cause?.member == a.id }
        }
    }

    @Test func aNewAgentNamesAStoppedWitnessThatHasNoVote() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            let witness: ModelAgent = try #require(bridge.witness)
            witness.kill()
            try replaceHost(of: a)
            try await bridge.clock.sleep(for: .seconds(15))
            try await bridge.switchOver(SwitchoverRequest(force: true), at: b)
            try await bridge.wait("status names the witness") {
                a.isRunning && a.status.overview?.cause?.member == witness.id
            }
        }
    }
}
