import ClusterCore
import NIOCore
import Statements
import Testing

@testable import Proxy

@Suite struct ConsistencyTests {
    private func gtid(_ sequence: UInt64) -> GTID { GTID(domain: 0, server: 1, sequence: sequence) }

    @Test func onlyALaterRequestClosesAGap() {
        var writes = CausalReadWatermark()
        writes.confirm(nil, epoch: 0)
        let gaps = writes.gaps
        writes.confirm(nil, epoch: 0)
        writes.closeGaps(through: gaps, leaderPosition: GTIDPosition([gtid(1)]), epoch: 0)
        #expect(writes.hasGap)
        writes.closeGaps(through: writes.gaps, leaderPosition: GTIDPosition([gtid(2)]), epoch: 0)
        #expect(!writes.hasGap && writes.position.covers(gtid(2)))
    }

    @Test func nobodyWaitsForWritesThatAFailoverLost() {
        var writes = CausalReadWatermark()
        writes.leaderAppeared(epoch: 1)
        #expect(!writes.hasGap)
        writes.confirm(gtid(9), epoch: 1)
        writes.leaderAppeared(epoch: 2)
        writes.confirm(gtid(10), epoch: 1)
        writes.closeGaps(through: writes.gaps, leaderPosition: GTIDPosition([gtid(10)]), epoch: 1)
        #expect(writes.hasGap)
        writes.closeGaps(through: writes.gaps, leaderPosition: GTIDPosition([gtid(7)]), epoch: 2)
        #expect(!writes.hasGap && writes.position == GTIDPosition([gtid(7)]))
    }

    @Test func readsWaitForALostLeaderOnlyOnce() {
        var writes = CausalReadWatermark()
        func waits() -> Bool {
            var session = DrivenSession()
            (session.machine.servers.leaderEpoch, session.machine.reads.confirmed) = (nil, writes)
            return session.send("SELECT v FROM kv") == .awaitLeader
        }
        writes.confirm(nil, epoch: 0)
        writes.leaderTimedOut(since: CausalReadWatermark())
        #expect(waits())
        writes.leaderTimedOut(since: writes)
        #expect(!waits())
        writes.confirm(nil, epoch: 0)
        #expect(waits())
    }

    @Test func oneReadASecondWaitsForALaggingReplica() {
        var replica = ReplicaApplyProgress()
        func waits(at times: Int64...) -> [Bool] {
            times.map { replica.allowsWait(now: .distantPast + .milliseconds($0)) }
        }
        replica.timedOut(now: .distantPast)
        #expect(waits(at: 1, 999, 1_000, 1_001, 2_000) == [false, false, true, false, true])
        replica.reached(GTIDPosition([gtid(1)]))
        #expect(waits(at: 2_001, 2_002) == [true, true])
    }

    @Test(arguments: [true, false]) func aFreshReadDoesNotTrustALeaderThatMayBeDeposed(hasReplica: Bool) {
        var session = DrivenSession(hasReplica: hasReplica)
        session.machine.reads.consistency = .fresh
        session.machine.servers.isLeaderCertain = false
        #expect(session.send("SELECT v FROM kv") == .pause)
    }

    @Test func syncWaitEndsWithAReset() {
        var settings = ProxySessionSettings()
        let assignments = [
            ("wsrep_sync_wait", "7"), ("wsrep_sync_wait", "2"), ("wsrep_causal_reads", "ON"), ("sql_mode", ""),
        ]
        let synced = assignments.map { name, value in
            _ = settings.changed(name, to: value)
            return settings.syncsReads
        }
        #expect(synced == [true, false, true, true])
        settings.reset()
        #expect(!settings.syncsReads)
    }
}
