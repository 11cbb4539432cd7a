import NIOConcurrencyHelpers
import Testing

@testable import Platform

@Suite struct ServiceReadinessTests {
    @Test(arguments: [[ServiceReadiness.Service.node, .api, .proxy], [.proxy, .node, .api], [.api, .proxy, .node]])
    func isSaidOnceWithTheLast(_ order: [ServiceReadiness.Service]) {
        let said = NIOLockedValueBox(0)
        let readiness = ServiceReadiness(awaiting: Set(order)) { said.withLockedValue { $0 += 1 } }
        for part in order {
            #expect(said.withLockedValue { $0 } == 0)
            readiness.reached(part)
            if part != order.last { readiness.reached(part) }
        }
        readiness.reached(order[0])
        #expect(said.withLockedValue { $0 } == 1)
    }

    /// Without an API nobody waits for one.
    @Test func partsThatAreNotThereAreNotAwaited() {
        let said = NIOLockedValueBox(0)
        let readiness = ServiceReadiness(awaiting: [.node]) { said.withLockedValue { $0 += 1 } }
        readiness.reached(.api)
        #expect(said.withLockedValue { $0 } == 0)
        readiness.reached(.node)
        #expect(said.withLockedValue { $0 } == 1)
    }
}
