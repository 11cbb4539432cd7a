import APIModel
import ClusterCore
import ControlPlaneSupport
import GaleraModel
import Platform
import Probes
import Reconciler
import Replication
import Testing

@testable import Galera

/// The primary site is lost before the sites have been resynchronised.
extension PowerCutTests {
    @Test(arguments: [false, true])
    func aStandbyCanTakeOverWhileItIsBeingCompared(hasWitness: Bool) async throws {
        try await ModelBridge.with(.init(hasWitness: hasWitness)) { bridge, a, b in
            try await bridge.commit(1, at: a)
            a.sync(binlog: false, engine: true)
            for site in [a, b] { site.kill() }
            for id in 2...4 { try a.insert(id) }
            for node in a.nodes where node.catchUp() { node.syncEngine() }
            b.isComparisonStalled = true
            try await bridge.cyclePower(of: a)
            try await bridge.wait("the primary site takes writes") { a.isWritable }
            let refusal = #expect(throws: (any Error).self) {
                try a.backend.verification.begin(DataVerificationRequest())
            }
            #expect(String(describing: refusal).contains("this site is unproven"))
            try b.start()
            try await bridge.wait("the capture runs again") {
                a.backend.details.bridge?.sites[0].capture?.endpoint != nil
            }
            try await bridge.commit(5, at: a)
            try await bridge.wait("the standby's log has row 5") { b.cluster.last == a.cluster.last }
            #expect(b.backend.problem?.code == .needsResync)
            let repair = try await bridge.lose(a)
            try await bridge.takeOverAsAdvised(at: b)
            try await bridge.insertWhenWritable(6, at: b)
            repair()
            try await bridge.expectRows([1, 6])
            #expect(try a.exportedRows() == [2, 3, 4, 5])
        }
    }

    @Test(arguments: [false, true])
    func aFormerPrimaryCanTakeOverAgainBeforeItIsResynchronised(hasBegun: Bool) async throws {
        try await ModelBridge.with(.init(hasWitness: true)) { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: false, engine: true)
            a.kill()
            try a.insert(2)
            for node in a.nodes where node.catchUp() { node.syncEngine() }
            a.galera.cutPower()
            try await bridge.insertWhenWritable(3, at: b)
            try await bridge.commit(4, at: b)
            a.isComparisonStalled = true
            try await bridge.cyclePower(of: a)
            try await bridge.catchMoment {
                hasBegun ? a.backend.reloadStatus.step == "copying" : a.backend.site.state == .needsCopy(.unproven)
            }
            let repair = try await bridge.lose(b)
            try await bridge.wait("the witness elects the agent") { a.cluster.isLeader }
            try await bridge.takeOverAsAdvised(at: a)
            try await bridge.insertWhenWritable(5, at: a)
            repair()
            try await bridge.expectRows(Array(1...5))
        }
    }

    @Test(arguments: [false, true])
    func aRefusedSwitchoverSaysHowToLeaveARestoredPrimary(hasWitness: Bool) async throws {
        try await ModelBridge.with(.init(sizes: [1, 1], hasWitness: hasWitness)) { bridge, a, b in
            let backup = a.nodes[0].disk
            try a.insert(1)
            try await bridge.expectRows([1])
            b.isComparisonStalled = true
            _ = try await b.backend.resyncSite(SiteReloadRequest())
            try await bridge.wait("the sites are being compared") { b.backend.reloadStatus.step == "copying" }
            a.galera.restore(backup)
            try await bridge.wait("the primary site is set back") { a.state == .provisioning && a.cluster.isLeader }
            let refusal = await #expect(throws: (any Error).self) {
                try await bridge.switchOver(SwitchoverRequest(to: b.id), at: a)
            }
            #expect(String(describing: refusal).contains("stop the agent of the site that you give up"))
            a.kill()
            try await bridge.takeOverAsAdvised(at: b)
            try await bridge.insertWhenWritable(2, at: b)
            try a.start()
            try await bridge.expectRows([1, 2])
        }
    }

    /// A witness records no membership change, and hands over only to a site that has a usable node.
    @Test(arguments: [false, true])
    func aNewUUIDIsAcceptedWhileTheWitnessLeads(wasPrimary: Bool) async throws {
        try await ModelBridge.with(.init(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            for id in 1...5 { try await bridge.commit(id, at: a) }
            try await bridge.expectRows(Array(1...5))
            let (survivor, lost) = wasPrimary ? (a, b) : (b, a)
            for node in a.nodes + b.nodes { node.shutDown() }
            let last = survivor.cluster.last
            for site in [a, b] { site.kill() }
            try lost.start()
            try await bridge.wait("the witness has a longer log") { lost.cluster.committed > last }
            lost.kill()
            survivor.galera.bootstrap(withNewUUID: true)
            try survivor.start()
            try await bridge.wait("the witness leads") { survivor.cluster.leaderMember?.isWitness == true }
            try await bridge.waitForNewUUID(at: survivor)
            _ = try await survivor.backend.retryBridge(acceptingOrphans: false)
            try await bridge.insertWhenWritable(6, at: survivor)
            lost.galera.bootstrap()
            try lost.start()
            try await bridge.expectRows(Array(1...6))
        }
    }

    @Test(arguments: [false, true])
    func aFormerPrimaryThatIsForcedDuringItsResyncReplaysOrExportsWhatTheCrashTook(isComparing: Bool) async throws {
        try await ModelBridge.with(.init(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: false, engine: false)
            try await bridge.commit(2, at: a)
            try await bridge.settle()
            a.galera.cutPower()
            a.cutPower()
            try await bridge.insertWhenWritable(3, at: b)
            b.nodes[0].dumpDelayMax = .seconds(3_600)
            a.galera.bootstrap()
            try a.start()
            try await bridge.catchMoment {
                a.backend.reloadStatus.step == (isComparing ? "copying" : "fencing this site")
            }
            b.kill()
            try #require(a.galera.rows[2] == nil)
            try await bridge.takeOverAsAdvised(at: a)
            try await bridge.insertWhenWritable(4, at: a)
            #expect(a.galera.rows.keys.sorted() == (isComparing ? [0, 1, 4] : [0, 1, 2, 3, 4]))
            #expect(try a.exportedRows().isSuperset(of: isComparing ? [2, 3] : []))
        }
    }

    @Test func aLeaderThatCannotUndoItsOrphansNamesTheWayToTheOtherSite() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            a.kill()
            try a.nodes[0].commit(ModelWriteSet(statement: "DROP TABLE shop.orders"))
            try await bridge.insertWhenWritable(2, at: b)

            try a.start()
            try await bridge.wait("a has exported its orphan") { a.state == .diverged && a.backend.orphans != nil }
            // Site a is elected only if its log is longer than that of the witness.
            let witness: ModelAgent = try #require(bridge.witness)
            witness.kill()
            try await bridge.commit(3, at: b)
            b.kill()
            b.galera.cutPower()
            try witness.start()
            try await bridge.wait("a leads") { a.cluster.isLeader }
            try b.start()
            try await bridge.wait("b has no node") { a.cluster.recentReport(of: b.number)?.site?.trouble != nil }

            _ = try await a.discardOrphans()
            try await bridge.wait("status names the switchover") {
                a.backend.problem?.advice == "run `wolfscale switchover db2`"
            }
            await bridge.expectRefusal("If neither site can be repaired", SwitchoverRequest(), at: a)
            b.kill()
            try await bridge.wait("status first asks for the other agent") {
                a.backend.problem?.advice?.hasPrefix("start it, or restore the link") == true
            }
        }
    }

    @Test func aLeaderThatIsBeingComparedSaysHowToGoOnIfTheOtherSiteMustBeComparedToo() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            try await bridge.commit(1, at: a)
            // Site b is elected only if its log is longer than that of the witness.
            let witness: ModelAgent = try #require(bridge.witness)
            witness.kill()
            b.isComparisonStalled = true
            _ = try await b.backend.resyncSite(SiteReloadRequest())
            try await bridge.wait("the sites are being compared") { b.backend.reloadStatus.step == "copying" }
            try await bridge.commit(2, at: a)
            a.kill()
            try witness.start()
            try await bridge.wait("b leads") { b.cluster.isLeader }
            try a.start()
            a.backend.site.continuity.markUnproven("a test says so")
            a.backend.site.reconciler.handle(.needsCopy(.unproven))
            try await bridge.wait("status offers the choice") {
                b.backend.problem?.advice?.hasPrefix("choose the site whose data you keep") == true
            }
            a.kill()
            try await bridge.wait("a is silent") { b.cluster.areOtherSitesSilent }
            try await bridge.takeOverAsAdvised(at: b)
            try await bridge.insertWhenWritable(3, at: b)
        }
    }

    /// The repair after the cut hides the crash, and with it the hole in the binlog.
    @Test func aSiteThatRecoveredAfterAForcedFailoverExportsWhatItsBinlogLost() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1])) { bridge, a, b in
            try await bridge.sync(a, binlog: false, engine: true)
            let repair = try await bridge.lose(a)
            for id in 1...2 { try await bridge.commit(id, at: a) }
            a.nodes[0].syncEngine()
            try await bridge.cyclePower(of: a)
            try await bridge.insertWhenWritable(3, at: a)
            try await bridge.switchOver(SwitchoverRequest(force: true), at: b)
            repair()
            try await bridge.wait("a has diverged") { a.state == .diverged && a.backend.orphans != nil }
            _ = try await a.backend.reloadSite(SiteReloadRequest())
            try await bridge.expectRows([])
            #expect(try a.exportedRows().isSuperset(of: [1, 2, 3]))
        }
    }

    @Test func aStandbysWriteUnderAUsedGTIDIsFoundAfterARestart() async throws {
        try await ModelBridge.with(.init(sizes: [1, 1])) { bridge, _, b in
            b.kill()
            b.nodes[0].disk.engine.lastGTID.sequence = 0
            try b.nodes[0].commit(ModelWriteSet([ModelChange(id: 1, after: 1)]))
            b.nodes[0].shutDown()
            b.galera.bootstrap()
            try b.start()
            try await bridge.expectRows([])
        }
    }
}

extension ModelBridge {
    fileprivate func takeOverAsAdvised(at site: ModelSite) async throws {
        try await wait("status advises a forced takeover") {
            site.backend.problem?.advice?.contains("`wolfscale failover` on \(site.id)") == true
        }
        #expect(!site.isWritable)
        try await switchOver(SwitchoverRequest(force: true), at: site)
    }
}
