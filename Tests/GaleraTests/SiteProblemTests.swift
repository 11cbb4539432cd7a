import APIModel
import ClusterCore
import Foundation
import Probes
import Testing

@testable import Galera

@Suite("What is wrong with a site, and what helps") struct SiteProblemTests {
    private let running = BridgeRoleState.sourcing(.running(GaleraNodeID(0)), term: Term(2))
    private let fed = BridgeRoleState.following(.running(GaleraNodeID(0)))

    private func find(
        _ state: BridgeRoleState, isSource: Bool, _ change: (inout SiteProblem.HealthFacts) -> Void = { _ in }
    ) -> Problem? {
        var view = SiteProblem.HealthFacts(state: state, isSource: isSource, noNodeReason: nil, other: "bridge-b")
        change(&view)
        return SiteProblem.find(view)
    }

    @Test func aSiteThatDoesItsPartHasNone() {
        #expect(find(running, isSource: true) == nil)
        #expect(find(fed, isSource: false) == nil)
    }

    @Test func repairIsAdvisedWithTheSite() {
        let renamed: Problem? = find(fed, isSource: false) {
            $0.member = "bridge-a"
            $0.noNodeReason = "a1 is mismatched"
            $0.otherCluster = ["a1"]
        }
        #expect(renamed?.advice?.hasPrefix("run `wolfscale repair bridge-a` to resume") == true)
        let stray: Problem? = find(fed, isSource: false) {
            $0.member = "bridge-a"
            $0.strayWrite = GTID("2-1-7")
        }
        #expect(stray?.advice?.hasPrefix("run `wolfscale repair bridge-a` to export") == true)
    }

