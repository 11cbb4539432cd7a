import ClusterCore
import Platform
import Reconciler

/// A node's database, and what its agent keeps of it.
@NodeLoop
final class DatabaseAgent {
    let index: Int
    var database = ModelDatabase()
    /// A commit went through because somebody killed a waiter: what follows is no fault of the agent's.
    var isTainted = false
    /// Through here no crash takes away the changes of what its binlog names. It outlives the agent's process.
    private(set) var proven = 0

    // The state of the agent's process, which a crash loses.
    private(set) var backend: SimulatedBackend<DatabaseWorld>?
    var gate = DatabaseAgent.newGate
    var capture: Capture?
    /// Counts the capture's connections.
    var connections = 0
    /// An adopted primary may wait for the answer to what an earlier process of the agent has read.
    var owesAcknowledgement = false
    /// Whether the database may lack changes of transactions that its binlog names.
    var mayLackChanges = true
    /// What the last inspection found.
    var doubt = DataIntegrityRisk.unusable
    var isTrusted = false
    var durability = DurabilityMachine()
    /// The last entry that the agent has seen its database apply.
    var applied = LSN.zero
    /// What the other members last heard of ``durability``.
    var reportedCheckpoint: LSN?
    /// Since when the database has been writable though its agent does not lead its term.
    var servesInVainSince: UInt64?

    struct Capture {
        let connection: Int
        /// The next transaction to read from the binlog, by its place.
        var next: Int
        var isReading = false
        /// For the next batch.
        var gathered: [Int] = []
    }

    private static var newGate: SemiSyncCommitGate { SemiSyncCommitGate(holdsCommits: true, batchEntriesMax: 5) }

    init(index: Int) { self.index = index }

    var state: DatabaseRoleState { backend?.reconciler.machine.state ?? .starting }
    func handle(_ event: DatabaseRoleInput) { backend?.reconciler.handle(event) }

    func start(in world: DatabaseWorld) {
        backend?.crash()
        backend = SimulatedBackend(DatabaseRoleMachine(), in: world, at: index)
        gate = Self.newGate
        capture = nil
        owesAcknowledgement = false
        mayLackChanges = true
        servesInVainSince = nil
        (durability, applied) = (DurabilityMachine(), .zero)
        isTrusted = false
    }

    func prove() { if !mayLackChanges { proven = database.durable } }
    /// The database is a copy.
    func wasReplaced() { (proven, isTrusted) = (database.binlog.count, false) }

    /// The capture's connection ends.
    func disconnect() {
        capture = nil
        gate.disconnect()
    }

    /// The database is no primary any more.
    func detach(forgets: Bool = true) {
        capture = nil
        if forgets { gate.detach() } else { gate.disconnect() }
    }
}
