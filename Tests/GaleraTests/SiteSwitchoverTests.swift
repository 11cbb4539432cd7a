import APIModel
import ClusterCore
import ControlPlaneSupport
import Galera
import GaleraModel
import Platform
import Reconciler
import Replication
import Testing

/// Moves the primary site of a model bridge without a witness.
@NodeLoop @Suite struct SiteSwitchoverTests {
    @Test func aPlannedSwitchoverLendsAVoteAndReturnsIt() async throws {
        try await ModelBridge.with { bridge, a, b in
            try a.insert(1)
            var wasLent = false
            a.cluster.subscribe { _ in
                guard a.cluster.membership[id: "db2"]?.voteIsLent == true else { return }
                wasLent = true
                #expect(!a.isWritable, "the vote is lent only after the drain")
            }
            #expect(try await bridge.switchOver(.init(site: "b"), at: a).leaderID == "db2")
            #expect(wasLent && b.isWritable && b.galera.rows[1] != nil)
            try await bridge.wait("a follows without a vote") { a.state == .replica && a.voters == ["db2"] }
            #expect(b.cluster.membership.members.allSatisfy { $0.voteIsLent == nil } && b.cluster.term.era == 0)
        }
    }

    @Test func theNewPrimarySiteKeepsItsWritesIfItsAgentStallsAtOnce() async throws {
        try await ModelBridge.with { bridge, a, b in
            let switchover = Task { try await bridge.switchOver(.init(), at: a) }
            try await bridge.clock.wait(upTo: .seconds(10), pollingEvery: .milliseconds(1)) {
                b.nodes[0].takesClientWrites
            }
            #expect(b.voters == ["db2"])
            b.node.process.isFrozen = true
            try b.insert(1)
            try await bridge.clock.sleep(for: .seconds(10))
            b.node.process.isFrozen = false
            _ = await switchover.result
            try await bridge.wait("the row is shipped") { a.galera.rows[1] != nil }
            #expect(bridge.primary === b)
        }
    }

    @Test func aFailedDrainMakesTheSiteWritableAgain() async throws {
        try await ModelBridge.with { bridge, a, b in
            let reopening = bridge.clock.schedule(every: .microseconds(100)) { a.nodes[1].server?.isReadOnly = false }
            await bridge.expectRefusal("a2.invalid:3306 takes writes again", .init(to: "db2"), at: a)
            reopening.cancel()
            try await bridge.settle()
            #expect(a.isWritable && !b.isWritable && a.voters == ["db1"])
        }
    }

    @Test func anAgentThatIsLostDuringTheDrainGetsNoVote() async throws {
        try await ModelBridge.with { bridge, a, b in
            a.nodes[0].isDiskHung = true
            try a.insert(1)
            let loss = Task {
                try await bridge.wait("a drains") { a.state == .draining }
                b.kill()
                try await bridge.clock.sleep(for: .seconds(3))
                a.nodes[0].isDiskHung = false
            }
            await bridge.expectRefusal("db2 has stopped answering", .init(), at: a)
            try await loss.value
            try await bridge.wait("a takes writes again") { a.isWritable }
            #expect(a.voters == ["db1"])
        }
    }

    @Test func aForcedTakeoverFencesTheOldSiteWhenItReturns() async throws {
        try await ModelBridge.with { bridge, a, b in
            let repair = try await bridge.lose(a)
            try await bridge.commit(1, at: a)
            let plan = try await bridge.switchOver(.init(force: true, dryRun: true), at: b)
            #expect(plan.risk?.contains("orphans") == true && b.voters == ["db1"])

            #expect(try await bridge.switchOver(.init(force: true), at: b).term == plan.term)
            #expect(plan.term.era > 0)
            try await bridge.wait("b takes writes") { b.state == .primary }
            try b.insert(2)
            #expect(b.voters == ["db2"] && a.isWritable)

            repair()
            try await bridge.wait("a exports its orphans") { a.backend.orphans != nil }
            #expect(try a.exportedRows() == [1])
            #expect(a.state == .diverged && !a.isWritable && a.galera.rows[2] == nil && b.isWritable)

            try await bridge.lose(b)
            await bridge.expectRefusal("has none of the writes", .init(force: true), at: a)
        }
    }

    private func newAgentOfSiteA(cluster: String = "uuid-a") -> PeerRequest.JoinRequest {
        .init(
            id: "db1", role: .voter, site: "a", address: "new:1", api: "", clusterName: "",
            galera: GaleraClusterIdentity(stateID: cluster, domain: 1, baseline: "1-1-99"), log: LogIncarnationID(99))
    }

