import ClusterCore
import DiskSimulation
import Logging
import NIOCore
import ReplicatedLog

/// A node of the simulation: the agent's own ``ReplicatedLog`` while it runs, on a disk that fails and loses power.
final class SimulatedNode {
    static let directory = "/wal"
    static let logger = Logger(label: "simulation") { _ in SwiftLogNoOpLogHandler() }

    let index: Int
    /// The member number, which changes when the node rejoins without its log.
    var number: NodeNumber
    var disk = SimulatedDisk()
    var clock: SimulatedClock
    var seed: UInt64

    /// The running log; nil while the node is down or waiting to join.
    private(set) var replica: ReplicatedLog?
    var raft: Raft? { replica?.raft }
    /// What the log holds.
    var log = MirroredLog()
    /// The last LSN that was durable at the latest check.
    var durable = LSN.zero
    /// Counts process starts, so that events for an earlier process are dropped.
    var life = 0
    /// Committed batches are compared with the ledger up to here.
    var checked = LSN.zero
    var isPaused = false
    /// Whether the node became leader through a leadership transfer.
    var wasHandedTheLead = false
    var isSyncing = false
    /// Durability reports come in the order of the syncs.
    var lastReport: UInt64 = 0
    /// Peers to which an append waits for the link or the disk.
    var waitingLinks: Set<NodeNumber> = []
    /// The log id in the node's join request.
    var joiningWith: LogIncarnationID?
    /// What the metadata says, and what it said before it was last written.
    private var metadata: (now: LogMetadata?, before: LogMetadata?)

    init(index: Int, seed: UInt64, clock: SimulatedClock) {
        self.index = index
        number = NodeNumber(UInt16(index + 1))
        self.seed = seed
        self.clock = clock
    }

    var identity: MemberIdentity {
        MemberIdentity(clusterName: "sim", clusterID: "sim", nodeID: "n\(index + 1)", number: number, clusterSecret: [])
    }

    var hasLog: Bool {
        get throws { try OpenedRaftLog.contents(of: Self.directory, disk: disk) == .log }
    }

    /// Small segments and little memory, so that logs roll, are read from disk and are purged.
    func open(_ time: UInt64) throws {
        life += 1
        seed &+= 0x1234_5678_9ABC_DEF1
        isPaused = false
        isSyncing = false
        lastReport = 0
        waitingLinks.removeAll()
        var options = Log.Options()
        options.segmentBytesMax = 32 << 10
        options.indexIntervalBytes = 4 << 10
        options.zeroAheadBytes = 0
        options.reservesSpace = false
        options.cacheBytesMax = 16 << 10
        options.nowMs = { time / 1_000_000 }
        let stored = try OpenedRaftLog.open(
            Self.directory, options: options, logger: Self.logger, disk: disk, hasWriterThread: false
        ) { _ in }
        let timing = RaftSettings(
            node: number, electionTimeoutMin: .milliseconds(150), electionTimeoutMax: .milliseconds(300),
            heartbeatInterval: .milliseconds(30), seed: seed)
        let replica = try ReplicatedLog(
            stored, timing: timing, codec: .none, now: clock.local(time))
        self.replica = replica
        log.drop(unlike: replica.entries)
        durable = replica.entries.durable
        checked = log.base.lsn
    }

    /// The process ends. - Parameter losesPower: what was not synced is lost in part.
    func end(losesPower: Bool, seed: UInt64) {
        life += 1
        disk = losesPower ? disk.powerLost(seed: seed) : disk.restarted()
        replica = nil
    }

    /// Gives the admitted node an empty log and its member number.
    func begin(as number: NodeNumber) {
        self.number = number
        joiningWith = nil
        log = MirroredLog()
        durable = .zero
        checked = .zero
    }

    func remember(_ new: LogMetadata) { if new != metadata.now { metadata = (new, metadata.now) } }

    /// As if the last change had not reached the disk.
    func forgetLastMetadata() throws { if let before = metadata.before { try tamper { $0 = before } } }

    /// Writes the metadata behind the log's back.
    func tamper(_ change: (inout LogMetadata) -> Void) throws {
        let file = RaftMetadataFile(disk: disk, directory: Self.directory)
        guard var metadata = try file.load() else { return }
        change(&metadata)
        try file.save(metadata)
    }
}
