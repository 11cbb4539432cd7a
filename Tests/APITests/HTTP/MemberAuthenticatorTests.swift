import HTTPTypes
import Synchronization
import Testing

@testable import API

@Suite("Members know each other's requests") struct MemberAuthenticatorTests {
    private final class Clock: Sendable {
        let seconds = Atomic<UInt64>(1_000)
        func passes(_ own: UInt16) -> ForwardedRequestAuth {
            let passes = ForwardedRequestAuth(own: own) { self.seconds.load(ordering: .relaxed) }
            passes.update(members: [1, 2, 3])
            return passes
        }
    }

    private let clock = Clock()
    private let request = "POST /write/insert"

    @Test("A proof fits one request, once, and ends with the membership and after a minute")
    func proofs() throws {
        let (leader, follower) = (clock.passes(1), clock.passes(2))
        #expect(follower.proof(for: request, to: 1) == nil, "the leader has told no key yet")
        follower.received(leader.key(for: 2), from: 1)
        let proof = try #require(follower.proof(for: request, to: 1))
        #expect(!leader.accepts(proof, for: "POST /cluster/switchover"))
        #expect(leader.accepts(proof, for: request))
        #expect(!leader.accepts(proof, for: request), "somebody who listened repeats it")
        #expect(!leader.accepts("3" + proof.dropFirst(), for: request), "another member's name")
        for wrong in ["", "2", proof + " ", "2 33 1 00"] { #expect(!leader.accepts(wrong, for: request)) }

        let late = try #require(follower.proof(for: request, to: 1))
        clock.seconds.add(60, ordering: .relaxed)
        #expect(!leader.accepts(late, for: request))
        follower.received(leader.key(for: 2), from: 1)
        let removed = try #require(follower.proof(for: request, to: 1))
        leader.update(members: [1, 3])
        #expect(!leader.accepts(removed, for: request))
    }

    @Test("The common secret counts while there is a member of an earlier release")
    func earlierReleases() {
        let leader = clock.passes(1)
        let policy = APIAccessPolicy(clusterSecret: StaticAPIToken("the cluster's own"), passes: leader)
        func isTaken() -> Bool {
            policy.refusal(.administer, peer: .remote, headers: [.forwardSecret: "the cluster's own"]) == nil
        }
        #expect(!isTaken())
        leader.received(nil, from: 3)
        #expect(isTaken() && leader.runsEarlierRelease(3))
        leader.update(members: [1, 2])
        #expect(!isTaken(), "it was removed")
        leader.received(nil, from: 3)
        #expect(!isTaken(), "its last report came late")
    }
}
