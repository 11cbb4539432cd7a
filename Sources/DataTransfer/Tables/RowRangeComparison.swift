import Platform

/// A cursor over tables, in primary key ranges whose size adapts so that one checksum takes about `target`.
package struct TableRangeIterator {
    /// The number of rows in the next range.
    package private(set) var rows: Int
    /// The part of the current table that has not been covered yet.
    package private(set) var remainder: TableChecksumQueries.Range
    private var tables: ArraySlice<TableChecksumQueries>
    private let limits: ClosedRange<Int>
    private let target: Duration

    package init(
        _ tables: [TableChecksumQueries], after: [String]? = nil, rows: Int, limits: ClosedRange<Int>, target: Duration
    ) {
        self.tables = tables[...]
        remainder = .init(after: after)
        self.rows = rows
        self.limits = limits
        self.target = target
    }

    /// The current table; nil at the end of the walk.
    package var table: TableChecksumQueries? { tables.first }

    package mutating func advance(past range: TableChecksumQueries.Range, took: Duration) {
        rows = took < target ? min(rows * 2, limits.upperBound) : max(limits.lowerBound, rows / 2)
        if range.through == nil { nextTable() } else { remainder.after = range.through }
    }

    package mutating func nextTable() { (tables, remainder) = (tables.dropFirst(), .init()) }

    /// Makes the next range smaller after a lock conflict. Returns false if it is a single row already.
    package mutating func shrink() -> Bool {
        defer { rows = max(1, rows / 4) }
        return rows > 1
    }
}

/// Compares key ranges of one table between this server and one other, both at the same transaction.
@NodeLoop
package protocol RowRangeComparison {
    /// How many parts of a range are worth checksumming in one round trip.
    var partsPerRound: Int { get }
    /// The start of `range`, with few enough rows to compare them one by one.
    func firstPart(of range: TableChecksumQueries.Range) async throws -> TableChecksumQueries.Range
    /// The parts whose checksums differ; nil if the other server did not answer.
    func differing(among parts: [TableChecksumQueries.Range]) async throws -> [TableChecksumQueries.Range]?
    /// The keys of the rows that differ in these parts; nil if they cannot be listed.
    func differingRows(in parts: [TableChecksumQueries.Range]) async throws -> [String]?
}

extension RowRangeComparison {
    /// Narrows a range whose checksums differ down to rows: first to parts, then to keys. Stops after about `limit` keys.
    package func locateDifferences(in range: TableChecksumQueries.Range, limit: Int) async throws -> [String] {
        let partsPerListing = 10
        var keys: [String] = []
        var remainder = Optional(range)
        while let round = remainder, keys.count < limit {
            var parts: [TableChecksumQueries.Range] = []
            while let rest = remainder, parts.count < partsPerRound {
                let part = try await firstPart(of: rest)
                parts.append(part)
                remainder = part.through == range.through ? nil : .init(after: part.through, through: range.through)
            }
            guard let differing = try await differing(among: parts) else { return keys + round.keys(found: nil) }
            for start in stride(from: 0, to: differing.count, by: partsPerListing) where keys.count < limit {
                let listed = Array(differing[start...].prefix(partsPerListing))
                keys += try await differingRows(in: listed) ?? listed.flatMap { $0.keys(found: nil) }
            }
        }
        return keys
    }
}
