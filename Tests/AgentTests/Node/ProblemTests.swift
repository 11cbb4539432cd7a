import APIModel
import ClusterCore
import ControlPlaneSupport
import Foundation
import Platform
import Reconciler
import Replication
import Testing

@testable import Agent

@Suite struct ProblemTests {
    private func decode<Value: Decodable>(_ json: String) throws -> Value {
        try JSONDecoder().decode(Value.self, from: Data(json.utf8))
    }

    @Test func aNewerMembersCodeIsPassedOn() throws {
        let condition: MemberHealthProblem = try decode(
            #"{"code":"new_kind","since":"","reason":"the database is starting"}"#)
        #expect(!condition.isStarting)
        #expect(String(decoding: try JSONEncoder().encode(condition), as: UTF8.self).contains(#""code":"new_kind""#))
    }

    @Test func anEarlierReleaseIsUnderstood() throws {
        let condition: MemberHealthProblem = try decode(#"{"since":"","reason":"the database is starting"}"#)
        #expect(condition.code == nil && condition.isStarting)
        let unknown: PeerAnswer = try decode(
            #"{"refused":{"reason":"this member's release does not know the request; run the same release on all members"}}"#
        )
        let replaced: PeerAnswer = try decode(
            #"{"refused":{"reason":"a was replaced by a newer member of that name"}}"#)
        #expect(unknown.isRefusal(.unknownRequest) && replaced.isRefusal(.replaced(id: "a")))
    }

    @Test func aTableNameInARefusalDecidesNothing() {
        #expect(!PeerAnswer.refused(reason: "cannot read `does not know the request`").isRefusal(.unknownRequest))
    }

    @Test func onlyALastingProblemIsLoggedAndOnlyOnce() {
        let recorded: RecordedLog = RecordedLog()
        var log: ProblemLog = ProblemLog(recorded.logger)
        log.check([Problem(.noLeader, reason: "no leader is known")])
        for left in [3, 2, 1] { log.check([Problem(.diskFull, reason: "\(left) MB are left", advice: "free some")]) }
        for _ in 0..<2 { log.check([]) }
        #expect(
            recorded.lines == [
                "warning: 2 MB are left; you can free some code=disk_full",
                "notice: a problem has ended code=disk_full",
            ])
    }

    @NodeLoop @Test func aProblemKeepsItsOnsetWhileItsTextChanges() async throws {
        try await TestCluster.with { cluster in
            let node: TestNode = cluster.nodes[0]
            let backend: TroubledBackend = TroubledBackend(node.environment)
            let health: NodeHealthCheck = NodeHealthCheck(
                node.environment, backend: backend, flow: CommitFlowControl(node.consensus),
                fencing: node.leadership.fencing)
            backend.problem = Problem(.unshippedWrites, reason: "through 7-1-1")
            let onset: String = try #require(health.condition?.since)
            await cluster.clock.run(for: .seconds(5))
            backend.problem?.reason = "through 7-1-2"
            #expect(health.condition?.since == onset)
            backend.problem?.code = .diverged
            #expect(try #require(health.condition?.since) > onset)
        }
    }
}

@NodeLoop
private final class TroubledBackend: DatabaseBackend {
    let environment: NodeEnvironment
    let appliedLSN: LSN = .zero
    let state: DatabaseServingState = .replica
    var problem: Problem?

    init(_ environment: NodeEnvironment) { self.environment = environment }

    func start() {}
    func reconcile() {}
    func stop() {}
    func leadershipChanged(to view: LocalLeadershipState) {}
    func stepDown(to target: NodeNumber?, abandoning: Bool) {}
}
