import APIModel
import ClusterCore
import ControlPlaneSupport
import Foundation
import GaleraModel
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Testing

@testable import Galera

/// How the operations of a model bridge end when something else happens to their site. (I29)
@NodeLoop @Suite struct SiteOperationTests {
    private func beginComparing(_ site: ModelSite, in bridge: ModelBridge) async throws -> SiteDataReloadStatus {
        site.isComparisonStalled = true
        let started = try await site.backend.resyncSite(SiteReloadRequest())
        try await bridge.wait("the sites are being compared") { site.backend.reloadStatus.step == "copying" }
        return started
    }

    private func refusal(of command: @NodeLoop () async throws -> Any) async -> String {
        do { return "not refused: \(try await command())" } catch {
            return (error as? AdministrationError)?.reason ?? "\(error)"
        }
    }

    @Test func anAgentRemovesTheUnfinishedExportsOfItsLastRun() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1])) { _, _, b in
            let orphans: String = b.node.orphanDirectory
            b.kill()
            for name in [".draft-92B5CC87/other-domains", ".draft-replaced", "2027-01-05T202307Z"] {
                try FileManager.default.createDirectory(atPath: "\(orphans)/\(name)", withIntermediateDirectories: true)
            }
            try b.start()
            #expect(try FileManager.default.contentsOfDirectory(atPath: orphans) == ["2027-01-05T202307Z"])
        }
    }

    @Test func aReloadDoesNotReportTheSuccessOfAResync() async throws {
        try await ModelBridge.with { bridge, _, b in
            let started = try await beginComparing(b, in: bridge)
            let reason = await refusal { try await b.backend.reloadSite(SiteReloadRequest()) }
            #expect(reason.hasPrefix("a resynchronisation of this site is in progress"))
            #expect(try await b.backend.resyncSite(SiteReloadRequest()).id == started.id)
            b.isComparisonStalled = false
            try await bridge.wait("it ends") { b.backend.reloadStatus.state == .finished }
            #expect(try await b.backend.reloadSite(SiteReloadRequest()).id != started.id)
        }
    }

    @Test(arguments: [false, true])
    func anAbandonedResyncIsNotReportedAsFinished(restarts: Bool) async throws {
        try await ModelBridge.with { bridge, a, b in
            try await bridge.commit(1, at: a)
            let started = try await beginComparing(b, in: bridge)
            a.kill()
            if restarts {
                b.kill()
                try b.start()
            }
            try await bridge.clock.sleep(for: .seconds(15))
            try await bridge.switchOver(SwitchoverRequest(force: true), at: b)
            try await bridge.insertWhenWritable(2, at: b)
            let status = b.backend.reloadStatus
            #expect(status.id == started.id && status.state == .failed && status.abandoned == true)
            #expect(status.failure == "a resynchronisation was abandoned, because this site has taken over")
            try a.start()
            try await bridge.expectRows([1, 2])
        }
    }

    @Test func aCancelledResyncLetsTheSiteFollowAgain() async throws {
        try await ModelBridge.with { bridge, a, b in
            #expect(await refusal { try await b.backend.cancelOperation() }.contains("no operation is in progress"))
            try await bridge.commit(1, at: a)
            _ = try await beginComparing(b, in: bridge)
            try await bridge.commit(2, at: a)
            #expect(try await b.backend.cancelOperation().operation == "a resynchronisation")
            #expect(b.backend.reloadStatus.abandoned == true)
            try await bridge.expectRows([1, 2])
            b.kill()
            try b.start()
            try await bridge.expectRows([1, 2])
            #expect(b.backend.reloadStatus.state == .none && !bridge.hasResynchronised)
        }
    }

    @Test func aCancellationDoesNotAcceptAWriteFromDuringTheResync() async throws {
        try await ModelBridge.with { bridge, _, b in
            _ = try await beginComparing(b, in: bridge)
            try b.nodes[0].commit(ModelWriteSet([ModelChange(id: 2, after: 2)]))
            _ = try await b.backend.cancelOperation()
            b.isComparisonStalled = false
            try await bridge.expectRows([])
            #expect(try b.exportedRows() == [2])
        }
    }

    @Test func aResyncThatHasOwnWritesToExportCannotBeCancelled() async throws {
        try await ModelBridge.with { bridge, _, b in
            try b.nodes[0].commit(ModelWriteSet([ModelChange(id: 2, after: 2)]))
            _ = try await beginComparing(b, in: bridge)
            #expect(await refusal { try await b.backend.cancelOperation() }.contains("cannot follow without it"))
            b.isComparisonStalled = false
            try await bridge.expectRows([])
            #expect(try b.exportedRows() == [2])
        }
    }

    @Test func aResyncOutlastsALongOutageOfThePrimarySite() async throws {
        try await ModelBridge.with { bridge, a, b in
            _ = try await b.backend.resyncSite(SiteReloadRequest())
            a.kill()
            try await bridge.clock.sleep(for: .seconds(600))
            #expect(b.backend.reloadStatus.state == .running)
            try a.start()
            try await bridge.wait("it ends") { b.backend.reloadStatus.state == .finished }
        }
    }

    @Test func aDisabledNodeIsNotTheReference() async throws {
        try await ModelBridge.with { bridge, _, b in
            let reference = try await SiteDataReloadTarget.find(b.backend.channel)
            _ = try await b.backend.setService(NodeServiceRequest(node: reference.endpoint.name, inService: false))
            #expect(throws: (any Error).self) { try reference.requireReference() }
            let next = try await SiteDataReloadTarget.find(b.backend.channel)
            #expect(next.addresses.count == 3 && next.addresses.last == reference.endpoint.address)
        }
    }

    @Test func aSiteThatHasStoppedAtAGapCanStillTakeOver() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1, 1])) { bridge, a, b in
            let c = bridge.sites[2]
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: false, engine: true)
            _ = a.node.peers.setPause(seconds: 3_600)
            a.kill()
            try a.insert(2)
            a.nodes[0].syncEngine()
            try await bridge.cyclePower(of: a)
            try await bridge.wait("the primary site is unproven") { a.backend.problem?.code == .needsResync }
            try await bridge.clock.sleep(for: .seconds(2))
            _ = try await c.backend.resyncSite(SiteReloadRequest())
            try await bridge.wait("c is resynchronised") { c.backend.reloadStatus.state == .finished }
            try await bridge.commit(3, at: a)
            try await bridge.clock.sleep(for: .seconds(2))
            #expect(b.galera.rows[3] == nil)
            a.kill()
            c.kill()
            try await bridge.clock.sleep(for: .seconds(10))
            try await bridge.switchOver(SwitchoverRequest(force: true), at: b)
            try await bridge.wait("b takes writes") { b.isWritable && b.galera.rows[3] != nil }
        }
    }

    @Test func aDrillThatIsStillPreparingDoesNotBlockAFailover() async throws {
        try await ModelBridge.with(ModelBridge.Layout(hasWitness: true)) { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.expectRows([1])
            _ = try await b.backend.startDrill(DrillStartRequest(compare: false))
            // The witness gets a longer log than b, so that it is elected.
            let repair = bridge.isolate(b)
            try await bridge.commit(2, at: a)
            a.kill()
            try await bridge.wait("the snapshot is saved") { b.backend.drillStatus.position != nil }
            repair()
            try await bridge.wait("b takes over") { b.state == .primary }
            try await bridge.insertWhenWritable(3, at: b)
            try a.start()
            try await bridge.expectRows([1, 2, 3])
        }
    }

    /// The standby site's agent is then the only voter, but its site has not taken over.
    @Test func leadingForAReplacedAgentDoesNotEndADrill() async throws {
        try await ModelBridge.with { bridge, a, b in
            _ = try await b.backend.startDrill(DrillStartRequest(compare: false))
            try await bridge.wait("the drill is open") { b.backend.drillStatus.state == .open }
            let applicant = PeerRequest.JoinRequest(
                id: "db1", role: .voter, site: "a", address: "new:1", api: "", clusterName: "",
                galera: a.cluster.membership[a.number]?.galera, log: LogIncarnationID(99))
            try await bridge.lose(a)
            _ = await b.backend.prepareToAdmit(applicant)
            try await bridge.clock.sleep(for: .seconds(20))
            #expect(b.cluster.authority == .interim && b.backend.drillStatus.state == .open)
        }
    }

    @Test func aHalfLoadedSiteIsNotForcedToTakeOverJustAfterARestart() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1])) { bridge, a, b in
            _ = try await b.backend.reloadSite(SiteReloadRequest())
            try await bridge.catchMoment { b.nodes[0].hasReloadMarker }
            a.kill()
            b.kill()
            try b.start()
            await bridge.expectRefusal(
                "holds only a part of the other site's data", SwitchoverRequest(force: true), at: b)
        }
    }

    @Test func aDrillDoesNotSaveANodeThatIsDisabledMeanwhile() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 3])) { bridge, _, b in
            _ = try await b.backend.startDrill(DrillStartRequest(seconds: 60, compare: false))
            try await bridge.clock.sleep(for: .milliseconds(100))
            try #require(b.drillSnapshot == nil)
            _ = try await b.backend.setService(NodeServiceRequest(node: "\(b.nodes[0].address)", inService: false))
            b.nodes[0].isDamaged = true
            try await bridge.wait("the drill is open") { b.backend.drillStatus.state == .open }
            #expect(b.drillSnapshot == b.nodes[1].rows)
        }
    }

    /// On its own, this reload would become a resynchronisation.
    @Test func aReloadOfAnUnprovenSiteDoesNotJoinAResync() async throws {
        try await ModelBridge.with { bridge, _, b in
            b.isComparisonStalled = true
            b.backend.site.continuity.markUnproven("a test says so")
            try await bridge.wait("the sites are being compared") { b.backend.reloadStatus.step == "copying" }
            let reason = await refusal { try await b.backend.reloadSite(SiteReloadRequest()) }
            #expect(reason.hasPrefix("a resynchronisation of this site is in progress"))
        }
    }

    @Test func aDrillDiscardsItsWritesAgainIfARestoreBringsThemBack() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1])) { bridge, _, b in
            _ = try await b.backend.startDrill(DrillStartRequest(seconds: 60, compare: false))
            try await bridge.insertWhenWritable(1, at: b)
            let backup: ModelDisk = b.nodes[0].disk
            _ = try b.backend.endDrill(DrillEndRequest())
            try await bridge.catchMoment { b.backend.drillStatus.discarded != nil }
            b.galera.restore(backup)
            try await bridge.expectRows([])
        }
    }
}
