/// A transaction as the model knows it: who wrote it, and the GTID's sequence number. All are in one domain.
struct ModelTransaction {
    let server: Int
    let sequence: Int
    let statement: ModelStatement
}

/// A MariaDB server as far as the guarantee depends on it: a binlog, of which the engine has committed
/// a prefix, of which a crash keeps at least a prefix.
struct ModelDatabase {
    /// Of a transaction that the engine had not committed when the server was killed.
    enum Fate {
        /// It is cut from the binlog, with all that follow (MDEV-33465).
        case removed
        case kept
        /// It stays in the binlog, and its change is gone.
        case undone
    }

    private(set) var isRunning = false
    /// Transactions in the order of their sequence numbers, from 1.
    private(set) var binlog: [Int] = []
    /// How many of them are committed in the engine; the others wait for their ACK.
    private(set) var committed = 0
    /// How many the engine keeps in any crash. An ACKed commit may be lost.
    private(set) var durable = 0
    /// `gtid_slave_pos`: how many of them it had completed when it last applied one, or began to follow.
    private(set) var applied = 0
    /// Coordinates in its binlog count from here: a copy's binlog begins anew.
    private(set) var binlogStart = 0
    /// The last ACK since semi-sync was switched on. It counts for what is not written yet, too.
    private var answered = 0
    /// Transactions of the binlog whose changes the engine has lost.
    private(set) var undone: Set<Int> = []
    /// Transactions that could not be removed from the binlog, whether the log has them or not.
    private(set) var unremovable: Set<Int> = []
    private(set) var isReadOnly = true
    /// Semi-sync with AFTER_SYNC, without timeout, waiting also when nobody is attached.
    private(set) var holdsCommits = false
    /// The replica channel to the relay runs.
    var isFollowing = false
    /// Counts the processes, so that a late statement never reaches the next one.
    private(set) var process = 0

    /// Whether commits return without a sync. Only a checkpoint or a barrier then makes them durable.
    private(set) var skipsSyncs = false
    private(set) var checkpoint: ModelCheckpoint?
    /// Whether a power cut has cost it its binlog, and its position is not set yet.
    private(set) var isRecovering = false
    /// Whether it has the effect of a statement that is beyond its engine's position.
    private(set) var ranAhead = false

    var waiters: Int { binlog.count - committed }
    /// Clients may write, or commits may be waiting: somebody's primary.
    var isPrimary: Bool { !isReadOnly || holdsCommits }
    var isWritable: Bool { isRunning && !isReadOnly }

    mutating func write(_ transaction: Int) {
        binlog.append(transaction)
        if !holdsCommits || binlog.count <= answered { committed = binlog.count }
    }

    /// The replica threads apply what the relay served.
    mutating func apply(_ transaction: Int, flushed: Bool) {
        binlog.append(transaction)
        (committed, applied) = (binlog.count, binlog.count)
        if flushed, !skipsSyncs { durable = committed }
    }

    mutating func follow() { (isFollowing, applied) = (true, committed) }

    /// RESET MASTER: the binlog no longer names the last transactions.
    mutating func forgetOrphans(keeping count: Int) {
        binlog.removeLast(binlog.count - count)
        (binlogStart, committed, durable, applied, unremovable) = (count, count, count, count, [])
    }

    /// One ACK releases everything up to it.
    mutating func acknowledge(through sequence: Int, flushed: Bool) {
        answered = max(answered, sequence)
        committed = max(committed, min(sequence, binlog.count))
        if flushed, !skipsSyncs { durable = committed }
    }

    mutating func flush(through sequence: Int) { durable = max(durable, sequence) }

    /// Switching semi-sync off lets every waiter commit, as does killing it.
    mutating func setHoldsCommits(_ on: Bool) {
        if !holdsCommits { answered = 0 }
        holdsCommits = on
        if !on { releaseWaiters() }
    }
    mutating func releaseWaiters() { committed = binlog.count }
    mutating func setReadOnly(_ on: Bool) { isReadOnly = on }

    /// SIGKILL, or the machine's end. - Parameter survivors: chosen from 0 to the number of commits that may be lost.
    mutating func crash(survivors choose: (Int) -> Int) {
        guard isRunning else { return }
        isRunning = false
        isFollowing = false
        committed = durable + choose(committed - durable)
        durable = committed
        applied = min(applied, committed)
    }

    /// Starts as SLAVE.
    mutating func start(cutsTail: Bool = true, fate: (Int) -> Fate) {
        guard !isRunning else { return }
        isRunning = true
        process += 1
        if cutsTail {
            let end = binlog[committed...].firstIndex { id in
                let fate = fate(id)
                if fate == .undone { undone.insert(id) }
                if fate != .removed { unremovable.insert(id) }
                return fate == .removed
            }
            binlog.removeLast(binlog.count - (end ?? binlog.count))
        }
        committed = binlog.count
        durable = committed
        isReadOnly = true
        holdsCommits = false
        skipsSyncs = false
    }

    mutating func skipSyncs(after checkpoint: ModelCheckpoint) {
        (self.checkpoint, skipsSyncs, durable) = (checkpoint, true, committed)
    }

    /// The agent's barrier, or its sync of a server that it has seen exit.
    mutating func syncEachCommit() {
        guard checkpoint != nil, !isRecovering else { return }
        (checkpoint, skipsSyncs, durable) = (nil, false, committed)
    }

    /// Rolls back what the engine has not committed.
    mutating func discardBinlog(ranAhead: Bool) {
        binlog.removeLast(waiters)
        (isRecovering, self.ranAhead) = (true, ranAhead)
    }

    mutating func endRecovery() {
        forgetOrphans(keeping: committed)
        (checkpoint, isRecovering, ranAhead) = (nil, false, false)
    }

    /// It has the changes of everything in its binlog.
    mutating func regained() { undone = [] }

    /// A fresh copy of another's data.
    mutating func provision(_ transactions: [Int]) {
        isRunning = false
        isFollowing = false
        binlog = transactions
        binlogStart = transactions.count
        undone = []
        unremovable = []
        (checkpoint, isRecovering, ranAhead) = (nil, false, false)
        committed = transactions.count
        (durable, applied) = (committed, committed)
    }
}
