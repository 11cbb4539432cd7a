import ClusterCore
import MariaDBWire
import Probes

/// Derives from the probes of the channel's node how the relay should shape its batches. (decision 65)
struct ApplierLoadEstimator {
    private struct Sample {
        let appliers: ApplierObservation
        let applied: LSN
        let time: Instant
    }

    private var threads: Int = 0
    /// Nil until something is measured.
    private var pageReads: Double?
    private var hasOutgrownPool: Bool = false
    private var serialUntil: Instant = .zero
    /// Where the current measurement began.
    private var start: Sample?

    private static let entriesMin: UInt64 = 256
    /// At a site that applies so little, most page reads are those of its own clients, or of DDL.
    private static let measurementMax: Duration = .seconds(30)
    /// The guess for a server that has had to evict pages from its buffer pool.
    private static let coldPageReads: Double = 4
    /// More page reads would not change the batches, and the estimate would take longer to fall.
    private static let pageReadsMax: Double = 16
    /// Conflicts that the keys show make the server repeat a few batches in a hundred.
    private static let retriedShareMax: Double = 0.25
    private static let retriesMin: UInt64 = 4
    private static let serialPause: Duration = .seconds(300)

    func load(at now: Instant) -> ApplierLoad {
        let guess: Double = hasOutgrownPool ? Self.coldPageReads : 0
        return ApplierLoad(threads: threads, pageReads: pageReads ?? guess, isSerial: now < serialUntil)
    }

    mutating func channelWillStart(on node: ApplierObservation, isParallel: Bool) {
        threads = isParallel ? node.usableThreads : 0
        hasOutgrownPool = node.evictedPages > 0
        start = nil
    }

    /// Makes each batch wait for the earlier ones for a while.
    mutating func suspendParallelApply(at now: Instant) { serialUntil = now + Self.serialPause }

    mutating func observe(_ node: ApplierObservation, applied: LSN, at now: Instant) {
        guard threads > 0 else { return }
        hasOutgrownPool = node.evictedPages > 0
        let sample: Sample = Sample(appliers: node, applied: applied, time: now)
        guard let start, now - start.time <= Self.measurementMax, applied >= start.applied,
            node.pageReads >= start.appliers.pageReads, node.groups >= start.appliers.groups,
            node.retriedGroups >= start.appliers.retriedGroups
        else {
            start = sample
            return
        }
        let entries: UInt64 = UInt64(applied - start.applied)
        guard entries >= Self.entriesMin else { return }
        self.start = sample
        // The estimate rises at once, because large batches on cold data cost far more than small ones on warm data.
        let measured: Double = min(
            Double(node.pageReads - start.appliers.pageReads) / Double(entries), Self.pageReadsMax)
        pageReads = max(measured, ((pageReads ?? measured) + measured) / 2)
        let retries: UInt64 = node.retriedGroups - start.appliers.retriedGroups
        if retries >= Self.retriesMin,
            Double(retries) > Double(node.groups - start.appliers.groups) * Self.retriedShareMax
        {
            suspendParallelApply(at: now)
        }
    }
}
