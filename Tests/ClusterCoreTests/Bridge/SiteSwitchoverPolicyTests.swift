import ClusterCore
import Testing

/// Each row of the table in docs/bridge/failover.md, and that a refusal names what works.
@Suite struct SiteSwitchoverPolicyTests {
    private func move(
        _ source: SiteSwitchoverPolicy.PrimarySiteCondition,
        _ target: SiteSwitchoverPolicy.TargetSiteCondition = .ready(behind: 0)
    ) -> SiteSwitchoverPolicy {
        SiteSwitchoverPolicy(source: source, target: target, from: "bridge-a", to: "bridge-b")
    }

    private func refusal(_ decision: SiteSwitchoverPolicy.Decision) -> String? {
        if case .refuse(let reason) = decision { reason } else { nil }
    }

    private let planned = "`wolfscale switchover bridge-b`"
    private let forced = "`wolfscale failover` on bridge-b"

    @Test func bothSitesWork() {
        #expect(move(.running).planned == .drain)
        #expect(refusal(move(.running).forced)?.contains(planned) == true)
    }

    @Test func theDatabasesOfThePrimarySiteAreLost() {
        let move = move(.troubled(reason: "no Galera node can be used"))
        #expect(refusal(move.planned)?.contains(forced) == true)
        #expect(move.forced == .abandon)
    }

    @Test func theAgentTheLineOrTheWholePrimarySiteIsLost() {
        #expect(refusal(move(.silent).planned)?.contains(forced) == true)
        #expect(move(.silent).forced == .takeOver)
    }

    /// Seen from the primary site, to which a cut line looks the same.
    @Test func theOtherSiteIsLost() {
        for source in [SiteSwitchoverPolicy.PrimarySiteCondition.running, .closed, .troubled(reason: "no node")] {
            #expect(refusal(move(source, .silent).planned)?.contains("bridge-b does not answer") == true)
            #expect(refusal(move(source, .silent).forced)?.contains(forced) == true)
        }
    }

    /// Set back by an older backup: it takes no writes, so nothing can be lost.
    @Test func thePrimarySiteNeedsACopy() {
        #expect(move(.closed).planned == .drain)
        #expect(refusal(move(.closed).forced)?.contains(planned) == true)
    }

    @Test func theOtherSiteCannotTakeWrites() {
        for source in [SiteSwitchoverPolicy.PrimarySiteCondition.running, .silent, .troubled(reason: "no node")] {
            let move = move(source, .troubled(reason: "replication stopped"))
            #expect(refusal(move.forced)?.contains("replication stopped") == true)
            if source != .silent { #expect(refusal(move.planned)?.contains("replication stopped") == true) }
        }
    }

    @Test func whatPassesIsWaitedFor() {
        #expect(refusal(move(.busy(state: "promoting")).planned)?.contains("try again in a moment") == true)
        #expect(refusal(move(.busy(state: "promoting")).forced)?.contains("try again in a moment") == true)
        let late = SiteSwitchoverPolicy.TargetSiteCondition.ready(behind: SiteSwitchoverPolicy.behindMax + 1)
        #expect(refusal(move(.running, late).planned)?.contains("caught up") == true)
        // The agent of the primary site has it all.
        #expect(refusal(move(.troubled(reason: "no node"), late).forced)?.contains("caught up") == true)
        #expect(move(.silent, late).forced == .takeOver)
    }
}

/// A site that is given up, as its databases are lost.
@Suite struct AbandonedSiteTests {
    private let term = Term(3)

    private func primarySite() throws -> BridgeRoleMachine {
        var bridge = BridgeRoleMachine()
        _ = bridge.begin()
        _ = bridge.handle(.endpoint(GaleraNodeID(0), reason: ""))
        var order = try #require(bridge.handle(.leadership(.leader(term: term, noOp: LSN(1), settled: true))).order)
        for outcome in [BridgeActionResult.compared(.contained(complete: true)), .done, .done, .done] {
            order = bridge.handle(.finished(order.id, outcome)).order ?? order
        }
        guard case .sourcing(.running, _) = bridge.state else { throw Failure(state: "\(bridge.state)") }
        return bridge
    }

    /// Leads, and its only endpoint is gone.
    private func lostSite() throws -> (bridge: BridgeRoleMachine, pause: RoleActionRequest<BridgeAction>?) {
        var bridge = try primarySite()
        _ = bridge.handle(.captureLost(reason: "the node is gone"))
        let effects = bridge.handle(.endpoint(nil, reason: "all nodes are gone"))
        return (bridge, effects.order)
    }

    private struct Failure: Error { var state: String }

    @Test func itHandsOverWithoutItsDatabases() throws {
        var bridge = try lostSite().bridge
        #expect(
            bridge.handle(.stepDown(target: NodeNumber(2))).handOver == nil, "that would promise that nothing is lost")
        let closing = bridge.handle(.abandon(target: NodeNumber(2)))
        #expect(closing.site == .closed && closing.order?.action == .close)
        let order = try #require(closing.order)
        let effects = bridge.handle(.finished(order.id, .failed(reason: "no node answers")))
        #expect(effects.handOver?.target == NodeNumber(2))
        // Closed before it is fed, when its nodes come back.
        let after = bridge.handle(.leadership(.follower(term: term.next, settled: true)))
        #expect(after.order?.action == .close)
    }

    @Test func itGoesOnWhenNobodyTakesOver() throws {
        var bridge = try lostSite().bridge
        let order = try #require(bridge.handle(.abandon(target: nil)).order)
        _ = bridge.handle(.finished(order.id, .done))
        let effects = bridge.handle(.handOverFailed(reason: "no answer"))
        #expect(effects.order?.action == .startCapture(GaleraNodeID(0), term: term) && !bridge.isAbandoned)
        #expect(bridge.site == .closed, "it may have been set back")
    }

    @Test func aSiteThatIsLostDuringAFailedHandoverStaysFencedUntilItIsChecked() throws {
        var bridge = try primarySite()
        var order = bridge.handle(.stepDown(target: nil)).order
        while let present = order { order = bridge.handle(.finished(present.id, .done)).order }
        _ = bridge.handle(.captureLost(reason: "the node is gone"))
        let effects = bridge.handle(.handOverFailed(reason: "no answer"))
        #expect(effects.order?.action == .startCapture(GaleraNodeID(0), term: term) && bridge.site == .closed)
    }

    /// With a witness another site then takes over by itself. A cluster that only forms its component anew must not cost the primary site.
    @Test func itLeavesTheLeadershipAfterSomeSecondsOnly() throws {
        var (bridge, order) = try lostSite()
        var pauses = 0
        while let present = order, pauses < 100 {
            let effects = bridge.handle(.finished(present.id, .done))
            pauses += 1
            if effects.mayLead == false { break }
            order = effects.order
        }
        #expect((20..<60).contains(pauses))
    }
}
