import APIModel
import ClusterCore
import Testing

@testable import Galera

/// What `wolfscale repair` does for each state of a site.
@Suite struct SiteRepairPolicyTests {
    private static let node = GaleraNodeID(0)
    private static let replicating = BridgeRoleState.following(.running(node))

    private func plan(
        _ state: BridgeRoleState, _ code: ProblemCode? = nil, action: String? = nil, advice: String? = "run it",
        facts change: (inout SiteFacts) -> Void = { _ in }, _ more: (inout SiteRepairPolicy) -> Void = { _ in }
    ) -> SiteRepairPlan {
        var facts = SiteFacts(id: "b", state: state, primary: .answers(id: "a", .primary))
        change(&facts)
        var policy = SiteRepairPolicy(
            facts: facts, problem: code.map { Problem($0, reason: "why", action: action, advice: advice) })
        more(&policy)
        return policy.plan
    }

    @Test func theCheapestWayComesFirst() {
        #expect(plan(.following(.faulted(Self.node, reason: "")), .applierStopped).actions == [.retry, .resync])
        #expect(plan(Self.replicating, .standbyWrite).actions == [.retry])
        #expect(plan(.waiting, .clusterUUIDChanged).actions == [.retry, .resync])
        #expect(plan(Self.replicating, .definitionsDiffer).actions == [.resync])
        let differing = plan(Self.replicating, .rowsDiffer, facts: { _ in }, { $0.differingTables = ["shop.t"] })
        #expect(differing.actions == [.repairTables, .resync] && differing.tables == ["shop.t"])
    }

    @Test func aSoundStandbyIsCompared() {
        let sound = plan(Self.replicating)
        #expect(sound.isSound && sound.actions == [.repairTables] && sound.tables.isEmpty && sound.caution == nil)
        #expect(plan(Self.replicating, facts: { $0.delay = .scheduled }).actions.isEmpty)
    }

    @Test func orphansComeBeforeAnyReplacement() {
        let diverged = BridgeRoleState.diverged(reason: "")
        #expect(plan(diverged, .diverged).actions == [.resolveOrphans])
        #expect(plan(diverged, .diverged, facts: { $0.hasLeftoverOrphans = true }).actions == [.resync])
        #expect(plan(diverged, .diverged, facts: { _ in }, { $0.hasCorrections = true }).actions == [.keepOwnWrites])
        #expect(!plan(Self.replicating, facts: { _ in }, { $0.hasPendingOrphans = true }).isSound)
    }

    @Test func onlyAPartialCopyIsDroppedWithoutSavingItsRows() {
        let needs: [CopyNeed] = [.unproven, .notAdopted, .logPurged(detail: ""), .lostOwnWrites(detail: "")]
        for need in needs { #expect(plan(.needsCopy(need), .needsCopy).actions == [.resync]) }
        #expect(plan(.needsCopy(.partlyLoaded), .needsCopy).actions == [.reload])
        #expect(
            plan(.needsCopy(.partlyLoaded), .needsCopy, facts: { $0.unfinishedResync = .writing }).actions == [.resync])
    }

    @Test func whatCouldLoseSomethingNeedsConsent() {
        let joined = plan(.needsCopy(.notAdopted), .awaitingAdoption, facts: { $0.awaitsAdoption = true })
        #expect(joined.actions == [.adopt, .resync] && joined.caution != nil)
        #expect(plan(Self.replicating, .needsResync, facts: { $0.delay = .scheduled }).caution != nil)
        let doubted = plan(Self.replicating, .needsResync, facts: { $0.tablesInDoubtAtPrimary = ["shop.t"] })
        #expect(doubted.caution?.contains("shop.t") == true)
        let primary = plan(.waiting, .clusterUUIDChanged, facts: { $0.authority = .sole })
        #expect(primary.isPrimary && primary.actions == [.retry, .keepOwnWrites] && primary.caution != nil)
    }

    @Test func thePrimarySiteIsNeverReplaced() {
        let states: [BridgeRoleState] = [
            .needsCopy(.unproven), .diverged(reason: ""), .following(.faulted(Self.node, reason: "")),
            .sourcing(.running(Self.node), term: Term(2)),
        ]
        for state in states {
            for code in [ProblemCode.needsCopy, .needsResync, .rowsDiffer, .diverged] {
                let actions = plan(state, code, facts: { $0.authority = .sole }).actions
                #expect(Set(actions).isDisjoint(with: [.resync, .reload, .adopt, .repairTables]), "\(state), \(code)")
            }
        }
    }

    @Test func lostBinlogsAreRepairedAtTheStandbySite() {
        let searching = BridgeRoleState.sourcing(.searching(reason: ""), term: Term(2))
        let gap = plan(searching, .captureInterrupted, facts: { $0.authority = .sole }, { $0.standbyForGap = "c" })
        #expect(gap.member == "c" && gap.actions == [.resync] && gap.caution != nil)
    }

    @Test func theAgentsOwnWorkIsAwaited() {
        #expect(plan(.needsCopy(.unproven), .needsResync, facts: { $0.running = .resync(.required) }).isWaiting)
        #expect(plan(Self.replicating, .rowsDiffer, action: "repairing the table", advice: nil).isWaiting)
        #expect(plan(Self.replicating, facts: { _ in }, { $0.lagSeconds = 60 }).isWaiting)
        let down = plan(.waiting, .noUsableNode, facts: { $0.hasUsableNode = false })
        #expect(down.actions.isEmpty && !down.isWaiting && !down.isSound)
    }
}
