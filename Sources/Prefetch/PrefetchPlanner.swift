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
    /// By ``IndexLookup/id``.
    private var history: [Int: History] = [:]
    /// The statements that have room for more keys, by ``IndexLookup/id``.
    private var unfinished: [Int: PrefetchStatement] = [:]
    /// Hashes of the last keys, in two generations. A transaction often changes a row and then refers to it.
    private var recentKeys: (new: Set<Int>, old: Set<Int>) = ([], [])

    /// A reader fetches the pages of one statement in turn, so this bounds how long it holds a table open.
    private static let lookupsPerStatement: Int = 32
    private static let averagedLookups: Double = 128
    /// Of the lookups that seem needless, one statement's worth in this many still runs, to notice a change.
    private static let sampleRatio: Int = 16
    /// A call returns after this many steps, so that a long run of rows without lookups does not delay the next poll.
    private static let stepsMax: Int = 4_096
    private static let recentKeysMax: Int = 256
    private static let historyMax: Int = 65_536

    init(_ cursor: PrefetchLogCursor) { self.cursor = cursor }

    /// Extends the window to `pagesMax`, if the log has enough. Blocks.
    ///
    /// - Returns: The statements that are due, the most urgent first.
    mutating func fill(_ window: inout PrefetchWindow, upTo pagesMax: Int, _ session: SQLSession) throws
        -> [PrefetchStatement]
    {
        var due: [PrefetchStatement] = []
        steps: for _ in 0..<Self.stepsMax {
            if window.isFull(pagesMax: pagesMax) { break }
            switch try cursor.step(after: window.position) {
            case .blocked: break steps
            case .definitionsChanged:
                catalog.forgetTables()
                unfinished = [:]
            case .rows(let changes, let gtid):
                for change in changes where window.appendRow(of: gtid) {
                    for key in try catalog.keys(for: change, session) where isWorthReading(key.lookup) {
                        guard let term = key.term, isNew(term, key.lookup) else { continue }
                        window.appendLookups(pages: key.pages)
                        if let full = add(term, key, row: window.plannedRows) { due.append(full) }
                    }
                }
            }
        }
        // Full statements cost the server less. Only those in the far third of a full window can wait for more keys.
        let patience: Int = window.isFull(pagesMax: pagesMax) ? (window.plannedRows - window.appliedRows) / 3 : 0
        for (id, statement) in unfinished where statement.firstRow <= window.plannedRows - patience {
            due.append(statement)
            unfinished[id] = nil
        }
        return due.sorted { $0.firstRow < $1.firstRow }
    }

    /// - Returns: The key's statement, if that is full now.
    private mutating func add(_ term: SQL, _ key: PrefetchKey, row: Int) -> PrefetchStatement? {
        var statement: PrefetchStatement =
            unfinished.removeValue(forKey: key.lookup.id) ?? PrefetchStatement(key.lookup)
        statement.append(term, pages: key.pages, row: row)
        guard statement.pages < Self.lookupsPerStatement else { return statement }
        unfinished[key.lookup.id] = statement
        return nil
    }

    private mutating func isNew(_ term: SQL, _ lookup: IndexLookup) -> Bool {
        if recentKeys.new.count >= Self.recentKeysMax { recentKeys = ([], recentKeys.new) }
        let hash: Int = term.hashValue ^ lookup.sourceID
        return !recentKeys.old.contains(hash) && recentKeys.new.insert(hash).inserted
    }

    mutating func learn(from outcomes: [PrefetchOutcome]) {
        if history.count > Self.historyMax { history = [:] }
        for outcome in outcomes {
            var known: History = history[outcome.lookup.id] ?? History()
            // A statement that fails is treated like one that gains nothing.
            let weight: Double = outcome.hasFailed ? 1 : min(1, Double(outcome.lookups) / Self.averagedLookups)
            known.secondsPerLookup += (outcome.seconds / Double(outcome.lookups) - known.secondsPerLookup) * weight
            history[outcome.lookup.id] = known
            if outcome.hasFailed { catalog.forget(outcome.lookup.name.table) }
        }
    }

    private mutating func isWorthReading(_ lookup: IndexLookup) -> Bool {
        guard var known = history[lookup.id], known.secondsPerLookup < PrefetchOutcome.diskSecondsMin else {
            return true
        }
        known.lookups += 1
        history[lookup.id] = known
        return known.lookups / Self.lookupsPerStatement % Self.sampleRatio == Self.sampleRatio - 1
    }
}
