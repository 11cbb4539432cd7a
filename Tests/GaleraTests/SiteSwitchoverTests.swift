import APIModel
import ClusterCore
import ControlPlaneSupport
import Platform
import Reconciler
import ReplicatedLog
import Replication
import Testing

@testable import Galera

/// Moves the primary site of a bridge without a witness, in virtual time. Site `a` (db1) starts as the primary.
@NodeLoop @Suite struct SiteSwitchoverTests {
    private func withBridge(_ test: @NodeLoop (TestCluster, FakeSite, FakeSite) async throws -> Void) async throws {
        let members = [
            TestCluster.member(
                1, .voter, site: "a", galera: GaleraClusterIdentity(stateID: "a", domain: 1, baseline: "")),
            TestCluster.member(
                2, .learner, site: "b", galera: GaleraClusterIdentity(stateID: "b", domain: 2, baseline: "")),
        ]
        try await TestCluster.with(Membership(members)) { bridge in
            let (a, b) = (FakeSite(bridge.nodes[0]), FakeSite(bridge.nodes[1]))
            try await bridge.settle()
            try await bridge.wait("b has a report from a") { b.cluster.recentReport(of: a.identity.number) != nil }
            (a.actions, b.actions) = ([], [])
            try await test(bridge, a, b)
        }
    }

