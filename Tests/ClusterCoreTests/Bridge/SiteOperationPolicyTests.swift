import ClusterCore
import Testing

@Suite struct SiteOperationPolicyTests {
    private static let operations: [SiteOperation] =
        [.adoption] + SiteOperation.DrillPhase.allCases.map { .drill($0) }
        + SiteOperation.TransferPhase.allCases.flatMap { [.reload($0), .resync($0)] }

    private func policy(_ change: (inout SiteFacts) -> Void) -> SiteOperationPolicy {
        var facts = SiteFacts(
            id: "b", state: .following(.running(GaleraNodeID(0))), primary: .answers(id: "a", .primary))
        change(&facts)
        return SiteOperationPolicy(facts)
    }

    /// A site in the state that the operation has put it in.
    private func policy(during operation: SiteOperation, _ change: (inout SiteFacts) -> Void = { _ in })
        -> SiteOperationPolicy
    {
        policy { facts in
            facts.running = operation
            switch operation {
            case .reload, .resync: facts.state = .needsCopy(.beingReplaced(from: "a"))
            case .adoption: facts.state = .needsCopy(.notAdopted)
            case .drill(let phase): if phase != .finishing { facts.state = .drilling }
            }
            change(&facts)
        }
    }

    @Test func anIdleStandbyAdmitsEverythingButACancellation() {
        let idle = policy { _ in }
        #expect(SiteRequest.allCases.filter { idle.decide($0) != .start } == [.cancel])
        #expect(AutomaticOperation.allCases.filter(idle.isDue) == [])
    }

    @Test(arguments: operations)
    func noSecondOperationRunsBesideTheFirst(running: SiteOperation) {
        for request in [SiteRequest.reload, .resync, .adopt, .startDrill] {
            let isSame: Bool =
                switch (running, request) {
                case (.reload, .reload), (.resync, .resync), (.adoption, .adopt), (.drill(.testing), .startDrill): true
                default: false
                }
            let decision = policy(during: running).decide(request)
            #expect(decision != .start && (decision == .join) == isSame, "\(request)")
        }
    }

    @Test func onlyWhatIsSafeCanBeCancelled() {
        #expect(
            Self.operations.filter { policy(during: $0).decide(.cancel) == .replace }
                == [.adoption, .drill(.finishing), .reload(.optional), .resync(.optional)])
    }

    @Test(arguments: [SiteOperation.reload(.optional), .resync(.optional)])
    func aCancellationDoesNotMakeAnElectedSiteThePrimary(running: SiteOperation) {
        let elected = policy(during: running) { $0.authority = .elected }
        #expect("\(elected.decide(.cancel))".contains("wolfscale failover"))
        #expect(elected.decide(.takeOver) == .replace)
    }

    @Test(arguments: operations)
    func nothingIsCopiedFromASiteThatHoldsOtherData(running: SiteOperation) {
        #expect((policy(during: running).decide(.backUp) == .start) == (running == .drill(.finishing)))
    }

    @Test(arguments: SiteFacts.Delay.allCases)
    func noAutomaticOperationEndsADelay(delay: SiteFacts.Delay) {
        let unproven = policy {
            $0.isUnproven = true
            $0.delay = delay
        }
        #expect(AutomaticOperation.allCases.filter(unproven.isDue) == (delay == .off ? [.resync] : []))
        #expect((unproven.decide(.resync) == .start) == (delay != .held))
    }

    @Test func aPauseHoldsBackOnlyWhatTheAgentHasStarted() {
        #expect(policy(during: .resync(.required)) { $0.isPaused = true }.continuation == .proceed)
        let automatic = policy(during: .resync(.required)) {
            $0.isPaused = true
            $0.isAutomatic = true
        }
        #expect(automatic.continuation == .wait(because: "repairs are paused"))
    }

    @Test(arguments: SiteAuthority.allCases)
    func onlyATakeoverAbandonsAResyncOrEndsADrill(authority: SiteAuthority) {
        let reason = "this site has taken over"
        let resync = policy(during: .resync(.required)) { $0.authority = authority }
        let drill = policy(during: .drill(.testing)) { $0.authority = authority }
        #expect((resync.continuation == .abandon(because: reason)) == (authority == .sole))
        #expect(drill.continuation == (authority == .sole ? .windDown(because: reason) : .proceed))
    }

    @Test func aHalfWrittenSiteNeverTakesOver() {
        for running in [SiteOperation.reload(.writing), .resync(.writing)] {
            let half = policy(during: running) { $0.authority = .sole }
            #expect(half.decide(.takeOver) == .refuse("\(running.name) is in progress, so its data is not complete"))
            #expect(half.continuation != .abandon(because: "this site has taken over"))
        }
    }

    @Test func onlyAnAdministratorGivesUpOnADrillsSnapshot() {
        let stuck = policy(during: .drill(.stuck)) { $0.isRebuilt = true }
        #expect(stuck.decide(.resync) == .replace && AutomaticOperation.allCases.filter(stuck.isDue) == [])
    }
}
