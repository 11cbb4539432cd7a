import ClusterCore
import Testing

@testable import Galera
@testable import Probes

/// A Galera node in good order, to be changed by tests.
func galeraNode(binlog: String = "", replicated: String = "", localDomain: UInt32 = 1_001) -> GaleraObservation {
    GaleraObservation(
        isPrimaryComponent: true, clusterStatus: "Primary", localState: 4, localStateComment: "Synced", isReady: true,
        isConnected: true, isDesynced: false, rejectsQueries: "NONE", donorRejectsQueries: false, stateID: "a",
        confID: 1,
        clusterSize: 1, nodeID: "1", nodeName: "a1", members: nil, receiveQueue: 0, flowControlPausedNs: 0,
        lastCommitted: 0, serverID: 101, domain: 1,
        slavePosition: GTIDPosition(replicated) ?? GTIDPosition(),
        binlogPosition: GTIDPosition(binlog) ?? GTIDPosition(),
        binlogState: GTIDState(), isReadOnly: false, channel: nil, localDomain: localDomain,
        writeSetBytesMax: 1_024)
}

func instant(seconds: Double) -> Instant { Instant(nanoseconds: UInt64(seconds * 1e9)) }

@Suite struct ChannelWatchTests {
    private let stopped = ReplicaStatusRow(["Slave_IO_Running": "Yes", "Slave_SQL_Running": "No"])

    @Test func anApplierThatKeepsStoppingWithoutAnErrorNamesTheWriteSetLimit() {
        var stops = RepeatedReplicaErrorTracker()
        let node = galeraNode(replicated: "1-101-7")
        let found = (1...3).map { _ in stops.record(stopped, of: node, at: "b1", hasBacklog: true) }
        #expect(found.map(\.isPersistent) == [false, false, true])
        #expect(found[2].reason.contains("wsrep_max_ws_size (1024 bytes)"))
        #expect(stops.unresolved(at: node.slavePosition) != nil)
        #expect(stops.unresolved(at: galeraNode(replicated: "1-101-8").slavePosition) == nil)
    }

    @Test func stopsAreHarmlessWithProgressBetweenThemOrWithNothingToApply() {
        var stops = RepeatedReplicaErrorTracker()
        for sequence in 1...5 {
            let moving = stops.record(
                stopped, of: galeraNode(replicated: "1-101-\(sequence)"), at: "b1", hasBacklog: true)
            let idle = stops.record(stopped, of: galeraNode(replicated: "1-101-9"), at: "b1", hasBacklog: false)
            #expect(!moving.isPersistent && !idle.isPersistent)
        }
    }

    @Test func lagGrowsWhileTheApplierIsStoppedHoweverLong() {
        var clock = ReplicationLagTracker(now: .zero)
        for second in 1...5_000 {
            clock.record(LSN(UInt64(second)), applied: LSN(9), now: instant(seconds: Double(second)))
        }
        let now = instant(seconds: 5_000)
        #expect(clock.lag(applied: LSN(9), now: now) == .seconds(4_990))
        #expect(clock.lag(applied: LSN(5_000), now: now) == .zero)
    }

    @Test func lagGrowsWhileTheLinkIsDownAndFallsOnlyWithTheBacklog() {
        var clock = ReplicationLagTracker(now: .zero)
        clock.record(LSN(5), applied: LSN(5), now: instant(seconds: 1))
        #expect(clock.lag(applied: LSN(5), now: instant(seconds: 2)) == .zero)
        #expect(clock.lag(applied: LSN(5), now: instant(seconds: 61)) == .seconds(60))
        clock.record(LSN(900), applied: LSN(5), now: instant(seconds: 61))
        #expect(clock.lag(applied: LSN(6), now: instant(seconds: 62)) == .seconds(61))
        #expect(clock.lag(applied: LSN(900), now: instant(seconds: 62)) == .zero)
    }
}
