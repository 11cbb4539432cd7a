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
    func compareAll(only: String?) async throws {
        let checks = ReplicatedChecksums(driver, name: "verification")
        defer { checks.close() }
        checks.onAbsent = { [verifier] id in verifier.skip("\(id) was offline or too far behind") }
        try await checks.prepare()
        try await checks.clear()
        var found = false
        var batch = ChecksumBatch()
        for range in try await plan(only, checks) {
            let differing = try await compareDefinitions([.tables(range)], checks)
            try await compareSequences(in: range, except: differing, checks)
            let tables = try await checks.runner.run { session throws(SQLError) in
                try TableChecksumQueries.find(in: range, session)
            }
            found = found || !tables.tables.isEmpty || !tables.unreadable.isEmpty
            for (table, reason) in tables.unreadable {
                driver.health.found(CorruptTableOrFile(object: table, reason: reason))
            }
            let comparable: [TableChecksumQueries] = verifier.comparableTables(in: tables, except: differing)
            try await compare(comparable.filter(\.hasKey), &batch, checks)
            for table in comparable where !table.hasKey { try await compare(keyless: table) }
        }
        try await collect(&batch, checks)
        if let damage = damageReport(only: only) { throw AgentError(damage) }
        if let only, !found { throw DataVerificationRunner.noTable(only, reason: status.skipped.first) }
    }

    private func compare(keyless table: TableChecksumQueries) async throws {
        verifier.status.table = table.description
        let begun: ClusterCore.Instant = clock.now
        for (id, result) in try await KeylessTableComparison(driver: driver, table: table).run().sorted(by: {
            $0.key < $1.key
        }) {
            switch result {
            case .success(let isEqual): if !isEqual { verifier.recordDifference(in: table, at: id) }
            case .failure(let error as SQLError) where error.isDamage:
                driver.health.found(CorruptTableOrFile(object: table.description, reason: error.message))
            case .failure(is ComparisonRefused):
                verifier.skip("tables without a key at \(id), which runs an earlier release")
            case .failure(let error): verifier.skip("\(table.description) at \(id): \(error)")
            }
        }
        verifier.status.tables += 1
        // A scan cannot be split, and the pause after a long one would delay the other tables by days.
        try await throttle(after: min(clock.now - begun, .seconds(2)))
    }

    /// Describes the tables that members cannot read; nil if none. Followers find damage as they compute checksums.
    func damageReport(only: String?) -> String? {
        let lines = cluster.membership.members.flatMap { member in
            let objects = cluster.report(of: member.number)?.damaged ?? []
            return objects.filter { only == nil || $0.exact == only?.exact }.map { "\(member.id) cannot read \($0)" }
        }
        guard !lines.isEmpty else { return nil }
        return lines.joined(separator: "; ")
            + ". A member gets a copy automatically if another one is intact; see `wolfscale status`"
    }

    /// The number of tables that one `information_schema` query covers.
    private static let tablesMax = 1_000

    /// Compares accounts, routines and databases, and returns the ranges of tables to compare next.
    private func plan(_ only: String?, _ checks: ReplicatedChecksums) async throws -> [TableNameRange] {
        if let only {
            let name: TableNameRange.Name? = try await checks.runner.run { session throws(SQLError) in
                try TableNameRange.Name.resolve(only, session)
            }
            guard let name else { throw DataVerificationRunner.noTable(only) }
            return [TableNameRange(only: name)]
        }
        // Replicate unlogged account changes first, so that they are not reported as differences.
        await accounts.settle()
        _ = try await compareDefinitions([accounts.scope, .routines, .databases], checks)
        let names = try await checks.runner.run { session throws(SQLError) in try TableNameRange.names(session) }
        return TableNameRange.parts(of: names, size: Self.tablesMax)
    }

    /// Range checksums that are collected together, because each collection waits for all members to catch up.
    private struct ChecksumBatch {
        let run = UUID().uuidString
        /// The checksummed ranges. Each checksum is stored under its range's index.
        var ranges: [(table: TableChecksumQueries, range: TableChecksumQueries.Range)] = []
    }

    private func collect(_ batch: inout ChecksumBatch, _ checks: ReplicatedChecksums) async throws {
        guard !batch.ranges.isEmpty else { return }
        for (node, items) in try await checks.answers(batch.run).differing {
            let found = items.compactMap { Int($0) }.map { batch.ranges[$0] }
            for ranges in Dictionary(grouping: found, by: \.table.tableName).values {
                let table = ranges[0].table
                let comparison = FollowerRowComparison(table: table, follower: node, checks: checks)
                do {
                    try await verifier.recordRows(
                        in: ranges.map(\.range), of: table, at: node, mayVanish: true, using: comparison)
                } catch let error as SQLError {
                    guard Self.definitionChanged.contains(error.errno) else { throw error }
                    skip(changed: table)
                }
            }
        }
        batch = ChecksumBatch()
    }

    private func compare(
        _ tables: [TableChecksumQueries], _ batch: inout ChecksumBatch, _ checks: ReplicatedChecksums
    ) async throws {
        var rest = tables[...]
        while let first = rest.first {
            try Task.checkCancellation()
            verifier.status.table = first.description
            let begin = clock.now
            let ranges: [TableChecksumQueries.Range]
            do { ranges = try await checksumFirstRows(of: rest.prefix(Self.tablesTogetherMax), batch, checks) } catch {
                guard Self.isAboutOneTable(error) || error.isDamage else { throw error }
                // Clients hold locks there or have changed the table, or one of the tables is damaged.
                try await compare(first, after: nil, rows: Self.rowsMin, &batch, checks)
                rest = rest.dropFirst()
                verifier.status.tables += 1
                continue
            }
            let done = Array(zip(rest, ranges))
            rest = rest.dropFirst(done.count)
            batch.ranges += done.map { (table: $0, range: $1) }
            try await throttle(after: clock.now - begin)
            for (table, range) in done {
                if let end = range.through {
                    verifier.status.table = table.description
                    try await compare(table, after: end, rows: Self.rowsFirst, &batch, checks)
                }
                verifier.status.tables += 1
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
    private func checksumFirstRows(
        of tables: ArraySlice<TableChecksumQueries>, _ batch: ChecksumBatch, _ checks: ReplicatedChecksums
    ) async throws(SQLError) -> [TableChecksumQueries.Range] {
        let (run, first, target) = (batch.run, batch.ranges.count, Self.statementTarget)
        return try await checks.write { [clock] session throws(SQLError) in
            let begin = clock.now
            var ranges: [TableChecksumQueries.Range] = []
            try session.query("START TRANSACTION")
            do throws(SQLError) {
                for table in tables where ranges.isEmpty || clock.now - begin < target / 2 {
                    ranges.append(try table.storeChecksum(ofFirst: Self.rowsFirst, run, first + ranges.count, session))
                }
                try session.query("COMMIT")
            } catch {
                if !session.isLost { try session.query("ROLLBACK") }
                throw error
            }
            return ranges
        }
    }

    private func compare(
        _ table: TableChecksumQueries, after start: [String]?, rows first: Int, _ batch: inout ChecksumBatch,
        _ checks: ReplicatedChecksums
    ) async throws {
        var walk = TableRangeIterator(
            [table], after: start, rows: first, limits: 100...100_000, target: Self.statementTarget)
        while walk.table != nil {
            try Task.checkCancellation()
            let begin = clock.now
            let (rest, rows, run, item) = (walk.remainder, walk.rows, batch.run, batch.ranges.count)
            let range: TableChecksumQueries.Range
            do {
                range = try await checks.write { session throws(SQLError) in
                    try table.storeChecksum(ofFirst: rows, in: rest, run, item, session)
                }
            } catch {
                if error.isDamage {
                    return driver.health.found(CorruptTableOrFile(object: table.description, reason: error.message))
                }
                guard Self.isAboutOneTable(error) else { throw error }
                if Self.definitionChanged.contains(error.errno) { return skip(changed: table) }
                guard walk.shrink() else {
                    return verifier.skip("\(table.description): a client holds a lock on its rows")
                }
                continue
            }
            let took = clock.now - begin
            batch.ranges.append((table, range))
            walk.advance(past: range, took: took)
            if batch.ranges.count >= Self.itemsMax { try await collect(&batch, checks) }
            if walk.table != nil { try await throttle(after: took) }
        }
    }

    nonisolated static func isAboutOneTable(_ error: SQLError) -> Bool {
        definitionChanged.contains(error.errno) || error.isTransactionConflict
    }

    /// Errors from concurrent DDL: unknown schema, column, table or key, or a table newer than the transaction.
    private nonisolated static let definitionChanged: Set<UInt32> = [1049, 1054, 1146, 1176, 1412]

    private func skip(changed table: TableChecksumQueries) {
        verifier.skip("\(table.description): it was changed during the comparison")
    }
}

/// Compares ranges of a table with one follower, through replicated checksum statements.
@NodeLoop
private struct FollowerRowComparison: RowRangeComparison {
    let table: TableChecksumQueries
    let follower: String
    let checks: ReplicatedChecksums
    /// Each round waits for all members to catch up, so one round covers the whole range.
    let partsPerRound = Int.max
    private nonisolated static let partRows = 1_000

    func firstPart(of range: TableChecksumQueries.Range) async throws -> TableChecksumQueries.Range {
        try await checks.runner.run { session throws(SQLError) in try table.prefix(Self.partRows, of: range, session) }
    }

    func differing(among parts: [TableChecksumQueries.Range]) async throws -> [TableChecksumQueries.Range]? {
        try await checks.answers { run in parts.enumerated().map { table.checksum(of: $1, run: run, item: "\($0)") } }
            .differing[follower]?.compactMap { Int($0) }.map { parts[$0] }
    }

    func differingRows(in parts: [TableChecksumQueries.Range]) async throws -> [String]? {
        try await checks.answers { run in parts.map { table.rows(of: $0, run: run) } }.differing[follower]
    }
}

extension TableChecksumQueries {
    /// Stores the checksum of the first `rows` rows of a range, and returns the part that it covers.
    fileprivate func storeChecksum(
        ofFirst rows: Int, in range: Range = Range(), _ run: String, _ item: Int, _ session: SQLSession
    ) throws(SQLError) -> Range {
        let part = try prefix(rows, of: range, session)
        try session.query(checksum(of: part, run: run, item: "\(item)"))
        return part
    }
}
