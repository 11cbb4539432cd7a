import APIModel
import ClusterCore
import DataTransfer
import Foundation
import MariaDBClient
import Platform
import Replication
import Verification

/// Compares the rows of tables: checksums over ranges of their keys.
extension ReplicaVerification {
    func compareAll(only: String?, share: Double) async throws {
        let checks = MemberChecks(environment, driver, name: "verification")
        defer { checks.close() }
        try await checks.prepare()
        try await checks.clear()
        var found = false
        var batch = Batch()
        for range in try await plan(only, share: share, checks) {
            let differing = try await compareDefinitions([.tables(range)], share: share, checks)
            try await compareSequences(in: range, except: differing, share: share, checks)
            let tables = try await checks.read { session throws(SQLError) in
                try ComparedTable.find(in: range, session)
            }
            found = found || !tables.tables.isEmpty || !tables.unreadable.isEmpty
            for (table, reason) in tables.unreadable { driver.found(Damage(object: table, reason: reason)) }
            for note in tables.skipped { skip(note) }
            for table in tables.tables where !differing.allows(table) {
                skip("the rows of \(table.description), because its definition differs")
            }
            try await compare(tables.tables.filter(differing.allows), share: share, &batch, checks)
        }
        try await collect(&batch, checks)
        if let damage = damageReport(only: only) { throw AgentError(damage) }
        if let only, !found {
            throw AgentError(status.skipped.first ?? "there is no table \(only); write SCHEMA.TABLE")
        }
    }

    /// Describes the tables that members cannot read; nil if there are none. A follower detects its damage while it
    /// computes checksums.
    func damageReport(only: String?) -> String? {
        let lines = cluster.membership.members.flatMap { member in
            let objects = cluster.report(of: member.number)?.damaged ?? []
            return objects.filter { only == nil || $0 == only }.map { "\(member.id) cannot read \($0)" }
        }
        guard !lines.isEmpty else { return nil }
        return lines.joined(separator: "; ")
            + ". A member gets a copy automatically if another one is intact; see `wolfscale status`"
    }

    /// The number of tables that one `information_schema` query covers.
    private static let tablesMax = 1_000

    /// Compares accounts, routines and databases, and returns the ranges of tables to compare next.
    private func plan(_ only: String?, share: Double, _ checks: MemberChecks) async throws -> [TableRange] {
        if let only {
            guard let name = TableRange.Name(only) else {
                throw AgentError("there is no table \(only); write SCHEMA.TABLE")
            }
            return [TableRange(only: name)]
        }
        // Replicate unlogged account changes first, so that they are not reported as differences.
        await accounts.settle()
        let own = [AgentAccount.name, driver.server.administration.user]
        _ = try await compareDefinitions([.accounts(except: own), .routines, .databases], share: share, checks)
        let names = try await checks.read { session throws(SQLError) in try TableRange.names(session) }
        return TableRange.parts(of: names, size: Self.tablesMax)
    }

    /// Range checksums that are collected together, because each collection waits for all members to catch up.
    private struct Batch {
        let run = UUID().uuidString
        /// The checksummed ranges. Each checksum is stored under its range's index.
        var ranges: [(table: ComparedTable, range: ComparedTable.Range)] = []
    }

    private func collect(_ batch: inout Batch, _ checks: MemberChecks) async throws {
        guard !batch.ranges.isEmpty else { return }
        for (node, items) in try await differences(batch.run, checks) {
            let found = items.compactMap { Int($0) }.map { batch.ranges[$0] }
            for ranges in Dictionary(grouping: found, by: \.table.description).values {
                let table = ranges[0].table
                do { try await name(ranges.map(\.range), of: table, at: node, checks) } catch let error as SQLError {
                    guard Self.definitionChanged.contains(error.errno) else { throw error }
                    skip(changed: table)
                }
            }
        }
        batch = Batch()
    }

