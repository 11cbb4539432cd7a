/// Decides how far ahead to read, with how many readers, and when to give up.
struct PrefetchPacing {
    private(set) var readers: Int = 4
    /// Whether the applier has made no progress for a while, as when it waits for a lock or runs DDL.
    var isStalled: Bool { stalledFor > .milliseconds(500) }
    /// Whether the applier has worked for a whole period in which the lookups hardly waited for the disk.
    private(set) var isUseless: Bool = false
    private(set) var hasHelped: Bool = false

    private let windowPagesMax: Int
    /// How fast the applier passes prefetched pages, as a moving average.
    private var pagesPerSecond: Double = 0
    private var stalledFor: Duration = .zero
    private var period: (length: Duration, diskSeconds: Double, hadQueue: Bool) = (.zero, 0, false)

    /// The window holds this much of the applier's work, which covers several polls and a slow statement.
    private static let leadSeconds: Double = 0.25
    private static let windowPagesRange: ClosedRange<Int> = 512...8_192
    private static let periodLength: Duration = .seconds(1)
    /// Prefetching is worth its processor time if it spares the applier this share of its time.
    private static let gainMin: Double = 0.1

    /// - Parameter oldPages: A new page is evicted after this many others were read. Half of them are left to the
    ///   server's clients.
    init(oldPages: Int) { windowPagesMax = max(16, min(oldPages / 2, Self.windowPagesRange.upperBound)) }

    var windowPages: Int {
        min(windowPagesMax, max(Self.windowPagesRange.lowerBound, Int(pagesPerSecond * Self.leadSeconds)))
    }

    /// Takes the results of one poll.
    ///
    /// - Parameters:
    ///   - diskSeconds: How long the lookups since the last poll have waited for the disk, in all.
    ///   - hasQueue: Whether lookups of the last poll are still waiting for a reader.
    mutating func record(
        _ progress: PrefetchWindow.Progress, diskSeconds: Double, hasQueue: Bool, readersMax: Int, elapsed: Duration
    ) {
        let seconds: Double = max(0.001, elapsed / .seconds(1))
        pagesPerSecond += (Double(progress.pages) / seconds - pagesPerSecond) * min(1, seconds / Self.leadSeconds)
        readers = min(readersMax, hasQueue ? readers * 2 : readers)
        stalledFor = progress.isMoving ? .zero : stalledFor + elapsed
        period.diskSeconds += diskSeconds
        period.hadQueue = period.hadQueue || hasQueue
        if progress.isMoving { period.length += elapsed }
        guard period.length >= Self.periodLength else { return }
        isUseless = period.diskSeconds < Self.gainMin * (period.length / .seconds(1))
        hasHelped = hasHelped || !isUseless
        if !period.hadQueue { readers = max(1, readers * 3 / 4) }
        period = (.zero, 0, false)
    }
}
