import APIModel
import ClusterCore
import Config
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import Reconciler
import Replication
import Testing

/// What a third site, a witness or a lent vote means for copies and for status.
@NodeLoop
@Suite struct ThirdSiteTests {
    /// Every node of the primary site has had a state transfer, so no binlog there shows the earlier primary's writes.
    @Test func aCopyDoesNotRepeatWhatAnEarlierPrimarySiteWrote() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 3, 1])) { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.switchOver(SwitchoverRequest(), at: b)
            for (index, node) in b.nodes.enumerated() {
                try await bridge.settle()
                node.shutDown()
                node.forgetState()
                node.start()
                try await bridge.clock.sleep(for: .seconds(5))
                try await bridge.commit(index + 2, at: b)
            }
            let c: ModelSite = bridge.sites[2]
            _ = try await c.backend.reloadSite(SiteReloadRequest())
            try await bridge.wait("c is reloaded") { c.backend.reloadStatus.state == .finished }
            try await bridge.commit(5, at: b)
            try await bridge.expectRows([1, 2, 3, 4, 5])
        }
    }

    /// The log still has the removed site's transactions, so a copy needs a position in its GTID domain.
    @Test func aSiteIsReloadedAfterAFormerPrimarySiteWasRemoved() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1, 1])) { bridge, a, b in
            let c: ModelSite = bridge.sites[2]
            try await bridge.commit(1, at: a)
            try await bridge.switchOver(SwitchoverRequest(), at: b)
            try await bridge.settle()
            a.kill()
            let baseline = b.cluster.membership.galeraBaseline
            let member = try #require(b.cluster.membership[id: a.id])
            let logged = try await b.cluster.position(through: b.cluster.last)
            try await b.node.consensus.members.apply(b.cluster.membership.retiring(member, logged: logged))
            #expect(b.cluster.membership.galeraBaseline == baseline)
            try b.insert(2)
            _ = try await c.backend.reloadSite(SiteReloadRequest())
            try await bridge.wait("c is reloaded") { c.backend.reloadStatus.state == .finished }
            try b.insert(3)
            try await bridge.wait("c has every row") { c.galera.rows.keys.sorted() == [0, 1, 2, 3] }
            #expect(c.state == .replica)
        }
    }

    @Test func aSwitchoverWithoutANameMovesToTheSiteAtWhichItIsRun() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1, 1])) { bridge, a, b in
            let c: ModelSite = bridge.sites[2]
            #expect(try await bridge.switchOver(SwitchoverRequest(), at: c).leaderID == c.id)
            try await bridge.settle()
            // `--to` takes a site's name too.
            #expect(try await bridge.switchOver(SwitchoverRequest(to: "b"), at: a).leaderID == b.id)
        }
    }

    @Test func aWitnessWithoutAVoteDoesNotDegradeADelayedBridge() async throws {
        try await ModelBridge.simulate(ModelBridge.Layout(sizes: [1, 1], hasWitness: true)) { configuration in
            if configuration.node.site == "b" { configuration.replication.delaySeconds = 100 }
        } _: { bridge in
            try await bridge.start()
            try await bridge.wait("status is healthy") { bridge.sites[0].status.summary.hasPrefix("Healthy") }
        }
    }

    @Test func aHostThatIsLostWithALentVoteIsNotSaidToBeReplaceable() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1])) { bridge, a, b in
            let switchover = Task { try await bridge.switchOver(SwitchoverRequest(), at: b) }
            try await bridge.clock.wait(upTo: .seconds(10), pollingEvery: .microseconds(200)) { b.cluster.isLeader }
            b.kill()
            _ = await switchover.result
            try await bridge.wait("status offers the forced failover") {
                a.status.overview?.cause?.nextStep.contains("If its host or the whole site is lost") == true
            }
            #expect(a.status.overview?.cause?.nextStep.contains("let a new one join") == false)
        }
    }

    @Test func aSiteThatHasReceivedAFormerPrimarysOrphansIsNotAdopted() async throws {
        try await ModelBridge.simulate(ModelBridge.Layout(sizes: [1, 1, 1], nativeReplicas: [1])) { bridge in
            let (a, b, c) = (bridge.sites[0], bridge.sites[1], bridge.sites[2])
            for agent in bridge.agents { try agent.start() }
            try await bridge.wait("c follows") { c.state == .replica }
            a.kill()
            try a.insert(1)
            try await bridge.clock.sleep(for: .seconds(15))
            try await bridge.switchOver(SwitchoverRequest(force: true), at: c)
            _ = c.node.peers.setPause(seconds: 3_600)
            try await bridge.wait("b does not adopt itself") { b.cluster.isPaused }
            b.nodes[0].removeNativeChannel()
            try a.start()
            try await bridge.wait("a has exported its orphan") { a.state == .diverged && a.backend.orphans != nil }
            try await bridge.clock.sleep(for: .seconds(2))
            _ = try await a.discardOrphans()
            _ = c.node.peers.setPause(seconds: 0)
            try await bridge.wait("status names the orphan") {
                b.backend.problem?.reason.contains("which the bridge has never shipped") == true
            }
            _ = try await b.backend.resyncSite(SiteReloadRequest())
            try await bridge.expectRows([])
        }
    }

    /// The lost site's snapshot has a row that never reaches the log.
    @Test func aReloadBeginsAgainWhenAThirdSiteTakesOver() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1, 1])) { bridge, a, b in
            let c: ModelSite = bridge.sites[2]
            a.nodes[0].dumpDelayMax = .seconds(3_600)
            _ = try await c.backend.reloadSite(SiteReloadRequest())
            try await bridge.catchMoment { c.backend.reloadStatus.step == "copying" }
            try a.insert(1)
            try await bridge.catchMoment { c.backend.reloadStatus.step == "waiting for the log" }
            a.kill()
            try await bridge.clock.sleep(for: .seconds(15))
            try await bridge.switchOver(SwitchoverRequest(force: true), at: b)
            try await bridge.wait("c is reloaded") { c.backend.reloadStatus.state == .finished }
            #expect(c.galera.rows == b.galera.rows)
        }
    }

    @Test func aSiteThatAwaitsItsAdoptionHasNoOrphansAfterAForcedFailover() async throws {
        try await ModelBridge.simulate(ModelBridge.Layout(sizes: [1, 1, 1], nativeReplicas: [1])) { bridge in
            let (a, b, c) = (bridge.sites[0], bridge.sites[1], bridge.sites[2])
            for agent in bridge.agents { try agent.start() }
            try await bridge.wait("c follows") { c.state == .replica }
            c.kill()
            try await bridge.commit(1, at: a)
            try await bridge.wait("b has stored that") { b.cluster.committed == a.cluster.committed }
            a.kill()
            let repair = bridge.isolate(b)
            try c.start()
            try await bridge.clock.sleep(for: .seconds(10))
            try await bridge.switchOver(SwitchoverRequest(force: true), at: c)
            repair()
            try await bridge.wait("b finds that its log differs") { bridge.hasLogged("the log here differs") }
            try await bridge.wait("b follows the new log") { b.cluster.lastTerm == c.cluster.lastTerm }
            #expect(b.state == .provisioning)
        }
    }

    /// Site b lacks rows 1 and 2, so its log leaves the common one earlier than that of site c.
    @Test func oneOfTwoSitesThatWereForcedIndependentlyYieldsAndExportsItsWrites() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1, 1])) { bridge, a, b in
            let c: ModelSite = bridge.sites[2]
            let repair = bridge.isolate(b)
            for id in 1...2 { try await bridge.commit(id, at: a) }
            try await bridge.wait("c has both rows") { c.galera.rows[2] != nil }
            a.kill()
            try await bridge.wait("the reports have expired") {
                [b, c].allSatisfy { $0.cluster.recentReport(of: a.cluster.node) == nil }
            }
            let shared = b.cluster.last
            for (site, id) in [(b, 3), (c, 4)] {
                try await bridge.switchOver(SwitchoverRequest(force: true), at: site)
                try await bridge.wait("the site takes writes") { site.state == .primary }
                try await bridge.commit(id, at: site)
            }
            repair()
            try await bridge.wait("b has exported its orphan") { b.state == .diverged && b.backend.orphans != nil }
            #expect(!b.isWritable && c.isWritable)
            #expect(b.cluster.firstAbandoned(by: b.cluster.report(of: c.cluster.node)) == shared.next)
            #expect(try b.exportedRows().contains(3))
            try a.start()
            _ = try await b.discardOrphans()
            try await bridge.expectRows([1, 2, 4])
        }
    }

    @Test func aThirdSiteCanBeForcedAfterTheLeaderHasLostItsMajority() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1, 1])) { bridge, a, b in
            let c: ModelSite = bridge.sites[2]
            let switchover = Task { try await bridge.switchOver(SwitchoverRequest(to: b.id), at: a) }
            try await bridge.catchMoment { a.voters.count == 2 }
            b.kill()
            _ = await switchover.result
            try await bridge.wait("a has stepped down") { a.state == .fencing }
            try await bridge.clock.sleep(for: .seconds(5))
            try await bridge.switchOver(SwitchoverRequest(force: true), at: c)
            try await bridge.insertWhenWritable(1, at: c)
        }
    }
}
