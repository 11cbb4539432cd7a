import DataTransfer
import MariaDBClient
import Synchronization

/// A part of a table that one session reads, while others read the rest.
struct ResyncTableSlice: Sendable {
    private final class Countdown: Sendable {
        let left: Mutex<Int>

        init(_ count: Int) { left = Mutex(count) }
    }

    let table: ResyncTable
    let keys: ResyncKeyRange
    /// The slice's place in the table.
    let number: Int
    /// Its share of the table's estimated size.
    let bytes: UInt64
    private let unfinished: Countdown

    /// Consecutive slices that cover all keys. There is at least one.
    static func all(of table: ResyncTable, bytes: UInt64, _ session: SQLSession) throws(SQLError) -> [ResyncTableSlice]
    {
        var bounds: [[[UInt8]]?] = []
        if table.isPatchable, let splitter = TableKeySplitter(table.definition) {
            let column: TableColumnDefinition = table.columns[table.key[0]]
            bounds = try splitter.bounds(
                slices: TableKeySplitter.sliceCount(forBytes: bytes), reading: column.exactValue,
                literal: column.literal(exactValue:), session
            ).map { [$0] }
        }
        let unfinished: Countdown = Countdown(bounds.count + 1)
        return zip([nil] + bounds, bounds + [nil]).enumerated().map { number, ends in
            ResyncTableSlice(
                table: table, keys: ResyncKeyRange(after: ends.0, through: ends.1), number: number,
                bytes: bytes / UInt64(bounds.count + 1), unfinished: unfinished)
        }
    }

    /// Records that this slice has been read, and returns whether all of the table's have.
    func finish() -> Bool {
        unfinished.left.withLock { left in
            left -= 1
            return left == 0
        }
    }
}
