import ClusterCore
import Config
import DiskSimulation
import Foundation
import Logging
import Platform
import ReplicatedLog
import Replication

/// What outlasts the process of a ``TestNode``: its configuration, its disk and its stored state.
@NodeLoop
package final class TestHost {
    package var configuration: Configuration = Configuration()
    package var disk: SimulatedDisk = SimulatedDisk()
    /// Makes the log roll over after so few bytes that a test can fill it. Nil leaves the default.
    package var segmentBytesMax: Int?
    package var clockRatePerMille: UInt64 = 1_000
    /// Determines the node's election timeouts.
    package var seed: UInt64
    package let identity: MemberIdentity
    package let logger: Logger
    package let store: NodeStateStore

    /// A host whose log begins with `membership`.
    ///
    /// - Parameter transcript: Receives the node's log. By default, that is printed if `WOLFSCALE_TEST_LOG` is set.
    package init(_ member: Member, of membership: Membership, clock: VirtualClock, transcript: Transcript? = nil) throws
    {
        (configuration.node.id, configuration.node.site) = (member.id, member.site)
        configuration.node.role = member.isWitness ? .witness : member.role
        configuration.node.dataDirectory = "/nonexistent/\(member.id)"
        seed = UInt64(member.number.rawValue)
        identity = MemberIdentity(
            clusterName: "test", clusterID: "test", nodeID: member.id, number: member.number,
            clusterSecret: Array(repeating: 1, count: 32))
        logger = (transcript ?? Transcript(clock)).logger(for: member.id)
        store = try NodeStateStore(path: ":memory:")
        let start = RaftLogPosition(lsn: LSN(1), term: Term(1))
        let record = MembershipRecord(position: start, membership: membership)
        try OpenedRaftLog.begin(
            in: "/wal", log: LogIncarnationID(seed), identity: identity,
            at: RaftSnapshotMetadata(position: start, membership: record, state: GTIDState()), disk: disk)
    }

    /// An empty host that has just been admitted in place of `lost`.
    package init(replacing lost: TestHost, log: LogIncarnationID, welcome: PeerAnswer.JoinAcceptance) throws {
        configuration = lost.configuration
        segmentBytesMax = lost.segmentBytesMax
        seed = lost.seed &+ 1
        identity = MemberIdentity(
            clusterName: welcome.clusterName, clusterID: welcome.clusterID, nodeID: lost.identity.nodeID,
            number: welcome.number, clusterSecret: welcome.clusterSecret)
        logger = lost.logger
        store = try NodeStateStore(path: ":memory:")
        let record = MembershipRecord(position: welcome.position ?? .zero, membership: welcome.membership)
        try OpenedRaftLog.join(in: "/wal", log: log, identity: identity, membership: record, disk: disk)
    }
}
