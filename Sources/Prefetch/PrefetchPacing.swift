/// Decides how far ahead to read, with how many readers, and when to give up.
struct PrefetchPacing {
    private(set) var readers: Int = 4
    /// Whether the applier has made no progress for a while, as when it waits for a lock or runs DDL.
    var isIdle: Bool { stalledFor > .seconds(2) }
    /// Whether the applier has worked for a whole period in which the lookups hardly waited for the disk.
    private(set) var isUseless: Bool = false
    private(set) var hasHelped: Bool = false

    private let oldPages: Int
    /// How fast the applier passes prefetched pages. It falls slowly, so that a stall does not shrink the window.
    private var pagesPerSecond: Double = 0
    /// The share of the window's pages that are not in memory yet, as a moving average.
    private var missRatio: Double = 1
    private var stalledFor: Duration = .zero
    private var period: (length: Duration, diskSeconds: Double, hadQueue: Bool) = (.zero, 0, false)

    /// The window holds this much of the applier's work, which covers several polls and a slow statement.
    private static let leadSeconds: Double = 0.5
    private static let windowPagesRange: ClosedRange<Int> = 1_024...8_192
    private static let periodLength: Duration = .seconds(1)
    /// Prefetching is worth its processor time if it spares the applier this share of its time.
    private static let gainMin: Double = 0.1

    /// - Parameter oldPages: A new page is evicted after this many others were read.
    init(oldPages: Int) { self.oldPages = oldPages }

    /// The pages that are read for the window take at most a quarter of ``oldPages``. A lookup that finds its page in
    /// memory does not renew it, so the longer the lead, the more such pages are evicted before the applier uses them.
    var windowPages: Int {
        let wanted: Int = max(Self.windowPagesRange.lowerBound, Int(pagesPerSecond * Self.leadSeconds))
        return max(16, min(wanted, Self.windowPagesRange.upperBound, Int(Double(oldPages / 4) / max(0.25, missRatio))))
    }

    /// The window is topped up in eighths, which keeps the readers evenly busy. A poll costs the server about 1 ms.
    var pollInterval: Duration {
        let windowSeconds: Double = Double(windowPages) / max(1, pagesPerSecond)
        return .seconds(min(max(windowSeconds / 8, 0.025), 0.1))
    }

    /// Takes the results of one poll.
    mutating func record(
        _ progress: PrefetchWindow.Progress, _ report: PrefetchReport, readersMax: Int, elapsed: Duration
    ) {
        let seconds: Double = max(0.001, elapsed / .seconds(1))
        let change: Double = Double(progress.pages) / seconds - pagesPerSecond
        pagesPerSecond += change * min(1, seconds / (change > 0 ? 0.2 : 2))
        for outcome in report.outcomes where outcome.pagesRead > 0 {
            missRatio += (Double(outcome.pagesRead) / Double(outcome.pages) - missRatio) / 32
        }
        readers = min(readersMax, report.hasQueue ? readers * 2 : readers)
        stalledFor = progress.isMoving ? .zero : stalledFor + elapsed
        period.diskSeconds += report.outcomes.reduce(0) { $0 + $1.diskSeconds }
        period.hadQueue = period.hadQueue || report.hasQueue
        if progress.isMoving { period.length += elapsed }
        guard period.length >= Self.periodLength else { return }
        isUseless = period.diskSeconds < Self.gainMin * (period.length / .seconds(1))
        hasHelped = hasHelped || !isUseless
        if !period.hadQueue { readers = max(1, readers * 3 / 4) }
        period = (.zero, 0, false)
    }
}
