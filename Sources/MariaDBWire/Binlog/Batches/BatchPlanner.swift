/// What the appliers of a replica channel can do, and what they have lately waited for.
public struct ApplierLoad: Sendable, Equatable {
    /// The number of parallel appliers; 0 if the channel has a single applier.
    public var threads: Int
    /// How many pages the server reads from disk for each transaction.
    public var pageReads: Double
    /// Whether every batch must wait for the earlier ones, because the keys have proved a poor hint.
    public var isSerial: Bool

    public init(threads: Int = 0, pageReads: Double = 0, isSerial: Bool = false) {
        self.threads = threads
        self.pageReads = pageReads
        self.isSerial = isSerial
    }
}

/// Decides where batches end, and which of them may run beside earlier ones. (decision 65)
///
/// Nothing here affects the result. MariaDB commits in order, and repeats a batch that has overtaken one it depends on.
struct BatchPlanner {
    var load: ApplierLoad
    /// Whether batches are small enough to be independent, so that the appliers' disk reads overlap.
    private(set) var overlapsReads: Bool = false
    /// The batch size at which about one batch in seven shares a row with another that is in flight.
    private var independentSize: Double = 16
    private var writers: RecentWriters = RecentWriters()
    /// The number of the last transaction. It wraps around, so only differences count.
    private var transaction: UInt32 = 0
    /// The sizes of the batches that may be in flight beside the open one, oldest first.
    private var earlierSizes: [Int] = []
    private var earlierTotal: Int = 0
    private var openSize: Int = 0
    private var sharesRows: Bool = false
    private var mustWait: Bool = false

    /// Each conflict shrinks ``independentSize`` by a tenth, and each other transaction adds a little.
    private static let shrinkShare: Double = 0.1
    private static let growthStep: Double = 0.016
    private static let sizes: ClosedRange<Double> = 0.1...Double(RowTransactionMerger.Limits.transactionsMax)
    /// A batch that reads fewer pages than this does not make up for its commit. Between the bounds, nothing changes.
    private static let pageReadsToOverlap: ClosedRange<Double> = 6...10
    /// Beyond these, a larger batch only delays the commit of its first transaction.
    private static let ample: (pageReads: Double, transactions: Double) = (128, 32)

    init(_ load: ApplierLoad) { self.load = load }

    /// Adds a transaction to the open batch.
    ///
    /// - Parameter mustWait: Whether it may start only after all earlier ones have committed.
    mutating func add(keys: [UInt64], mustWait: Bool) {
        defer { openSize += 1 }
        guard load.threads > 0 else { return }
        transaction &+= 1
        var nearest: Int = .max
        for key in keys {
            guard let distance = writers.record(key, writtenBy: transaction), distance > 0 else { continue }
            nearest = min(nearest, distance)
            if distance > openSize, distance <= openSize + earlierTotal { sharesRows = true }
        }
        self.mustWait = self.mustWait || mustWait
        // A row of a very recent transaction is probably in the same batch, where it does no harm.
        let isInFlight: Bool = Double(nearest) <= max(1, Double(load.threads) * independentSize)
        adapt(conflict: mustWait ? 1 : isInFlight ? min(1, Double(nearest) / independentSize) : 0)
    }

    /// - Parameter conflict: The probability that the transaction depends on another batch in flight.
    private mutating func adapt(conflict: Double) {
        let size: Double = independentSize * (1 - conflict * Self.shrinkShare) + (1 - conflict) * Self.growthStep
        independentSize = min(max(size, Self.sizes.lowerBound), Self.sizes.upperBound)
        let needed: Double = overlapsReads ? Self.pageReadsToOverlap.lowerBound : Self.pageReadsToOverlap.upperBound
        overlapsReads = !load.isSerial && independentSize >= 1 && independentSize * load.pageReads >= needed
    }

    /// A small batch ends with the transaction that shares a row. That one then comes to the row last, so it usually
    /// waits for the lock and is not rolled back.
    var isBatchComplete: Bool {
        guard overlapsReads else { return openSize >= RowTransactionMerger.Limits.transactionsMax }
        let ampleSize: Double = max(Self.ample.transactions, Self.ample.pageReads / load.pageReads)
        return sharesRows || mustWait || Double(openSize) >= min(independentSize, ampleSize).rounded()
    }

    /// Closes the open batch, and returns whether it may start before the earlier ones have committed.
    mutating func endBatch() -> Bool {
        // A small batch that is rolled back has at least read its pages. A large one would waste too much work.
        let isParallel: Bool = load.threads > 0 && !load.isSerial && !mustWait && (overlapsReads || !sharesRows)
        earlierSizes.append(openSize)
        earlierTotal += openSize
        while earlierSizes.count >= max(1, load.threads) { earlierTotal -= earlierSizes.removeFirst() }
        openSize = 0
        sharesRows = false
        mustWait = false
        return isParallel
    }
}

/// Remembers which transaction last wrote each key, in constant memory. A key can displace another one.
private struct RecentWriters {
    private var slots: [(tag: UInt32, transaction: UInt32)] = []

    private static let slotCount: Int = 1 << 16

    /// - Returns: How many transactions ago the key was last written; nil if that is not known.
    mutating func record(_ key: UInt64, writtenBy transaction: UInt32) -> Int? {
        if slots.isEmpty { slots = Array(repeating: (0, 0), count: Self.slotCount) }
        let index: Int = Int(truncatingIfNeeded: key) & (Self.slotCount - 1)
        let tag: UInt32 = UInt32(key >> 32) | 1
        let earlier: (tag: UInt32, transaction: UInt32) = exchange(&slots[index], with: (tag, transaction))
        return earlier.tag == tag ? Int(transaction &- earlier.transaction) : nil
    }
}
