import ClusterCore
import ControlPlaneSupport
import Platform
import Reconciler
import Replication
import Testing

@NodeLoop struct RoleReconcilerTests {
    @Test(arguments: [false, true])
    func theBackendIsNotifiedOnceBeforeItBecomesIneligible(byEffect: Bool) async throws {
        try await TestCluster.with { cluster in
            let server = try await cluster.startServers().server
            let executor = VetoingExecutor(server)
            server.reconciler.executor = executor
            if byEffect { server.reconciler.handle(.serverLost(reason: "it hangs")) }
            for _ in 1...2 { server.reconciler.reconcile() }
            #expect(executor.eligibilityWhenNotified == [true])
        }
    }
}

@NodeLoop private final class VetoingExecutor: RoleActionExecutor {
    typealias Machine = DatabaseRoleMachine

    let server: FakeServer
    let vetoesLeadership = true
    var eligibilityWhenNotified: [Bool] = []

    init(_ server: FakeServer) { self.server = server }

    func willBecomeIneligible() { eligibilityWhenNotified.append(server.cluster.mayLead) }
    func willApply(_ effects: DatabaseEffects) {}
    func perform(_ action: DatabaseAction) async throws -> RoleActionResult { try await server.perform(action) }
    func failed(_ action: DatabaseAction, _ error: any Error) -> RoleActionResult { server.failed(action, error) }
    func report(_ notice: DatabaseNotice) {}
    func handOver(to target: NodeNumber?) {}
}
