import ClusterCore
import MariaDBClient
import MariaDBWire

/// Turns the next row changes of the log into statements that read their pages. It leaves out the indexes whose pages
/// turn out to be in memory, such as one that only grows at its end.
struct PrefetchPlanner {
    /// What the lookups of one kind have cost lately.
    private struct History {
        /// A moving average. It starts as for a slow disk, so that a few lucky lookups decide nothing.
        var secondsPerLookup: Double = 0.001
        var lookups: Int = 0
    }

    private var cursor: PrefetchLogCursor
    private var catalog: PrefetchCatalog = PrefetchCatalog()
    private var history: [IndexLookup.Name: History] = [:]

    /// A reader fetches the pages of one statement in turn, so this bounds how long it holds a table open.
    private static let lookupsPerStatement: Int = 16
    private static let averagedLookups: Double = 128
    /// Of the lookups that seem needless, one statement's worth in this many still runs, to notice a change.
    private static let sampleRatio: Int = 16
    /// A call returns after this many steps, so that a long run of rows without lookups does not delay the next poll.
    private static let stepsMax: Int = 4_096
    private static let historyMax: Int = 65_536

    init(_ cursor: PrefetchLogCursor) { self.cursor = cursor }

    /// Extends the window to `pagesMax`, if the log has enough. Blocks.
    ///
    /// - Returns: The statements for the new rows, the most urgent first.
    mutating func fill(_ window: inout PrefetchWindow, upTo pagesMax: Int, _ session: SQLSession) throws
        -> [PrefetchStatement]
    {
        var statements: [PrefetchStatement] = []
        var open: [ObjectIdentifier: Int] = [:]
        for _ in 0..<Self.stepsMax {
            if window.isFull(pagesMax: pagesMax) { break }
            switch try cursor.step(after: window.position) {
            case .blocked: return statements
            case .definitionsChanged: catalog.forgetTables()
            case .rows(let changes, let gtid):
                for change in changes where window.appendRow(of: gtid) {
                    var pages: Int = 0
                    for key in try catalog.keys(for: change, session) where isWorthReading(key.lookup) {
                        guard let term = key.term else { continue }
                        let id: ObjectIdentifier = ObjectIdentifier(key.lookup)
                        let index: Int = open[id] ?? statements.count
                        if index == statements.count { statements.append(PrefetchStatement(key.lookup)) }
                        statements[index].append(term, pages: key.pages, row: window.plannedRows)
                        open[id] = statements[index].pages < Self.lookupsPerStatement ? index : nil
                        pages += key.pages
                    }
                    window.appendLookups(pages: pages)
                }
            }
        }
        return statements
    }

    mutating func learn(from outcomes: [PrefetchOutcome]) {
        if history.count > Self.historyMax { history = [:] }
        for outcome in outcomes {
            var known: History = history[outcome.lookup.name] ?? History()
            // A statement that fails is treated like one that gains nothing.
            let weight: Double = outcome.hasFailed ? 1 : min(1, Double(outcome.lookups) / Self.averagedLookups)
            known.secondsPerLookup += (outcome.seconds / Double(outcome.lookups) - known.secondsPerLookup) * weight
            history[outcome.lookup.name] = known
            if outcome.hasFailed { catalog.forget(outcome.lookup.name.table) }
        }
    }

    private mutating func isWorthReading(_ lookup: IndexLookup) -> Bool {
        guard var known = history[lookup.name], known.secondsPerLookup < PrefetchOutcome.diskSecondsMin else {
            return true
        }
        known.lookups += 1
        history[lookup.name] = known
        return known.lookups / Self.lookupsPerStatement % Self.sampleRatio == Self.sampleRatio - 1
    }
}