    @Test func onlyASilentAgentOfTheSameGaleraClusterIsReplaced() async throws {
        try await ModelBridge.with { bridge, a, b in
            let (applicant, stranger) = (newAgentOfSiteA(), newAgentOfSiteA(cluster: "other"))
            let before = a.cluster.membership
            let early = await b.backend.prepareToAdmit(applicant)
            #expect("\(early as Any)".contains("stop it if it still runs"))
            let atLeader = await a.node.answer(.join(applicant))
            #expect("\(atLeader)".contains("is running at"))
            try await bridge.lose(a)
            _ = await b.backend.prepareToAdmit(stranger)
            #expect(a.cluster.membership == before && b.cluster.membership == before)
        }
    }

    @Test func anInterimLeaderTakesWritesOnlyByForce() async throws {
        try await ModelBridge.with { bridge, a, b in
            let applicant = newAgentOfSiteA()
            try await bridge.lose(a)
            _ = await b.backend.prepareToAdmit(applicant)
            await bridge.clock.run(for: .milliseconds(50))
            let early = await b.backend.prepareToAdmit(applicant)
            #expect("\(early as Any)".contains("tryLater"), "a host with a new address is not refused")
            await bridge.clock.run(for: .seconds(10))
            _ = await b.node.answer(.join(applicant))
            #expect(await !bridge.clock.run(for: .seconds(60)) { b.isWritable || b.state != .replica })
            let successor = try #require(b.cluster.resumingPrimary)
            #expect(successor.address == "new:1" && successor.promoteTo == nil && b.cluster.isLeader)
            #expect(successor.galera == a.cluster.membership[id: "db1"]?.galera, "unshipped writes are not accepted")

            try await bridge.switchOver(.init(force: true), at: b)
            try await bridge.wait("b takes writes") { b.isWritable }
            #expect(b.cluster.resumingPrimary == nil)
        }
    }

    @Test func aTroubledPrimaryIsLeftOnlyByForceAndWithoutADrain() async throws {
        try await ModelBridge.with { bridge, a, b in
            for node in a.nodes { node.kill() }
            try await bridge.wait("a reports its problem") { a.backend.problem != nil }
            await bridge.expectRefusal("`wolfscale failover` on db2", .init(to: "db2"), at: a)
            let result = try await bridge.switchOver(.init(to: "db2", force: true), at: a)
            #expect(result.leaderID == "db2" && result.term.era == 0 && b.isWritable)
        }
    }

    @Test func refusalsAndDryRunsLeaveThePrimaryAlone() async throws {
        try await ModelBridge.with { bridge, a, b in
            a.cluster.subscribe { _ in #expect(a.isWritable && a.voters == ["db1"]) }
            #expect(try await bridge.switchOver(.init(dryRun: true), at: a).leaderID == "db2")
            #expect(try await b.backend.switchover(.init(force: true)) == nil, "a reachable leader decides")
            await bridge.expectRefusal("no site db9", .init(to: "db9"), at: a)
            await bridge.expectRefusal("no site c", .init(site: "c"), at: a)
            await bridge.expectRefusal("is the primary already", .init(to: "db1"), at: a)
            await bridge.expectRefusal("`wolfscale switchover db2`", .init(force: true), at: a)
            a.nodes[2].isCutOffFromAgent = true
            await bridge.clock.run(for: .seconds(5))
            await bridge.expectRefusal("the agent cannot fence it", .init(), at: a)
            a.nodes[2].isCutOffFromAgent = false
            await bridge.clock.run(for: .seconds(5))

            for node in b.nodes { node.channelDelay = .seconds(15) }
            try await bridge.commit(1, at: a)
            await bridge.expectRefusal("has not applied its backlog", .init(), at: a)
            #expect(b.backend.problem?.reason.contains("has applied nothing") == true)
            for node in b.nodes { (node.channelDelay, node.disk.engine.tables[.application]) = (.zero, [1: 1]) }
            try await bridge.wait("the applier stops") { a.cluster.recentReport(of: b.number)?.database == .faulted }
            await bridge.expectRefusal("`wolfscale status` says what to do", .init(), at: a)
        }
    }

    @Test func withoutALinkOnlyAUsableStandbyCanTakeOver() async throws {
        try await ModelBridge.with { bridge, a, b in
            try await bridge.lose(a)
            await bridge.expectRefusal("db2 does not answer", .init(), at: a)
            await bridge.expectRefusal("is the primary already", .init(force: true), at: a)
            await bridge.expectRefusal("`wolfscale failover` on db2", .init(), at: b)
            await bridge.expectRefusal("`wolfscale failover` there", .init(to: "db1", force: true), at: b)
            for node in b.nodes { node.kill() }
            await bridge.clock.run(for: .seconds(2))
            await bridge.expectRefusal("b1.invalid:3306 is unreachable", .init(force: true), at: b)
            #expect(a.isWritable && b.voters == ["db1"])
        }
    }
}