    @Test func aPlannedSwitchoverLendsAVoteAndReturnsIt() async throws {
        try await withBridge { bridge, a, b in
            let written = try a.write()
            a.onAction = { if $0 == .settle { #expect(a.voters == ["db1"], "the vote is lent only after the drain") } }
            var wasLent = false
            a.cluster.subscribe { _ in wasLent = wasLent || a.cluster.membership[id: "db2"]?.voteIsLent == true }
            b.onAction = { if $0 == .open { #expect(!a.isWritable && b.appliedLSN >= written) } }

            #expect(try await bridge.run(.init(site: "b"), at: a)?.leaderID == "db2")
            #expect(wasLent && b.isWritable && a.actions.starts(with: [.close, .settle]))
            try await bridge.wait("a follows without a vote") { a.state == .replica && a.voters == ["db2"] }
            #expect(b.cluster.membership.members.allSatisfy { $0.voteIsLent == nil } && b.cluster.term.era == 0)
        }
    }

    @Test func aFailedDrainMakesTheSiteWritableAgain() async throws {
        try await withBridge { bridge, a, b in
            a.onAction = { if $0 == .settle { throw AgentError("a2 takes writes again") } }
            await bridge.expectRefusal("a2 takes writes again", .init(to: "db2"), at: a)
            try await bridge.wait("a is the primary again") { a.isPrimary }
            #expect(a.isWritable && !b.isWritable && a.voters == ["db1"])
        }
    }

    @Test func aForcedTakeoverFencesTheOldSiteWhenItReturns() async throws {
        try await withBridge { bridge, a, b in
            await bridge.isolate(a)
            let orphan = try a.write()
            let plan = try await bridge.run(.init(force: true, dryRun: true), at: b)
            #expect(plan?.risk?.contains("orphans") == true && b.voters == ["db1"])

            #expect(try await bridge.run(.init(force: true), at: b)?.term.era == 1)
            try await bridge.wait("b takes writes") { b.isPrimary }
            #expect(b.voters == ["db2"] && a.isWritable && a.cluster.committed >= orphan)

            a.node.isIsolated = false
            try await bridge.wait("a exports its orphans") { a.actions.contains(.exportOrphans(GaleraNodeID(0))) }
            #expect(a.state == .diverged && !a.isWritable && a.actions.first == .close && b.isWritable)
            #expect(!a.actions.contains(.startChannel(GaleraNodeID(0))))

            await bridge.isolate(b)
            await bridge.expectRefusal("has none of the writes", .init(force: true), at: a)
        }
    }

    private func newAgentOfSiteA(cluster: String = "a") -> PeerRequest.JoinRequest {
        .init(
            id: "db1", role: .voter, site: "a", address: "new:1", api: "", clusterName: "",
            galera: GaleraClusterIdentity(stateID: cluster, domain: 1, baseline: "1-1-99"), log: LogIncarnationID(99))
    }

    @Test func onlyASilentAgentOfTheSameGaleraClusterIsReplaced() async throws {
        try await withBridge { bridge, a, b in
            let (applicant, stranger) = (newAgentOfSiteA(), newAgentOfSiteA(cluster: "other"))
            let before = a.cluster.membership
            let early = try await bridge.complete { await b.replacement.prepareToAdmit(applicant) }
            #expect("\(early as Any)".contains("stop it if it still runs"))
            let atLeader = try await bridge.complete { await a.node.answer(.join(applicant)) }
            #expect("\(atLeader)".contains("is running at"))
            await bridge.isolate(a)
            _ = try await bridge.complete { await b.replacement.prepareToAdmit(stranger) }
            #expect(a.cluster.membership == before && b.cluster.membership == before)
        }
    }

    @Test func anInterimLeaderTakesWritesOnlyByForce() async throws {
        try await withBridge { bridge, a, b in
            let applicant = newAgentOfSiteA()
            await bridge.isolate(a)
            _ = try await bridge.complete { await b.replacement.prepareToAdmit(applicant) }
            await bridge.clock.run(for: .milliseconds(50))
            let early = await b.replacement.prepareToAdmit(applicant)
            #expect("\(early as Any)".contains("tryLater"), "a host with a new address is not refused")
            await bridge.clock.run(for: .seconds(10))
            _ = try await bridge.complete { await b.node.answer(.join(applicant)) }
            await bridge.clock.run(for: .seconds(60))
            let successor = try #require(b.cluster.resumingPrimary)
            #expect(successor.address == "new:1" && successor.promoteTo == nil)
            #expect(successor.galera == a.cluster.membership[id: "db1"]?.galera, "unshipped writes are not accepted")
            #expect(b.cluster.isLeader && b.state == .replica && b.actions.isEmpty)

            _ = try await bridge.run(.init(force: true), at: b)
            try await bridge.wait("b takes writes") { b.isWritable }
            #expect(b.cluster.resumingPrimary == nil)
        }
    }

    @Test func aTroubledPrimaryIsLeftOnlyByForceAndWithoutADrain() async throws {
        try await withBridge { bridge, a, b in
            a.problemReason = "no Galera node can be used"
            await bridge.expectRefusal("`wolfscale switchover --force` on db2", .init(to: "db2"), at: a)
            let result = try await bridge.run(.init(to: "db2", force: true), at: a)
            #expect(result?.leaderID == "db2" && result?.term.era == 0)
            #expect(b.isWritable && !a.isWritable && !a.actions.contains(.settle))
        }
    }

    @Test func refusalsAndDryRunsLeaveThePrimaryAlone() async throws {
        try await withBridge { bridge, a, b in
            #expect(try await bridge.run(.init(dryRun: true), at: a)?.leaderID == "db2")
            #expect(try await bridge.run(.init(force: true), at: b) == nil, "a reachable leader decides")
            await bridge.expectRefusal("no member db9", .init(to: "db9"), at: a)
            await bridge.expectRefusal("no member has node.site", .init(site: "c"), at: a)
            await bridge.expectRefusal("leads already", .init(to: "db1"), at: a)
            await bridge.expectRefusal("`wolfscale switchover --to db2`", .init(force: true), at: a)
            a.fencingObstacle = "cannot fence a3"
            await bridge.expectRefusal("cannot fence a3", .init(), at: a)
            a.fencingObstacle = nil

            b.stalledAt = b.appliedLSN
            let written = try a.write()
            try await bridge.wait("the write is committed") { a.cluster.committed >= written }
            await bridge.expectRefusal("has not applied its backlog", .init(), at: a)
            b.reconciler.handle(.applierStopped(GaleraNodeID(0), reason: "error 1062"))
            await bridge.clock.run(for: .seconds(1))
            await bridge.expectRefusal("it is faulted", .init(), at: a)
            #expect(a.actions.isEmpty && a.voters == ["db1"])
        }
    }

    @Test func withoutALinkOnlyAUsableStandbyCanTakeOver() async throws {
        try await withBridge { bridge, a, b in
            await bridge.isolate(a)
            await bridge.expectRefusal("db2 does not answer", .init(), at: a)
            await bridge.expectRefusal("is the primary already", .init(force: true), at: a)
            await bridge.expectRefusal("`wolfscale switchover --force` on db2", .init(), at: b)
            await bridge.expectRefusal("`wolfscale switchover --force` there", .init(to: "db1", force: true), at: b)
            b.noNodeReason = "b1 is unreachable"
            await bridge.expectRefusal("b1 is unreachable", .init(force: true), at: b)
            #expect(a.isWritable && !b.isWritable && b.voters == ["db1"])
        }
    }
}

extension FakeSite {
    fileprivate var voters: [String] { cluster.membership.voters.map(\.id) }
}

extension TestCluster {
    fileprivate func run(_ request: SwitchoverRequest, at site: FakeSite) async throws -> SwitchoverResult? {
        try await complete { try await site.mover.run(request) }
    }

    /// Cuts a site's link, and waits until its reports have expired.
    fileprivate func isolate(_ site: FakeSite) async {
        site.node.isIsolated = true
        await clock.run(for: .seconds(5))
    }

    fileprivate func expectRefusal(
        _ fragment: String, _ request: SwitchoverRequest, at site: FakeSite, location: SourceLocation = #_sourceLocation
    ) async {
        do {
            _ = try await run(request, at: site)
            Issue.record("the switchover was not refused", sourceLocation: location)
        } catch {
            #expect(
                (error as? AdministrationError)?.reason.contains(fragment) == true, "\(error)", sourceLocation: location
            )
        }
    }
}
