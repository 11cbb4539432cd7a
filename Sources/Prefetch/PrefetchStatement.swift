import Glibc
import MariaDBClient

/// One statement that reads the pages for several keys of one index.
struct PrefetchStatement: Sendable {
    let lookup: IndexLookup
    private(set) var terms: [SQL] = []
    private(set) var pages: Int = 0
    /// The numbers of the first and the last row that need these pages, as ``PrefetchWindow`` counts.
    private(set) var firstRow: Int = .max
    private(set) var lastRow: Int = 0

    /// The errors for a table, and for a column.
    private static let accessDenied: Set<UInt32> = [1142, 1143]

    init(_ lookup: IndexLookup) { self.lookup = lookup }

    mutating func append(_ term: SQL, pages: Int, row: Int) {
        terms.append(term)
        self.pages += pages
        (firstRow, lastRow) = (min(firstRow, row), row)
    }

    /// `ANALYZE` runs the query, and returns its cost in place of its rows. The limit ends a scan, should the optimizer
    /// choose one.
    var sql: SQL {
        """
        /* wolfscale prefetch */ ANALYZE FORMAT=JSON SELECT \(lookup.source) \
        WHERE \(lookup.condition(for: terms)) LIMIT ROWS EXAMINED \(terms.count * lookup.rowsMax + 2)
        """
    }

    /// Blocks. Throws only if the session is lost; an error of the statement is part of the outcome.
    func run(_ session: SQLSession) throws(SQLError) -> PrefetchOutcome {
        var outcome: PrefetchOutcome = PrefetchOutcome(lookup: lookup, lookups: terms.count, pages: pages)
        do throws(SQLError) { outcome.read(analysis: try session.query(sql).scalar ?? "") } catch {
            guard error.kind == .server else { throw error }
            // A table that is locked, or a statement that DDL has aborted, says nothing about the next lookup.
            outcome.wasBlocked = error.isTransactionConflict
            outcome.hasFailed = !outcome.wasBlocked
            if Self.accessDenied.contains(error.errno) { outcome.denial = error.message }
        }
        return outcome
    }
}

/// What one ``PrefetchStatement`` has cost the server.
struct PrefetchOutcome: Sendable {
    let lookup: IndexLookup
    let lookups: Int
    /// The estimate that the window has counted.
    let pages: Int
    var seconds: Double = 0
    /// Servers before MariaDB 10.6.15 and 10.11.5 do not report this.
    var pagesRead: Int = 0
    var hasFailed: Bool = false
    var wasBlocked: Bool = false
    /// The server's message, if the account lacks a privilege.
    var denial: String?

    /// A lookup in memory takes about 0.01 ms, and a read from a local SSD 0.1 ms.
    static let diskSecondsMin: Double = 0.000_05
    /// What a statement costs apart from its lookups.
    private static let overheadSeconds: Double = 0.000_1

    var diskSeconds: Double { seconds >= Self.diskSecondsMin * Double(lookups) ? seconds : 0 }

    /// Takes the time of the page reads. Where the server does not report it, the query's whole time stands in, although
    /// that includes waiting for a processor. Key values come later in the text, and have escaped quotes.
    mutating func read(analysis: String) {
        analysis.withCString { text in
            func number(_ field: String, in section: String) -> Double? {
                let label: String = "\"\(field)\": "
                guard let start = strstr(text, "\"\(section)\": "), let found = strstr(start, label) else { return nil }
                let number: Double = strtod(found + label.utf8.count, nil)
                return (0...1e9).contains(number) ? number : nil
            }
            if number("pages_accessed", in: "r_engine_stats") != nil {
                pagesRead = Int(number("pages_read_count", in: "r_engine_stats") ?? 0)
                seconds = (number("pages_read_time_ms", in: "r_engine_stats") ?? 0) / 1_000
            } else {
                let times: [Double] = ["query_optimization", "query_block"].compactMap {
                    number("r_total_time_ms", in: $0)
                }
                seconds = max(0, times.reduce(0, +) / 1_000 - Self.overheadSeconds)
            }
        }
    }
}