    @Test func lostDatabasesAreNamedWithTheCommandThatMovesTheWrites() throws {
        let searching = BridgeRoleState.sourcing(.searching(reason: "a1 is unreachable"), term: Term(2))
        let lost = try #require(find(searching, isSource: true) { $0.noNodeReason = "a1 is unreachable" })
        #expect(lost.reason.hasPrefix("applications cannot write") && lost.reason.hasSuffix("a1 is unreachable"))
        #expect(lost.advice?.contains("`wolfscale failover` on bridge-b") == true)
        let witnessed = find(searching, isSource: true) {
            ($0.noNodeReason, $0.hasWitness) = ("a1 is unreachable", true)
        }
        #expect(witnessed?.action == "handing over to bridge-b")
        let other = find(fed, isSource: false) { $0.noNodeReason = "a1 is unreachable" }
        #expect(
            other?.reason.hasPrefix("nothing arrives") == true && other?.advice?.contains("wolfscale failover") == false
        )
    }

    @Test(arguments: [
        (true, true, "the nodes take writes that do not reach bridge-b"), (true, false, "applications cannot write"),
        (false, false, "nothing arrives"),
    ])
    func nodesWithoutTheOptionFileNeedToBePrepared(isSource: Bool, isWritable: Bool, effect: String) {
        let problem = find(isSource ? running : fed, isSource: isSource) {
            ($0.noNodeReason, $0.unprepared, $0.isWritable) = ("a1 is mismatched", ["a1"], isWritable)
        }
        #expect(problem?.reason.hasPrefix(effect) == true)
        #expect(problem?.advice?.hasPrefix("run `wolfscale bridge prepare`") == true)
    }

    @Test func aRunningClusterIsNeverBootstrapped() {
        let problem = find(running, isSource: true) {
            $0.noNodeReason = "a1 is rejecting; a2 is non-primary"
            ($0.hasPrimaryComponent, $0.hasNonPrimaryNode) = (true, true)
        }
        #expect(problem?.advice?.contains("bootstrap") == false)
    }

    @Test func aClusterThatRefusesTheLoginNeedsTheAccountAndNoBootstrap() throws {
        let problem = find(fed, isSource: false) { ($0.noNodeReason, $0.isLoginRefused) = ("b1 refuses", true) }
        let advice = try #require(problem?.advice)
        #expect(advice.contains("`wolfscale bridge prepare`") && !advice.contains("bootstrap"))
    }

    @Test func aStalledApplierIsReportedAtOnceAndFailsTheHealthCheckLater() {
        #expect(find(fed, isSource: false) { $0.stall = .applierPaused }?.isBrief == true)
        #expect(find(fed, isSource: false) { $0.stall = .applierStalled }?.isBrief == false)
    }

    @Test func aClusterWithoutAPrimaryComponentNeedsAnotherCommand() {
        let problem = find(running, isSource: true) {
            ($0.noNodeReason, $0.hasNonPrimaryNode) = ("a1 is non-primary", true)
        }
        #expect(problem?.advice?.contains("pc.bootstrap=YES") == true)
        #expect(problem?.advice?.contains("wsrep_provider_pc_bootstrap = ON") == true)
    }

    @Test func theNodesMustConfirmTheBootstrapCandidate() throws {
        let candidate = BootstrapCandidate(endpoint: "h2:3306", name: "a2", seqno: 71, seenAt: .distantPast)
        for known in [candidate, nil] {
            let problem = find(fed, isSource: false) { ($0.noNodeReason, $0.bootstrapCandidate) = ("all down", known) }
            let advice = try #require(problem?.advice)
            #expect(advice.contains("a2 (h2:3306) was last seen furthest ahead, with seqno 71") == (known != nil))
            #expect(advice.contains("stopped on every node") && advice.contains("`galera_recovery` on each node"))
        }
    }

    @Test func aLaggingNodeBecomesTheBootstrapCandidateOnlyIfItOutlivesTheOther() {
        func seen(_ node: String, seqno: UInt64, second: Double) -> BootstrapCandidate {
            BootstrapCandidate(endpoint: node, name: node, seqno: seqno, seenAt: Date(timeIntervalSince1970: second))
        }
        let first = seen("a1", seqno: 70, second: 0)
        #expect(seen("a2", seqno: 71, second: 1).supersedes(first))
        #expect(!seen("a2", seqno: 69, second: 1).supersedes(first))
        #expect(seen("a2", seqno: 5, second: 60).supersedes(first))
    }

    @Test func nodesThatCannotBeUsedAreListed() {
        let silent = GaleraNodeAssessment(.unreachable, "cannot connect")
        #expect(SiteProblem.list([("a1", silent)]) == "a1 is unreachable")
        #expect(SiteProblem.list([("a1", silent), ("a2", silent)]) == "a1 and a2 are unreachable")
        let denied = GaleraNodeAssessment(.unreachable, "Access denied for user 'wolfscale'")
        #expect(
            SiteProblem.list([("a1", silent), ("a2", denied)]).hasPrefix("a1 is unreachable; a2 runs, but refuses"))
        let mixed = SiteProblem.list([("a1", silent), ("a2", GaleraNodeAssessment(.joining, "it is starting"))])
        #expect(mixed == "a1 is unreachable; a2 is joining: it is starting")
    }

    @Test func whatStandsStillIsNamed() {
        for stall in [SiteProblem.ReplicationStall.capture, .fullLog(binlogsLastFor: nil)] {
            #expect(find(running, isSource: true) { $0.stall = stall } != nil)
        }
        for stall in [SiteProblem.ReplicationStall.applierStalled, .fetching(reason: "error 2003")] {
            #expect(find(fed, isSource: false) { $0.stall = stall } != nil)
        }
        #expect(find(running, isSource: true) { $0.isWritable = false }?.reason.contains("read-only") == true)
    }

    @Test func standingStillIsToldFromBeingSlow() {
        var clock = StallTimer()
        let start = Instant.zero
        func look(_ progress: String?, _ second: Int) -> Duration {
            clock.observe(progress, now: start + .seconds(second))
        }
        #expect([look("1", 0), look("2", 5), look("2", 8)] == [.zero, .zero, .seconds(3)])
        #expect([look(nil, 9), look("2", 10), look("2", 11)] == [.zero, .zero, .seconds(1)])
    }
}
