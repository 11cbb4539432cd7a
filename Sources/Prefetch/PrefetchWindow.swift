import ClusterCore
import DequeModule

/// The stretch of the log between the applier and the prefetcher. Its rows are numbered in log order.
struct PrefetchWindow {
    /// What the applier has passed between two samples.
    struct Progress: Equatable {
        var isMoving: Bool = false
        var pages: Int = 0
    }

    private(set) var position: GTIDPosition
    /// How many rows have been taken from the log.
    private(set) var plannedRows: Int = 0
    /// How many rows the applier has changed. Inside a transaction this is an estimate, which can exceed
    /// ``plannedRows``.
    private(set) var appliedRows: Int
    /// The pages of the lookups that the applier has not reached.
    private(set) var pagesAhead: Int = 0
    private var transactions: Deque<(gtid: GTID, lastRow: Int)> = []
    private var lookups: Deque<(row: Int, pages: Int)> = []
    private var committedRows: Int = 0
    /// The server's count of changed rows at the last sample.
    private var changedRows: Int
    /// The share of that count that is the applier's progress. The server counts a partitioned table's rows twice, and
    /// also counts the temporary tables of its clients.
    private var applierShare: Double = 1
    private var changedSinceCommit: Int
    private var busySamplesSinceCommit: Int = 0

    /// A batch of a standby site has at most this many rows. Its commit corrects the estimate soon enough.
    private static let batchRowsMax: Int = 2_048
    /// Rows that need no lookup take no pages, so they have a limit of their own.
    private static let rowsAheadMax: Int = 16_384

    /// - Parameter rowsInFlight: How many rows of the next transaction the applier has changed already.
    init(_ sample: ApplierSample, rowsInFlight: Int) {
        (position, appliedRows) = (sample.position, rowsInFlight)
        (changedRows, changedSinceCommit) = (sample.changedRows, rowsInFlight)
    }

    /// Whether the applier's transaction has run for long enough to check the estimate by ``calibrate(rowsInFlight:)``.
    var needsCalibration: Bool { busySamplesSinceCommit >= 8 && changedSinceCommit > Self.batchRowsMax }
    var isEmpty: Bool { transactions.isEmpty }

    func isFull(pagesMax: Int) -> Bool { pagesAhead >= pagesMax || plannedRows - appliedRows >= Self.rowsAheadMax }

    /// Appends the next row of the log.
    ///
    /// - Returns: Whether the applier has yet to change it.
    mutating func appendRow(of gtid: GTID) -> Bool {
        plannedRows += 1
        if transactions.last?.gtid == gtid { transactions.removeLast() }
        transactions.append((gtid, plannedRows))
        return plannedRows > appliedRows
    }

    /// Counts the pages that are read for the last row.
    mutating func appendLookups(pages: Int) {
        guard pages > 0 else { return }
        lookups.append((plannedRows, pages))
        pagesAhead += pages
    }

    /// Each commit corrects the estimate, so rows that other sessions change mislead it only briefly.
    mutating func advance(to sample: ApplierSample) -> Progress {
        let changed: Int = max(0, sample.changedRows - exchange(&changedRows, with: sample.changedRows))
        var progress: Progress = Progress(isMoving: changed > 0 || sample.position != position)
        appliedRows += Int(Double(changed) * applierShare)
        changedSinceCommit += changed
        if changed > 0 { busySamplesSinceCommit += 1 }
        if sample.position != exchange(&position, with: sample.position) {
            while let first = transactions.first, position.covers(first.gtid) {
                committedRows = transactions.removeFirst().lastRow
            }
            // The next transaction began after the last sample.
            appliedRows = min(max(appliedRows, committedRows), committedRows + changed)
            (applierShare, changedSinceCommit, busySamplesSinceCommit) = (1, appliedRows - committedRows, 0)
        }
        while let first = lookups.first, first.row <= appliedRows { progress.pages += lookups.removeFirst().pages }
        pagesAhead -= progress.pages
        return progress
    }

    /// - Parameter rowsInFlight: InnoDB's count for the applier's transaction. Cascades make it too large, and it is 0
    ///   if the transaction has just ended.
    mutating func calibrate(rowsInFlight: Int) {
        busySamplesSinceCommit = 0
        guard rowsInFlight > 0 else { return }
        let rows: Int = min(rowsInFlight, changedSinceCommit)
        (appliedRows, applierShare) = (committedRows + rows, Double(rows) / Double(max(1, changedSinceCommit)))
    }
}
