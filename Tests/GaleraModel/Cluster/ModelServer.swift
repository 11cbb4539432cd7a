import ClusterCore
import ControlPlaneSupport
import Galera
import Platform
import Probes

/// A dump connection, as the server that it reads sees it.
@NodeLoop
protocol ModelBinlogReader: AnyObject {
    var isClosed: Bool { get }
    func send(_ transactions: [ModelTransaction])
    /// Ends the stream with error 1236, after all that was sent.
    func fail(_ message: String)
    func disconnect()
    /// Keeps the connection open, but sends nothing more.
    func stall()
}

extension ModelBinlogReader {
    /// Only an agent's capture is modelled with a stalled dump thread. A native replica reconnects.
    func stall() { disconnect() }
}

/// One run of `mariadbd` on a ``ModelGaleraNode``: the global variables and the statements that end with it.
@NodeLoop
package final class ModelServer {
    let process: ProcessClock
    package var isReadOnly: Bool { didSet { (startedReadOnly, wasEvictedWritable) = (nil, false) } }
    /// Whether the server was writable when it was evicted from its cluster, and no statement has set `read_only` since.
    package internal(set) var wasEvictedWritable: Bool = false
    package var runsEvents: Bool = false
    /// Whether a statement runs that restores the fence.
    var isGuarded: Bool = false
    var hasRestoredFence: Bool = false
    package var serverID: UInt32
    package var binlog: GaleraObservation.BinlogStatus = .open
    /// How long running writes hold up the fence of an expired lease timer.
    package var fenceDelay: Duration = .zero
    /// The value of `read_only` at the start; nil once a statement has set it.
    private(set) var startedReadOnly: Bool?
    /// A server opens its port only after it has first joined its cluster.
    var acceptsConnections: Bool = false
    private(set) var binlogReaders: [any ModelBinlogReader] = []
    var startPosition: RecoveredPosition?
    /// Whether the server lacks the GTID settings, so that it logs its cluster's writes in domain 0.
    package var lacksGTIDSettings: Bool
    /// `gtid_strict_mode`
    package internal(set) var hasStrictGTIDs: Bool
    private var timers: [LeaseTimer] = []

    init(_ options: ModelGaleraNode.Options, in world: ModelWorld) {
        process = ProcessClock(world.clock, ratePerMille: world.clockRatePerMille())
        isReadOnly = options.isReadOnly
        startedReadOnly = options.isReadOnly
        serverID = options.serverID
        lacksGTIDSettings = options.lacksGTIDSettings
        hasStrictGTIDs = options.hasStrictGTIDs
    }

    func exit() {
        process.kill()
        killBinlogReaders()
    }

    func attach(_ reader: any ModelBinlogReader, backlog: ModelDump) {
        reader.send(backlog.transactions)
        if backlog.endsAtTornEvent { return reader.fail(ModelDump.tornEvent) }
        binlogReaders = binlogReaders.filter { !$0.isClosed } + [reader]
    }

    package func killBinlogReaders() { for reader in exchange(&binlogReaders, with: []) { reader.disconnect() } }

    package func stallBinlogReaders() { for reader in binlogReaders { reader.stall() } }

    func fence() { (isReadOnly, runsEvents, isGuarded) = (true, false, true) }

    /// Runs `SET GLOBAL read_only = OFF` as another program would.
    package func liftFence() {
        isReadOnly = false
        process.schedule(after: .milliseconds(50)) { [self] in
            if isGuarded, !isReadOnly { (isReadOnly, hasRestoredFence) = (true, true) }
        }
    }

    // MARK: Lease timers

    var time: Duration { process.now - .zero }
    package var runningTimers: [LeaseTimer] { timers.filter { time < $0.issuedAt + $0.duration } }

    func start(_ timer: LeaseTimer) {
        timers = runningTimers + [timer]
        let expiry = ClusterCore.Instant.zero + timer.issuedAt + timer.duration
        process.schedule(at: expiry) { [self] in
            guard timer.fences, !runningTimers.contains(where: { $0.issuedAt > timer.issuedAt }) else { return }
            process.schedule(at: expiry + fenceDelay) { self.fence() }
        }
    }
}
