import ClusterCore

/// Mistakes that an agent could make with the lease. The simulation must find each.
enum LeaseSabotage: String, CaseIterable, Sendable {
    /// Makes its site writable without waiting for the previous site's lease.
    case skipsTheWait
    /// Lets the node count the lease from the statement's arrival.
    case countsFromArrival
    /// Makes a node writable although no statement is there to fence it again.
    case opensUnguarded
    /// Extends the lease for a restart that no majority has recorded.
    case extendsUnannounced
}

/// A Galera node with the statements of `GaleraFencingWatchdog`. Times are in the node's own clock.
struct LeasedNode {
    enum Command {
        case arm(issuedAt: Instant, lasts: Duration)
        case makeWritable
        case fence
    }

    let clock: SimulatedClock
    var isWritable = false
    /// Statements on their way from the agent, with the true time of their arrival.
    var inbox: [(arrival: UInt64, command: Command)] = []
    private var statements: [(issuedAt: Instant, expiry: Instant)] = []
    /// When a statement that waits for running writes will have stopped them.
    private var fencedAt: Instant?

    init(clock: SimulatedClock) { self.clock = clock }

    mutating func advance(to time: UInt64, fencingDelay: Duration, _ sabotage: LeaseSabotage?) {
        let now = clock.local(time)
        for statement in statements where statement.expiry <= now {
            if statements.contains(where: { $0.issuedAt > statement.issuedAt && $0.expiry > now }) { continue }
            fencedAt = fencedAt ?? now + fencingDelay
        }
        statements.removeAll { $0.expiry <= now }
        if let fencedAt, fencedAt <= now { (isWritable, self.fencedAt) = (false, nil) }
        while let next = inbox.first, next.arrival <= time {
            switch inbox.removeFirst().command {
            case .arm(let issuedAt, let lasts):
                statements.append((issuedAt, (sabotage == .countsFromArrival ? now : issuedAt) + lasts))
            case .makeWritable:
                if statements.contains(where: { $0.expiry > now }) || sabotage == .opensUnguarded { isWritable = true }
            case .fence: isWritable = false
            }
        }
    }
}

/// An agent, or the witness: the production ``Raft`` and ``SiteWriteLease``, on a disk that never lags.
struct LeaseAgent {
    let number: NodeNumber
    let clock: SimulatedClock
    var raft: Raft
    var lease: SiteWriteLease
    /// Each batch is one entry.
    var log: [LogBatchDescriptor] = []
    /// Empty at the witness.
    var nodes: [LeasedNode]
    var renewedAt = Instant.zero
    var startedAt = Instant.zero
    var hasCampaigned = false
    /// True times. A stopped agent loses its messages; a paused one gets them late.
    var stoppedUntil: UInt64?
    var pausedUntil: UInt64 = 0
    /// A planned switchover or a clean stop that is in progress, and the true time at which it is given up.
    var plan: (kind: Plan, until: UInt64)?

    enum Plan { case switchover, restart }

    func isRunning(at time: UInt64) -> Bool { stoppedUntil == nil && time >= pausedUntil }
}
