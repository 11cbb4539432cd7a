import ClusterCore
import DataTransfer
import MariaDBClient
import Replication

/// The statements that make one table of a fenced site equal to the primary site's. They wait in the scratch file until
/// all rows that they replace are exported.
struct StagedTable {
    let header: ResyncTableHeader
    let scratch: ResyncScratchFile

    private var deletions: String { "delete \(header.name.quoted)" }
    private var insertions: String { "insert \(header.name.quoted)" }
    private var checks: String { "check \(header.name.quoted)" }

    func delete(where conditions: [SQL]) throws {
        let statement: SQL = "DELETE FROM \(header.name.quoted) WHERE \(conditions.joined(separator: " OR "))"
        try scratch.append(Array(statement.text.utf8), to: deletions)
    }

    func insert(_ statement: [UInt8]) throws {
        try scratch.append(ResyncFrame.insert(statement).encoded(), to: insertions)
    }

    func expect(_ checksum: Int64, in range: ResyncKeyRange) throws {
        try scratch.append(ResyncFrame.checksums(range, [checksum]).encoded(), to: checks)
    }

    /// Writes the table, and checks a patched one. If that has failed, it is added to `distrusted`.
    func write(
        over own: FencedSiteSurvey.TableCopy?, with writer: SiteCopyWriter, _ session: SQLSession,
        distrusting distrusted: VolatileTables
    ) throws {
        guard header.method == .patch, let own else { return try write(with: writer, session) }
        var reason: String = "its checksums still differ"
        do {
            try write(with: writer, session)
            if try isEqual(own.table, own.session) { return }
        } catch let error as SQLError
            where error.kind == .server && !error.isTransactionConflict && !Self.nodeFailures.contains(error.errno)
        {
            reason = error.redactedMessage
        }
        distrusted.insert(own.table.name)
        throw DataTransferError(
            "cannot replace single rows of \(own.table.name), so it will be copied whole: \(reason)")
    }

    /// The errors of a node that leaves its cluster or shuts down.
    private static let nodeFailures: Set<UInt32> = [1047, 1053, 1317, 1927]

    /// All deletions come first, so that no new row meets an old one with the same unique key.
    ///
    /// - Parameter session: Has `foreign_key_checks` off, so that nothing cascades.
    private func write(with writer: SiteCopyWriter, _ session: SQLSession) throws {
        try scratch.forEach(in: deletions) { try session.query(unchecked: $0) }
        try scratch.forEach(in: insertions) { frame in
            guard case .insert(let statement) = try ResyncFrame(decoding: frame) else { return }
            try writer.write(header.isInnoDB ? .rows(statement) : .localRows(statement))
        }
        try writer.finishRows()
    }

    /// Whether each patched range has the primary site's checksum.
    private func isEqual(_ table: ResyncTable, _ session: SQLSession) throws -> Bool {
        var isEqual: Bool = true
        try scratch.forEach(in: checks) { frame in
            guard isEqual, case .checksums(let range, let expected) = try ResyncFrame(decoding: frame) else { return }
            isEqual = try table.checksums(of: range, count: 1, session) == expected
        }
        return isEqual
    }
}

/// Matches the primary site's rows in the buckets that differ with this site's, and stages those without a match.
final class ResyncRowMatcher {
    private let staged: StagedTable
    private let own: FencedSiteSurvey.TableCopy
    private let differences: RowDifferences
    private var buckets: ResyncBuckets?
    private var inserts: any RowStatementBuilder
    /// Which of a row's values ``inserts`` takes.
    private let positions: [Int]
    private var deletes: (conditions: [SQL], bytes: Int) = ([], 0)

    private var scratch: ResyncScratchFile { staged.scratch }
    private var isPatch: Bool { staged.header.method == .patch }

    private static let deleteRowsMax: Int = 500
    private static let deleteBytesMax: Int = 256 << 10

    init(_ staged: StagedTable, own: FencedSiteSurvey.TableCopy, differences: RowDifferences) throws {
        (self.staged, self.own, self.differences) = (staged, own, differences)
        (inserts, positions) = own.table.makeBuilder()
        try scratch.run("CREATE TABLE IF NOT EXISTS unmatched (digest INTEGER PRIMARY KEY, copies INTEGER)")
    }

    func begin(_ next: ResyncBuckets, total: Int64) throws {
        try finishBuckets()
        buckets = next
        if isPatch { try staged.expect(total, in: next.range) }
        try own.table.forEachRow(in: next, withValues: false, own.session) { row in
            try scratch.run(
                "INSERT INTO unmatched VALUES (?, 1) ON CONFLICT (digest) DO UPDATE SET copies = copies + 1",
                Self.key(of: row))
        }
    }

    func match(_ rows: [ResyncRow]) throws {
        for row in rows {
            guard row.values.count >= own.table.columns.count, positions.allSatisfy(row.values.indices.contains) else {
                throw ResyncFrame.unreadable
            }
            let isShared: Bool = try takeUnmatched(row)
            if isShared, isPatch { continue }
            if !isShared { try differences.add(primary: row, of: own.table) }
            inserts.add(positions.map { row.values[$0] })
            if inserts.isFull { try flush() }
        }
    }

    func finish() throws {
        try finishBuckets()
        try flush()
    }

    private func finishBuckets() throws {
        if let buckets = buckets.take(), try !scratch.run("SELECT 1 FROM unmatched WHERE copies > 0 LIMIT 1").isEmpty {
            try own.table.forEachRow(in: buckets, own.session) { row in
                guard try takeUnmatched(row) else { return }
                try differences.add(own: row, of: own.table)
                guard isPatch else { return }
                deletes.conditions.append(own.table.condition(for: row))
                deletes.bytes += row.values.reduce(0) { $0 + ($1?.count ?? 0) }
                if deletes.conditions.count >= Self.deleteRowsMax || deletes.bytes >= Self.deleteBytesMax {
                    try flush()
                }
            }
        }
        try scratch.run("DELETE FROM unmatched")
    }

    /// Counts off one of this site's rows with the same content; false if none is left.
    private func takeUnmatched(_ row: ResyncRow) throws -> Bool {
        try scratch.change(
            "UPDATE unmatched SET copies = copies - 1 WHERE digest = ? AND copies > 0", Self.key(of: row))
    }

    /// The digest itself would let a reader of the disk confirm a guess at the row.
    private static func key(of row: ResyncRow) -> SQLite.Value { .integer(Int64(row.digest.hashValue)) }

    private func flush() throws {
        if let statement = try inserts.take() { try staged.insert(statement) }
        if !deletes.conditions.isEmpty { try staged.delete(where: deletes.conditions) }
        deletes = ([], 0)
    }
}