    private func compare(
        _ tables: [ComparedTable], share: Double, _ batch: inout Batch, _ checks: MemberChecks
    ) async throws {
        var rest = tables[...]
        while let first = rest.first {
            try Task.checkCancellation()
            status.table = first.description
            let begin = ContinuousClock.now
            let ends: [[String]?]
            do { ends = try await sumBeginnings(of: rest.prefix(Self.tablesTogetherMax), batch, checks) } catch {
                guard Self.isAboutOneTable(error) || error.isDamage else { throw error }
                // Clients hold locks there or have changed the table, or one of the tables is damaged.
                try await compare(first, after: nil, rows: Self.rowsMin, share: share, &batch, checks)
                rest = rest.dropFirst()
                status.tables += 1
                continue
            }
            let done = rest.prefix(ends.count)
            rest = rest.dropFirst(ends.count)
            for (table, end) in zip(done, ends) {
                batch.ranges.append((table, ComparedTable.Range(through: end)))
            }
            if share < 1 { try await Task.sleep(for: (ContinuousClock.now - begin) * (1 / share - 1)) }
            for (table, end) in zip(done, ends) {
                if let end {
                    status.table = table.description
                    try await compare(table, after: end, rows: Self.rowsFirst, share: share, &batch, checks)
                }
                status.tables += 1
            }
            if batch.ranges.count >= Self.itemsMax { try await collect(&batch, checks) }
        }
    }

    private nonisolated static let rowsFirst = 1_000
    private static let rowsMin = 250
    private static let tablesTogetherMax = 50

    /// Checksums the first rows of several tables in one transaction, because most tables are small and each commit
    /// waits for the quorum.
    ///
    /// - Returns: The range covered in each table that there was time for.
    private func sumBeginnings(
        of tables: ArraySlice<ComparedTable>, _ batch: Batch, _ checks: MemberChecks
    ) async throws(SQLError) -> [[String]?] {
        let (run, first, target) = (batch.run, batch.ranges.count, Self.statementTarget)
        return try await checks.write { session throws(SQLError) in
            let begin = ContinuousClock.now
            var ends: [[String]?] = []
            try session.query("START TRANSACTION")
            do throws(SQLError) {
                for table in tables where ends.isEmpty || ContinuousClock.now - begin < target / 2 {
                    ends.append(try table.sum(after: nil, rows: Self.rowsFirst, run, first + ends.count, session))
                }
                try session.query("COMMIT")
            } catch {
                if !session.isLost { try session.query("ROLLBACK") }
                throw error
            }
            return ends
        }
    }

    private func compare(
        _ table: ComparedTable, after start: [String]?, rows first: Int, share: Double, _ batch: inout Batch,
        _ checks: MemberChecks
    ) async throws {
        var (after, rows) = (start, first)
        while true {
            try Task.checkCancellation()
            let begin = ContinuousClock.now
            let (start, count, run, item) = (after, rows, batch.run, batch.ranges.count)
            let through: [String]?
            do {
                through = try await checks.write { session throws(SQLError) in
                    try table.sum(after: start, rows: count, run, item, session)
                }
            } catch {
                if error.isDamage { return driver.found(Damage(object: table.description, reason: error.message)) }
                guard Self.isAboutOneTable(error) else { throw error }
                if Self.definitionChanged.contains(error.errno) { return skip(changed: table) }
                guard rows > 1 else { return skip("\(table.description): a client holds a lock on its rows") }
                rows = max(1, rows / 4)
                continue
            }
            batch.ranges.append((table, ComparedTable.Range(after: after, through: through)))
            after = through
            let took = ContinuousClock.now - begin
            rows = took < Self.statementTarget ? min(rows * 2, 100_000) : max(100, rows / 2)
            if batch.ranges.count >= Self.itemsMax { try await collect(&batch, checks) }
            if through == nil { return }
            if share < 1 { try await Task.sleep(for: took * (1 / share - 1)) }
        }
    }

