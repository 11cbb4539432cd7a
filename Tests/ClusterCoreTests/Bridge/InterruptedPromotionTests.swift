import ClusterCore
import Testing

/// The primary site loses the leadership twice in a row, and may hold writes that are not shipped yet.
@Suite struct InterruptedPromotionTests {
    private let node = GaleraNodeID(0)

    /// A bridge that has lost the leadership while it was being promoted again, and has fenced its site.
    private func interrupted() throws -> BridgeRoleMachine {
        var bridge = BridgeRoleMachine()
        _ = bridge.begin()
        _ = bridge.handle(.endpoint(node, reason: ""))
        for term in [Term(1), Term(2)] {
            let leading = LocalLeadershipState.leader(term: term, noOp: LSN(5), settled: true)
            let compare = try #require(bridge.handle(.leadership(leading)).order)
            _ = bridge.handle(.finished(compare.id, .compared(.contained(complete: true))))
            let close = try #require(bridge.handle(.leadership(.unknown(term: term))).order)
            #expect(close.action == .close)
            #expect(bridge.handle(.finished(close.id, .done)).order == nil)
        }
        return bridge
    }

    @Test func theSiteResumesIfItLeadsAgain() throws {
        var bridge = try interrupted()
        let effects = bridge.handle(.leadership(.leader(term: Term(3), noOp: LSN(9), settled: true)))
        #expect(effects.order?.action == .compare(node, through: LSN(9)))
    }

    @Test func theSiteIsCheckedForOrphansBeforeItFollows() throws {
        var bridge = try interrupted()
        let effects = bridge.handle(.leadership(.follower(term: Term(3), settled: true)))
        #expect(effects.order?.action == .compare(node, through: .zero))
    }
}
