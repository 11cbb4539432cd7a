import ClusterCore
import Testing

@Suite("A leader whose process has ended is replaced at once") struct EarlyElectionTests {
    private func cluster() -> TestCluster {
        var cluster = TestCluster(voters(3))
        cluster.elect(1)
        cluster.pass(1_000)
        return cluster
    }

    @Test("Nobody waits for the election timeout")
    func atOnce() {
        var cluster = cluster()
        cluster.cutOff = [node(1)]
        for number in UInt16(2)...3 { cluster.handle(.processEnded(node(1)), at: number) }
        cluster.pass(60)
        #expect(cluster.leader == 2 || cluster.leader == 3)
    }

    @Test("While clients may trust the old leader, the new one confirms nothing")
    func waitsForTheLease() throws {
        var cluster = cluster()
        cluster.cutOff = [node(1)]
        for number in UInt16(2)...3 { cluster.handle(.processEnded(node(1)), at: number) }
        cluster.pass(60)
        let leader = try #require(cluster.leader)
        #expect(cluster[leader].noOpCommitted && !cluster[leader].mayConfirm(cluster.now))
        let trusted = try #require(cluster[1].leaderKnownUntil)
        while cluster.now < trusted {
            #expect(!cluster[leader].mayConfirm(cluster.now))
            cluster.pass(10)
        }
        cluster.pass(160)
        #expect(cluster[leader].mayConfirm(cluster.now))
    }

    @Test("A follower trusts its leader for no longer than that trusts itself")
    func followersGoByTheirLeader() {
        var cluster = cluster()
        #expect(cluster[2].leaderKnownUntil.map { $0 > cluster.now } == true)
        // The others are cut off: the leader speaks on, and is not sure any more.
        let soon = cluster.now + .milliseconds(10)
        for until in [soon, .zero] {
            let heartbeat = RaftHeartbeat(term: Term(1), commit: .zero, sentAt: cluster.now, trustedUntil: until)
            cluster.handle(.message(from: node(1), .heartbeat(heartbeat)), at: 2)
            #expect(cluster[2].leaderKnownUntil == until)
        }
    }

    @Test("After an ordinary timeout, and after a planned change, there is nothing to wait for")
    func noNeedToWait() throws {
        var cluster = cluster()
        cluster.handle(.transferLeadership(to: node(2)), at: 1)
        #expect(cluster[2].role == .leader && cluster[2].mayConfirm(cluster.now))
        cluster.pass(200)
        cluster.cutOff = [node(2)]
        cluster.pass(700)
        let leader = try #require(cluster.leader)
        #expect(leader != 2 && cluster[leader].mayConfirm(cluster.now))
    }

    @Test("A leader that is only hard to reach stays, when the others still hear it")
    func falseAlarm() {
        var cluster = cluster()
        cluster.handle(.processEnded(node(1)), at: 2)
        #expect(cluster[2].leader == nil)
        cluster.pass(500)
        #expect(cluster.leader == 1 && cluster[2].leader == node(1) && cluster[1].term == Term(1))
    }

    @Test("The end of another process than the leader's changes nothing")
    func another() {
        var cluster = cluster()
        cluster.handle(.processEnded(node(3)), at: 2)
        #expect(cluster[2].leader == node(1))
    }
}