    /// Which results differ, by member. A member that does not answer is missing.
    private func differences(_ run: String, _ checks: MemberChecks) async throws -> [String: [String]] {
        let answers = try await checks.answers(run)
        note(absent: answers.absent)
        return answers.differing
    }

    /// Finds the keys of the rows that differ: first smaller ranges, then their rows.
    private func name(
        _ ranges: [ComparedTable.Range], of table: ComparedTable, at id: String, _ checks: MemberChecks
    ) async throws {
        var keys: [String] = []
        for range in ranges where keys.count < Self.keysMax {
            let run = UUID().uuidString
            let parts = try await split(range, of: table, run, checks)
            guard let items = try await differences(run, checks)[id] else {
                keys += range.keys(found: nil)
                continue
            }
            var rest = items.compactMap { Int($0) }.map { parts[$0] }[...]
            while !rest.isEmpty, keys.count < Self.keysMax {
                let (run, some) = (UUID().uuidString, rest.prefix(Self.partsMax))
                rest = rest.dropFirst(Self.partsMax)
                try await checks.begin(run)
                for part in some {
                    try await checks.write { session throws(SQLError) in
                        _ = try session.query(table.rows(of: part, run: run))
                    }
                }
                keys += try await differences(run, checks)[id] ?? some.flatMap { $0.keys(found: nil) }
            }
        }
        // A difference that is gone by now was none.
        guard !keys.isEmpty else { return }
        if let index = status.differences.firstIndex(where: { $0.node == id && $0.table == table.description }) {
            keys = status.differences.remove(at: index).keys + keys
        }
        guard status.differences.count < Self.listedMax else { return skip("more tables differ than are listed") }
        status.differences.append(
            VerificationStatus.Difference(node: id, table: table.description, keys: Array(keys.prefix(Self.keysMax))))
    }

    private func split(
        _ range: ComparedTable.Range, of table: ComparedTable, _ run: String, _ checks: MemberChecks
    ) async throws -> [ComparedTable.Range] {
        var parts: [ComparedTable.Range] = []
        var after = range.after
        while true {
            let (start, item) = (after, parts.count)
            let part = try await checks.write { session throws(SQLError) in
                let next = ComparedTable.Range(after: start, through: range.through)
                let end = try session.query(table.boundary(of: next, rows: Self.rowsListedMax)).rows.first?.compactMap {
                    $0
                }
                let part = ComparedTable.Range(after: start, through: end ?? range.through)
                try session.query(table.checksum(of: part, run: run, item: "\(item)"))
                return (range: part, isLast: end == nil)
            }
            parts.append(part.range)
            if part.isLast { return parts }
            after = part.range.through
        }
    }

    private nonisolated static let rowsListedMax = 1_000
    /// The rows of so many parts are listed together.
    private static let partsMax = 10

    nonisolated static func isAboutOneTable(_ error: SQLError) -> Bool {
        definitionChanged.contains(error.errno) || error.errno == 1205 || error.errno == 1213
    }

    /// The errors after concurrent DDL: unknown schema, column, table or key, or a table that is newer than the
    /// transaction.
    private nonisolated static let definitionChanged: Set<UInt32> = [1049, 1054, 1146, 1176, 1412]

    private func skip(changed table: ComparedTable) {
        skip("\(table.description): it was changed during the comparison")
    }
}

extension ComparedTable {
    /// Stores the checksum of the next rows.
    /// - Returns: the last key; nil at the table's end.
    fileprivate func sum(
        after start: [String]?, rows: Int, _ run: String, _ item: Int, _ session: SQLSession
    ) throws(SQLError) -> [String]? {
        let end = try session.query(boundary(of: Range(after: start), rows: rows)).rows.first?.compactMap { $0 }
        try session.query(checksum(of: Range(after: start, through: end), run: run, item: "\(item)"))
        return end
    }
}
