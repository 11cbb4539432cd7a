/// Decides when a server may commit without syncing (`database.durability = "log"`).
///
/// docs/decisions/0051-only-the-log-syncs.md has the argument that these rules support:
/// - D1: A server skips syncs only while it commits InnoDB transactions, and stays in one role. Anything else waits for
///   a barrier, which returns it to full durability.
/// - D2: While it skips syncs, a checkpoint on its disk says so, and names an entry that it has stored durably.
/// - D3: A primary skips syncs only while a replica has a checkpoint at or after the primary's last barrier.
public struct DurabilityMachine: Sendable {
    public enum Role: String, Codable, Sendable { case primary, replica }

    public struct Conditions: Sendable {
        /// Nil if the server must sync: it is changing its role, is unhealthy, or is configured that way.
        public var role: Role?
        public var applied: LSN
        /// The checkpoints that other voters report as replicas.
        public var replicaCheckpoints: [LSN]

        public init(role: Role?, applied: LSN, replicaCheckpoints: [LSN]) {
            self.role = role
            self.applied = applied
            self.replicaCheckpoints = replicaCheckpoints
        }
    }

    public struct Checkpoint: Equatable, Sendable {
        public let role: Role
        /// The database has durably stored the log through this entry.
        public let lsn: LSN
    }

    public enum Step: Equatable, Sendable {
        /// Syncs the server, and records the checkpoint on its disk. After the first one, the server skips syncs.
        case checkpoint(Checkpoint)
        /// Makes the server sync each commit, syncs the earlier ones, and then deletes the checkpoint.
        case barrier
    }

    public struct Intervals: Sendable {
        /// How long a server keeps full durability after a barrier, since one DDL statement is rarely alone.
        public var quiet = Duration.seconds(2)
        public var checkpoint = Duration.seconds(5)

        public init() {}
    }

    /// Whether the server syncs each commit, and has no checkpoint on its disk.
    public private(set) var isFull: Bool
    /// The last completed checkpoint since the last barrier.
    public private(set) var checkpoint: Checkpoint?
    private var due: Step?
    private var inFlight: Step?
    /// The last entry that needed full durability.
    private var barrierLSN = LSN.zero
    private var nextCheckpointAt = Instant.zero
    private let intervals: Intervals

    /// - Parameter hasCheckpoint: An earlier process of the agent has left a checkpoint on a running server's disk.
    public init(hasCheckpoint: Bool = false, intervals: Intervals = Intervals()) {
        self.intervals = intervals
        isFull = !hasCheckpoint
        due = hasCheckpoint ? .barrier : nil
    }

    public var hasStep: Bool { due != nil }
    public var isBarrierPending: Bool { due == .barrier || inFlight == .barrier }

    /// The checkpoint that a replica reports to the primary. (D3)
    public var replicaCheckpoint: LSN? { checkpoint?.role == .replica && !isBarrierPending ? checkpoint?.lsn : nil }

    /// The last entry that no power cut can take from the database. The log keeps all later ones. (D2)
    public func durableLSN(applied: LSN) -> LSN { isFull ? applied : min(applied, checkpoint?.lsn ?? .zero) }

    /// Whether an entry or a role change that needs full durability may proceed. If not, a barrier is pending. (D1)
    public mutating func admit(through lsn: LSN, now: Instant) -> Bool {
        barrierLSN = max(barrierLSN, lsn)
        nextCheckpointAt = now + intervals.quiet
        requestBarrier()
        return isFull
    }

    public mutating func update(_ conditions: Conditions, now: Instant) {
        guard let role = conditions.role, conditions.applied >= barrierLSN, checkpoint?.role ?? role == role,
            role == .replica || conditions.replicaCheckpoints.contains(where: { $0 >= barrierLSN })
        else { return requestBarrier() }
        guard due == nil, inFlight == nil, now >= nextCheckpointAt else { return }
        (isFull, due) = (false, .checkpoint(Checkpoint(role: role, lsn: conditions.applied)))
    }

    /// The step to run now; nil while another one is in flight.
    public mutating func beginStep() -> Step? {
        guard inFlight == nil else { return nil }
        (inFlight, due) = (due, nil)
        return inFlight
    }

    public mutating func finishStep(succeeded: Bool, now: Instant) {
        switch inFlight {
        case .checkpoint(let completed):
            nextCheckpointAt = now + intervals.checkpoint
            if succeeded { checkpoint = completed } else { due = .barrier }
        case .barrier:
            nextCheckpointAt = max(nextCheckpointAt, now + intervals.quiet)
            if succeeded { (isFull, checkpoint) = (true, nil) } else { due = .barrier }
        case nil: break
        }
        inFlight = nil
    }

    private mutating func requestBarrier() { if !isFull, inFlight != .barrier { due = .barrier } }
}
