import APIModel
import ClusterCore
import Config
import ControlPlaneSupport
import Foundation
import GaleraModel
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Testing

@testable import Galera

/// A bridge whose site b applies each transaction 100 seconds after its commit.
@NodeLoop
@Suite struct DelayedSiteTests {
    private func withDelay(
        _ layout: ModelBridge.Layout = ModelBridge.Layout(sizes: [1, 1]),
        _ test: @escaping @NodeLoop (ModelBridge, ModelSite, ModelSite) async throws -> Void
    ) async throws {
        try await ModelBridge.simulate(layout) { configuration in
            if configuration.node.site == "b" { configuration.replication.delaySeconds = 100 }
        } _: { bridge in
            for agent in bridge.agents { try agent.start() }
            try await bridge.wait("all sites are loaded, and follow") {
                bridge.hasEqualRows && bridge.sites[0].isWritable
                    && bridge.sites.dropFirst().allSatisfy { $0.state == .replica }
            }
            try await bridge.clock.sleep(for: .seconds(5))
            try await test(bridge, bridge.sites[0], bridge.sites[1])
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

    @Test func aSiteOnScheduleIsHealthyAndServesNothing() async throws {
        try await withDelay { bridge, a, b in
            for id in 1...1_500 { try a.insert(id) }
            let isDisturbed: Bool = try await bridge.clock.wait(upTo: .seconds(98), pollingEvery: .milliseconds(200)) {
                b.ids != [] || b.backend.problem != nil || b.backend.lagSeconds != 0
                    || !a.status.members.allSatisfy { $0.state == .active }
            }
            #expect(!isDisturbed, "\(a.status.members)")
            #expect(b.cluster.last == a.cluster.last && a.status.summary.hasPrefix("Healthy"))
            #expect(a.status.overview?.takeover.contains("is delayed") == true && a.status.overview?.cause == nil)
            #expect(b.backend.readableAddress == nil && b.backend.backupSource?.isFitForBackup == false)
            #expect(a.cluster.recentReport(of: b.number)?.delay?.storedLSN == a.cluster.committed)
            await expectRefusal("db2 is delayed") { try a.backend.verification.begin(DataVerificationRequest()) }
            try await bridge.wait("b has the rows", within: .seconds(10)) { b.ids.count == 1_500 }
        }
    }

    @Test func aSiteBehindItsScheduleReportsOnlyTheExcess() async throws {
        try await withDelay { bridge, a, b in
            for node in b.nodes { node.channelDelay = .seconds(500) }
            try a.insert(1)
            try await bridge.clock.sleep(for: .seconds(170))
            #expect((65...75).contains(b.backend.lagSeconds ?? 0) && b.backend.problem?.code == .applierStalled)
        }
    }

    @Test func aHoldSurvivesAPowerCutAndTheRemovalOfTheSetting() async throws {
        try await withDelay { bridge, a, b in
            try await bridge.commit(1, at: a)
            #expect(try await b.delay.hold().state == .held)
            b.cutPower()
            b.host.configuration.replication.delaySeconds = 0
            try await bridge.clock.sleep(for: .seconds(200))
            try b.start()
            try await bridge.clock.sleep(for: .seconds(100))
            #expect(b.ids == [] && b.state == .replica && b.backend.problem == nil)
            #expect(b.node.applyDelay.warnings.map(\.code) == [.delayHeld])
            await expectRefusal("db2 is held") { try await b.backend.reloadSite(SiteReloadRequest()) }
            await expectRefusal("db2 is held") { try await b.backend.resyncSite(SiteReloadRequest()) }
            _ = try await b.delay.resume()
            try await bridge.expectRows([1])
            await expectRefusal("db2 is not delayed") { try await b.delay.hold() }
        }
    }

    @Test func anUnreadableRecordHoldsTheSite() async throws {
        try await withDelay { bridge, a, b in
            _ = try await b.delay.hold()
            b.kill()
            try DurableFile.write("{", to: ApplyDelayRecord.path(in: b.host.configuration.node.dataDirectory))
            try await bridge.commit(1, at: a)
            try b.start()
            try await bridge.clock.sleep(for: .seconds(150))
            #expect(b.ids == [] && b.node.applyDelay.isHeld && bridge.hasLogged("so this member is held"))
        }
    }

    @Test func rollingForwardStopsInsideABatch() async throws {
        try await withDelay { bridge, a, b in
            for id in 1...9 { try a.insert(id) }
            try await bridge.clock.sleep(for: .seconds(5))
            let batch: LogBatch = try #require(try b.cluster.log.read(from: b.cluster.committed, bytesMax: 1).first)
            let gtids: [String] = try batch.entries().compactMap { $0.gtid?.description }
            try #require(gtids.count > 4)
            for left in [4, 2] {
                let target: String = gtids[gtids.count - left]
                #expect(try await b.delay.forward(DelayForwardRequest(beforeGTID: target)).next?.gtid == target)
                try await bridge.clock.sleep(for: .seconds(120))
                #expect(b.ids == Array(1...(9 - left)) && b.backend.problem == nil)
            }
            await expectRefusal("already applied") {
                try await b.delay.forward(.init(beforeGTID: gtids[gtids.count - 3]))
            }
            await expectRefusal("has no transaction") { try await b.delay.forward(.init(beforeGTID: "1-1-99999")) }
            await expectRefusal("give a GTID") { try await b.delay.forward(.init(beforeGTID: "x")) }
            await expectRefusal("give either") { try await b.delay.forward(.init()) }
            await expectRefusal("Run the command on db2") { try await a.delay.hold() }
            _ = try await b.delay.resume()
            try await bridge.expectRows(Array(1...9))
        }
    }

    @Test func rollingForwardToATimeLeavesOutWhatCameLater() async throws {
        try await withDelay { bridge, a, b in
            var times: [String] = []
            for id in 1...3 {
                times.append(bridge.clock.date.formatted(.iso8601))
                try await bridge.commit(id, at: a)
                try await bridge.clock.sleep(for: .seconds(5))
            }
            _ = try await b.delay.forward(DelayForwardRequest(beforeTime: times[2]))
            try await bridge.clock.sleep(for: .seconds(150))
            #expect(b.ids == [1, 2])
            await expectRefusal("already applied") { try await b.delay.forward(.init(beforeTime: times[1])) }
            await expectRefusal("in the future") {
                try await b.delay.forward(.init(beforeTime: "2200-01-01T00:00:00Z"))
            }
        }
    }

    @Test func aWitnessNeverPromotesADelayedSite() async throws {
        try await withDelay(ModelBridge.Layout(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            #expect(a.voters == ["db1"] && a.node.consensus.members.warnings.first?.contains("is delayed") == true)
            try await bridge.commit(1, at: a)
            try await bridge.lose(a)
            #expect(try await !bridge.clock.wait(upTo: .seconds(120)) { b.isWritable || !a.isWritable })
        }
    }

    @Test func aThirdSiteTakesOverInsteadOfTheDelayedOne() async throws {
        try await withDelay(ModelBridge.Layout(sizes: [1, 1, 1], hasWitness: true)) { bridge, a, b in
            #expect(a.voters == ["db1", "db3", "db4"] && a.cluster.succession.nextSite?.id == "db3")
            try await bridge.commit(1, at: a)
            try await bridge.lose(a)
            try await bridge.insertWhenWritable(2, at: bridge.sites[2])
            #expect(b.ids == [])
            try await bridge.wait("b follows the new primary site", within: .seconds(110)) { b.ids == [1, 2] }
        }
    }

    @Test func aVotingSiteLosesItsVoteWhenItIsDelayed() async throws {
        try await ModelBridge.with(ModelBridge.Layout(sizes: [1, 1], hasWitness: true)) { bridge, a, b in
            for site in [b, a] {
                await site.shutDown()
                site.host.configuration.replication.delaySeconds = 100
                try site.start()
                try await bridge.clock.sleep(for: .seconds(15))
            }
            #expect(a.voters == ["db1"] && b.node.applyDelay.state == .scheduled)
            #expect(a.node.applyDelay.state == .inactive && a.node.applyDelay.warnings.map(\.code) == [.delayOff])
            try await bridge.commit(1, at: a)
            #expect(try await !bridge.clock.wait(upTo: .seconds(90)) { b.ids != [] || !a.isWritable })
        }
    }

    @Test(arguments: [false, true])
    func aPersonPromotesTheSiteAfterSuspendingItsDelay(isForced: Bool) async throws {
        try await withDelay { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.clock.sleep(for: .seconds(1))
            _ = try await b.delay.hold()
            if isForced { try await bridge.lose(a) }
            await bridge.expectRefusal("wolfscale delay suspend", SwitchoverRequest(force: isForced), at: b)
            _ = try await b.delay.suspend()
            try await bridge.clock.sleep(for: .milliseconds(100))
            try await bridge.switchOver(SwitchoverRequest(force: isForced), at: b)
            try await bridge.insertWhenWritable(2, at: b)
            #expect(b.ids == [1, 2])
            await expectRefusal("has no older data") { try await b.delay.hold() }
            if isForced { return }
            try await bridge.settle()
            try await bridge.switchOver(SwitchoverRequest(), at: a)
            try await bridge.settle()
            #expect(try await b.delay.resume().state == .scheduled)
            try await bridge.commit(3, at: a)
            #expect(try await !bridge.clock.wait(upTo: .seconds(90)) { b.ids != [1, 2] })
        }
    }

    @Test func aDelayedSiteKeepsItsDelayWhileItLeadsForAReplacedAgent() async throws {
        try await withDelay { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.clock.sleep(for: .seconds(1))
            let applicant: PeerRequest.JoinRequest = PeerRequest.JoinRequest(
                id: "db1", role: .voter, site: "a", address: "new:1", api: "", clusterName: "",
                galera: a.cluster.membership[a.number]?.galera, log: LogIncarnationID(99))
            try await bridge.lose(a)
            _ = await b.backend.prepareToAdmit(applicant)
            try await bridge.clock.sleep(for: .seconds(10))
            _ = await b.node.answer(.join(applicant))
            try await bridge.clock.sleep(for: .seconds(30))
            #expect(b.cluster.resumingPrimary?.address == "new:1" && b.ids == [] && !b.isWritable)
        }
    }

    @Test func aResynchronisationWaitsForAnAdministratorAndSaysSo() async throws {
        try await withDelay { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: false, engine: true)
            a.kill()
            try a.insert(2)
            a.nodes[0].syncEngine()
            try await bridge.cyclePower(of: a)
            try await bridge.wait("status gives the choice") {
                b.backend.problem?.advice?.contains("delay suspend") == true
            }
            try await bridge.clock.sleep(for: .seconds(200))
            #expect(b.ids == [1] && b.backend.problem?.code == .needsResync)
            #expect(a.backend.problem == nil, "the primary site ships again, so that backups continue")
            _ = try await b.delay.suspend()
            try await bridge.expectRows([1, 2])
            _ = try await b.delay.resume()
            try await bridge.commit(3, at: a)
            #expect(try await !bridge.clock.wait(upTo: .seconds(90)) { b.ids != [1, 2] })
            try await bridge.expectRows([1, 2, 3])
        }
    }

    /// The other standby site is resynchronised at once, and the log continues after a gap that the delayed site lacks.
    @Test func aDelayedSiteDoesNotSkipAGapThatAnotherSiteHasClosed() async throws {
        try await withDelay(ModelBridge.Layout(sizes: [1, 1, 1])) { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.sync(a, binlog: false, engine: true)
            a.kill()
            try a.insert(2)
            a.nodes[0].syncEngine()
            try await bridge.cyclePower(of: a)
            try await bridge.wait("c is resynchronised") { bridge.sites[2].ids == [1, 2] }
            try await bridge.insertWhenWritable(3, at: a)
            b.kill()
            try b.start()
            try await bridge.clock.sleep(for: .seconds(200))
            #expect(b.ids == [1] && b.backend.problem?.code == .needsResync, "\(bridge.summary)")
            let later = try await bridge.commit(4, at: a)
            try await bridge.clock.sleep(for: .seconds(1))
            await expectRefusal("the log lacks transactions before") {
                try await b.delay.forward(DelayForwardRequest(beforeGTID: later.description))
            }
            _ = try await b.delay.suspend()
            try await bridge.expectRows([1, 2, 3, 4])
        }
    }

    @Test func aHoldSurvivesAPowerCutOfTheWholeSite() async throws {
        try await withDelay(ModelBridge.Layout(sizes: [1, 3])) { bridge, a, b in
            var gtids: [String] = []
            for id in 1...3 { gtids.append(try await bridge.commit(id, at: a).description) }
            try await bridge.sync(b, binlog: false, engine: false)
            _ = try await b.delay.forward(DelayForwardRequest(beforeGTID: gtids[2]))
            try await bridge.wait("b has rolled forward") { b.ids == [1, 2] }
            try await bridge.cyclePower(of: b)
            try await bridge.clock.sleep(for: .seconds(120))
            #expect(b.ids == [1, 2] && b.state == .replica, "\(bridge.summary)")
        }
    }

    /// The primary site's nodes have lost their binlogs in a power cut, so the sites must be compared.
    @Test func aResynchronisationWaitsForAHoldToEnd() async throws {
        try await withDelay { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.clock.sleep(for: .seconds(1))
            _ = try await b.delay.hold()
            try await bridge.sync(a, binlog: false, engine: true)
            a.kill()
            try a.insert(2)
            a.nodes[0].syncEngine()
            try await bridge.cyclePower(of: a)
            try await bridge.clock.sleep(for: .seconds(200))
            #expect(
                b.ids == [] && a.isWritable && b.backend.problem?.sentence.contains("db2 is held") == true,
                "\(bridge.summary)")
            _ = try await b.delay.suspend()
            try await bridge.expectRows([1, 2])
        }
    }

    @Test func aCrashDoesNotApplyTheStatementThatTheDelayHoldsBack() async throws {
        try await withDelay { bridge, a, b in
            try await bridge.sync(b, binlog: false, engine: false)
            try a.nodes[0].commit(ModelWriteSet(statement: "DROP TABLE shop.orders"))
            try await bridge.commit(1, at: a)
            try await bridge.clock.sleep(for: .seconds(1))
            try await bridge.cyclePower(of: b)
            try await bridge.wait("status gives the choice") {
                b.backend.problem?.advice?.contains("delay suspend") == true
            }
            try await bridge.clock.sleep(for: .seconds(60))
            #expect(b.ids == [] && b.backend.reloadStatus.state == .none, "\(bridge.summary)")
        }
    }

    /// The held site has received one transaction more than the site that takes over.
    @Test(arguments: [false, true])
    func aBacklogSurvivesAForcedFailoverBetweenOtherSites(losesPower: Bool) async throws {
        try await withDelay(ModelBridge.Layout(sizes: [1, 1, 1])) { bridge, a, b in
            let c = bridge.sites[2]
            try await bridge.commit(1, at: a)
            let mistake = try await bridge.commit(2, at: a)
            try await bridge.wait("c has both rows") { c.ids == [1, 2] }
            _ = try await b.delay.hold()
            c.kill()
            try await bridge.commit(3, at: a)
            try await bridge.wait("b has stored the third") { b.cluster.committed == a.cluster.committed }
            try await bridge.clock.sleep(for: .seconds(3))
            a.kill()
            b.kill()
            try c.start()
            try await bridge.clock.sleep(for: .seconds(10))
            try await bridge.switchOver(SwitchoverRequest(force: true), at: c)
            try await bridge.insertWhenWritable(4, at: c)
            try b.start()
            try await bridge.wait("b follows c") { b.state == .replica && b.cluster.last == c.cluster.last }
            if losesPower {
                b.cutPower()
                try b.start()
                try await bridge.wait("b follows again") { b.state == .replica }
            }
            try await bridge.clock.sleep(for: .seconds(2))
            #expect(try b.ids == [] && b.exportedRows() == [3])
            _ = try await b.delay.forward(DelayForwardRequest(beforeGTID: mistake.description))
            try await bridge.wait("b is just before the mistake") { b.ids == [1] }
            _ = try await b.delay.resume()
            try await bridge.wait("b has caught up", within: .seconds(150)) { b.ids == [1, 2, 4] }
        }
    }

    @Test func aResumeDoesNotClaimToHoldBackWhatASuspensionHasReleased() async throws {
        try await withDelay { bridge, a, b in
            try await bridge.commit(1, at: a)
            try await bridge.clock.sleep(for: .seconds(1))
            b.nodes[0].channelDelay = .seconds(5)
            _ = try await b.delay.suspend()
            try await bridge.clock.sleep(for: .milliseconds(100))
            #expect(try await b.delay.resume().next == nil && b.ids == [])
        }
    }

    /// The site was the primary, and its abandoned log was longer than the one that replaces it.
    @Test func aFormerPrimaryKeepsItsDelayAfterAReload() async throws {
        try await withDelay { bridge, a, b in
            _ = try await b.delay.suspend()
            try await bridge.clock.sleep(for: .seconds(2))
            try await bridge.switchOver(SwitchoverRequest(), at: b)
            try await bridge.settle()
            let repair = try await bridge.lose(a)
            for id in 1...200 { try await bridge.commit(id, at: b) }
            try await bridge.switchOver(SwitchoverRequest(force: true), at: a)
            repair()
            try await bridge.wait("b has diverged") { b.state == .diverged && b.backend.orphans != nil }
            _ = try await b.delay.resume()
            _ = try await b.backend.reloadSite(SiteReloadRequest())
            try await bridge.wait("b follows") { b.state == .replica }
            try await bridge.commit(201, at: a)
            #expect(try await !bridge.clock.wait(upTo: .seconds(30)) { b.ids != [] })
        }
    }
}

extension ModelSite {
    fileprivate var delay: ApplyDelayCommands { ApplyDelayCommands(node.environment) }
    /// The rows that the test has inserted.
    fileprivate var ids: [Int] { galera.rows.keys.filter { $0 > 0 }.sorted() }
}
