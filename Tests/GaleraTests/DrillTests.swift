import APIModel
import ClusterCore
import Config
import ControlPlaneSupport
import Foundation
import GaleraModel
import Platform
import Reconciler
import Replication
import Testing

@testable import Galera

/// Drills at site b. Their rows have negative ids.
@NodeLoop
@Suite struct DrillTests {
    /// Calls `test` when site b has production's row 1 and the test row -1, and has stored row 2.
    private func inDrill(
        _ layout: ModelBridge.Layout = ModelBridge.Layout(), seconds: Int? = nil,
        _ test: @escaping @NodeLoop (ModelBridge, ModelSite, ModelSite) async throws -> Void
    ) async throws {
        try await ModelBridge.with(layout) { bridge, a, b in
            try a.insert(1)
            try await bridge.settle()
            _ = try await b.backend.startDrill(DrillStartRequest(seconds: seconds, compare: false))
            try await bridge.insertWhenWritable(-1, at: b)
            try await bridge.commit(2, at: a)
            try await bridge.wait("b has stored row 2") { b.cluster.committed == a.cluster.last }
            try await test(bridge, a, b)
        }
    }

    private func expectRefusal(
        _ words: String, location: SourceLocation = #_sourceLocation, _ command: @NodeLoop () async throws -> Any
    ) async {
        do { Issue.record("not refused: \(try await command())", sourceLocation: location) } catch {
            #expect(
                (error as? AdministrationError)?.reason.contains(words) == true, "\(error)", sourceLocation: location)
        }
    }

    @Test(arguments: [
        (["b"], "repair` here removes them"), (["c"], "repair` at c removes them"),
        (["a", "b", "c"], "repair` here and at c removes them"), (["a"], "between the nodes of the primary site"),
    ])
    func theAdviceNamesTheSitesThatDiffer(members: [String], ending: String) {
        let result = DataVerificationStatus(differences: members.map { .init(node: $0, table: "shop.t", keys: []) })
        #expect(DrillSteps.advice(after: result, at: "b", primary: "a")?.hasSuffix(ending) == true)
    }

    /// The agent counts such a node as unreachable until it has answered several probes.
    @Test func aNodeThatHasMissedAProbeIsRestoredLikeTheOthers() async throws {
        try await inDrill { bridge, _, b in
            b.nodes[1].isCutOffFromAgent = true
            try await bridge.wait("the node counts as unreachable") { !b.backend.site.endpoints[1].isReachable }
            b.nodes[1].isCutOffFromAgent = false
            _ = try b.backend.endDrill(DrillEndRequest())
            try await bridge.expectRows([1, 2])
            #expect(!bridge.hasLogged("all tables are compared"))
        }
    }

    @Test(arguments: [[], [1], [0, 1]] as [Set<Int>])
    func productionNoticesNothing(ordinaryServers: Set<Int>) async throws {
        try await inDrill(ModelBridge.Layout(hasWitness: true, ordinaryServers: ordinaryServers)) { bridge, a, b in
            let isDisturbed: Bool = try await bridge.clock.wait(upTo: .seconds(120), pollingEvery: .milliseconds(200)) {
                !a.isWritable || !b.isWritable || !a.status.summary.hasPrefix("Healthy")
            }
            #expect(!isDisturbed, "\(a.status.summary) \(bridge.summary)")
            #expect(a.galera.rows.keys.sorted() == [0, 1, 2] && b.galera.rows.keys.sorted() == [-1, 0, 1])
            #expect(b.backend.readableAddress == nil && b.backend.writableAddress == nil)
            #expect(b.backend.backupSource?.isFitForBackup == false)
            _ = try b.backend.endDrill(DrillEndRequest())
            try await bridge.expectRows([1, 2])
            #expect(!b.isWritable && !bridge.hasResynchronised)
            try await bridge.switchOver(SwitchoverRequest(), at: b)
            try await bridge.insertWhenWritable(3, at: b)
            try await bridge.expectRows([1, 2, 3])
        }
    }

    @Test func theTimeLimitHoldsAcrossAPowerCut() async throws {
        try await inDrill(seconds: 100) { bridge, _, b in
            try await bridge.cyclePower(of: b)
            try await bridge.insertWhenWritable(-2, at: b)
            try await bridge.wait("the drill ends", within: .seconds(110)) { b.backend.drillStatus.state == .finished }
            #expect(b.backend.drillStatus.endReason == "its time limit expired")
            try await bridge.expectRows([1, 2])
        }
    }

    @Test(arguments: [false, true])
    func theWritesAreDiscardedBeforeATakeover(hasWitness: Bool) async throws {
        try await inDrill(ModelBridge.Layout(hasWitness: hasWitness)) { bridge, a, b in
            a.kill()
            a.galera.cutPower()
            try await bridge.clock.sleep(for: .seconds(5))
            if !hasWitness {
                try await bridge.switchOver(SwitchoverRequest(force: true), at: b)
                #expect(!b.isWritable, "a write for the new primary site would be discarded")
            }
            try await bridge.wait("b is the primary") { b.state == .primary }
            #expect(b.galera.rows.keys.sorted() == [0, 1, 2])
            try await bridge.insertWhenWritable(3, at: b)
            a.galera.bootstrap()
            try a.start()
            try await bridge.expectRows([1, 2, 3])
        }
    }

    @Test func aPrimarySiteThatNeedsAResynchronisationEndsTheDrill() async throws {
        try await inDrill { bridge, a, b in
            try await bridge.sync(a, binlog: false, engine: true)
            a.kill()
            for id in 3...4 { try a.insert(id) }
            try await bridge.cyclePower(of: a)
            try await bridge.expectRows([1, 2, 3])
            #expect(b.backend.drillStatus.endReason?.contains("ships nothing") == true)
        }
    }

    @Test func aTakeoverCanBeForcedWhileThePrimarySitesAgentAnswers() async throws {
        try await inDrill { bridge, a, b in
            await bridge.expectRefusal("drill", SwitchoverRequest(force: true), at: b)
            #expect(b.backend.drillStatus.state == .open)
            a.galera.cutPower()
            try await bridge.clock.sleep(for: .seconds(15))
            try await bridge.switchOver(SwitchoverRequest(force: true), at: b)
            try await bridge.insertWhenWritable(3, at: b)
            #expect(b.galera.rows.keys.sorted() == [0, 1, 2, 3])
        }
    }

    @Test func aCutLinkDoesNotEndTheDrill() async throws {
        try await inDrill(ModelBridge.Layout(hasWitness: true)) { bridge, a, b in
            try await bridge.lose(b)
            #expect(try await !bridge.clock.wait(upTo: .seconds(60)) { !a.isWritable || !b.isWritable })
        }
    }

    @Test func anAgentThatHasLostTheRecordDoesNotFollowWithTestData() async throws {
        try await inDrill { bridge, _, b in
            b.kill()
            try DurableFile.write("{", to: b.host.configuration.node.dataDirectory + "/drill.json")
            try b.start()
            try await bridge.expectRows([1, 2])
        }
    }

    @Test func aResynchronisationReplacesTestDataWhoseSnapshotIsLost() async throws {
        try await inDrill { bridge, _, b in
            b.drillSnapshot = nil
            _ = try b.backend.endDrill(DrillEndRequest())
            try await bridge.wait("status names the way out") { b.backend.problem?.code == .drill }
            #expect(!b.isWritable)
            _ = try await b.backend.resyncSite(SiteReloadRequest())
            try await bridge.expectRows([1, 2])
            #expect(b.backend.drillStatus.state == .finished)
        }
    }

    @Test func aDrillDoesNotHideAWriteFromBeforeIt() async throws {
        try await ModelBridge.with { bridge, _, b in
            try b.nodes[0].commit(ModelWriteSet([ModelChange(id: 7, after: 7)]))
            _ = try await b.backend.startDrill(DrillStartRequest(compare: false))
            try await bridge.wait("the site has diverged") { b.state == .diverged }
            #expect(b.backend.drillStatus.failure?.contains("was written at this site") == true)
            #expect(b.backend.drillStatus.state == .finished)
            try await bridge.wait("the row is exported") { try b.exportedRows() == [7] }
        }
    }

    @Test func whatCannotWorkIsRefused() async throws {
        try await ModelBridge.with { bridge, a, b in
            await expectRefusal("this is the primary site") { try await a.backend.startDrill(DrillStartRequest()) }
            await expectRefusal("has no drill") { try b.backend.endDrill(DrillEndRequest()) }
            await expectRefusal("time limit") { try await b.backend.startDrill(DrillStartRequest(seconds: 0)) }
            try await bridge.lose(a)
            await expectRefusal("a drill needs") { try await b.backend.startDrill(DrillStartRequest()) }
        }
        try await inDrill { bridge, a, b in
            await bridge.expectRefusal("wolfscale drill end", SwitchoverRequest(), at: b)
            await expectRefusal("wolfscale drill end") { try await b.backend.reloadSite(SiteReloadRequest()) }
            await expectRefusal("wolfscale drill end") { try await b.backend.resyncSite(SiteReloadRequest()) }
            await expectRefusal("db2") { try a.backend.verification.begin(DataVerificationRequest()) }
        }
        try await ModelBridge.simulate(ModelBridge.Layout()) { configuration in
            if configuration.node.site == "b" { configuration.replication.delaySeconds = 10 }
        } _: { bridge in
            for agent in bridge.agents { try agent.start() }
            try await bridge.wait("b follows") { bridge.sites[1].state == .replica }
            await expectRefusal("is delayed") { try await bridge.sites[1].backend.startDrill(DrillStartRequest()) }
        }
    }
}
