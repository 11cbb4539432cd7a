import APIModel
import ClusterCore
import MariaDBClient
import Platform

/// Moves `AUTO_INCREMENT` counters and sequences ahead, with statements that replicate and copy no table. Blocks.
struct CounterStatements {
    let session: SQLSession
    let clock: SystemClock = SystemClock()

    private static let gapMax: UInt64 = 1_000_000
    private static let gapMin: UInt64 = 1_000

    /// How many values to skip if `left` remain; nil if too few do. It never takes more than a hundredth of them.
    static func gap(left: UInt64) -> UInt64? { left / 100 < gapMin ? nil : min(gapMax, left / 100) }

    /// The largest value of an integer column; nil for another type.
    static func limit(ofType type: String) -> UInt64? {
        let sizes: [(name: String, bits: Int)] = [
            ("tinyint", 8), ("smallint", 16), ("mediumint", 24), ("int", 32), ("bigint", 64),
        ]
        return sizes.first { type.hasPrefix($0.name) }.map {
            UInt64.max >> (64 - $0.bits + (type.contains("unsigned") ? 0 : 1))
        }
    }

    private enum Outcome {
        case noCounter
        case raised(from: UInt64, to: UInt64)
        case skipped(String)
    }

    func raise(_ tables: [TableName], within limit: Duration) throws(SQLError) -> RaisedCounters {
        try session.query("SET SESSION lock_wait_timeout = 1")
        let deadline: ClusterCore.Instant = clock.now + limit
        var result: RaisedCounters = RaisedCounters()
        for (index, table) in tables.enumerated() {
            guard clock.now < deadline else {
                result.skipped.append("\(table) and \(tables.count - index - 1) less busy tables: time was up")
                break
            }
            do throws(SQLError) {
                switch try raise(table) {
                case .noCounter: break
                case .raised(let from, let to): result.raised.append(.init(name: "\(table)", from: from, to: to))
                case .skipped(let reason): result.skipped.append("\(table): \(reason)")
                }
            } catch {
                result.skipped.append("\(table): \(error.message)")
                if session.isLost { break }
            }
        }
        return result
    }

    private func raise(_ table: TableName) throws(SQLError) -> Outcome {
        let name: SQL = "\(identifier: table.schema).\(identifier: table.name)"
        let condition: SQL = "TABLE_SCHEMA = \(value: table.schema) AND TABLE_NAME = \(value: table.name)"
        guard
            let row = try session.query(
                "SELECT TABLE_TYPE, ENGINE, AUTO_INCREMENT FROM information_schema.TABLES WHERE \(condition)"
            ).rows.first
        else { return .noCounter }
        if row[0] == "SEQUENCE" { return try raiseSequence(name) }
        guard let next = row[2].flatMap({ UInt64($0) }) else { return .noCounter }
        guard row[1] == "InnoDB" else { return .skipped("its engine would copy the table") }
        let type: String? = try session.query(
            "SELECT COLUMN_TYPE FROM information_schema.COLUMNS WHERE \(condition) AND EXTRA LIKE '%auto_increment%'"
        ).scalar
        guard let limit = type.flatMap(Self.limit(ofType:)), let gap = Self.gap(left: limit - min(next, limit)) else {
            return .skipped("its column has too few values left")
        }
        try session.query("ALTER TABLE \(name) AUTO_INCREMENT = \(next + gap), ALGORITHM = INSTANT")
        return .raised(from: next, to: next + gap)
    }

    /// A Galera node refuses `ALTER SEQUENCE … RESTART`, but replicates `SETVAL`.
    private func raiseSequence(_ name: SQL) throws(SQLError) -> Outcome {
        let row: [UInt64?] =
            try session.query("SELECT next_not_cached_value, maximum_value, increment, cycle_option FROM \(name)")
            .rows.first?.map { $0.flatMap { UInt64($0) } } ?? []
        guard row.count == 4, let next = row[0], let limit = row[1], let increment = row[2], row[3] == 0 else {
            return .skipped("it cycles, or has negative values")
        }
        let step: UInt64 = max(1, increment)
        guard let gap = Self.gap(left: (limit - min(next, limit)) / step) else {
            return .skipped("it has too few values left")
        }
        try session.query("DO SETVAL(\(name), \(next + gap * step), 0)")
        return .raised(from: next, to: next + gap * step)
    }
}
