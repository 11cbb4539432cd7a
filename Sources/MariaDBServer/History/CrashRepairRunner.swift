import ClusterCore
import Logging
import MariaDBClient
import MariaDBWire
import NIOPosix
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Restores the changes that are in a killed server's binlog, but that its crash recovery lost.
///
/// Transactions through ``PersistedDatabaseState/crashSafePosition`` are safe. For later ones, ``CrashRepairPlanner`` decides what
/// may be missing. The agent replays that from the replicated log, with binary logging off.
@NodeLoop
final class CrashRepairRunner: UsesLocalDatabase {
    let database: LocalDatabase
    /// Whether the server's binlog may contain transactions whose changes a crash has lost.
    var mayLackChanges = true
    var hasStartedOnCopy = false

    init(_ database: LocalDatabase) { self.database = database }

    /// - Parameter isTrusted: Replays as much as possible, even if the result is uncertain.
    /// - Returns: Why the database needs a rebuild; nil if it is complete.
    func run(isTrusted: Bool = false) async throws -> (DataIntegrityRisk, reason: String)? {
        guard mayLackChanges else { return nil }
        let control = try requireControl()
        try await dropHalfFilledTables()
        let recent = try await transactionsInDoubt(through: control.observe().position)
        let unknownBranches = try await control.preparedBranches().subtracting(recent.changes.branches)
        // `XA COMMIT … ONE PHASE` is logged like an ordinary transaction, and a killed server keeps its branch
        // prepared. A copy has no such branch, but it may have some that were prepared before this log begins.
        if !unknownBranches.isEmpty, !isTrusted, !hasStartedOnCopy, try await !werePrepared(unknownBranches) {
            return (
                .missingWrites, "it was killed during XA transactions, and nobody can tell whether they were committed"
            )
        }
        if !recent.changes.isEmpty {
            // An adopted server may still be applying the log.
            _ = try await control.stopApplying()
            let doubt = try await transactionsInDoubt(through: control.observe().position)
            let found = try await control.observeEffects(doubt.changes)
            let plan = doubt.changes.plan(found)
            guard plan.uncertain.isEmpty || isTrusted else {
                // A primary syncs such a statement before confirming it, so the author lost no confirmed write.
                let isAuthor = plan.uncertain.allSatisfy { $0.server == serverID }
                return (
                    isAuthor ? .unconfirmedWrites : .missingWrites,
                    "it was killed, and nobody can tell whether its last XA transactions and changes of accounts are in it"
                )
            }
            let repairs = plan.repairs
            records.halfFilledTables = doubt.changes.filledTables.filter { !found.tables.contains($0) }
            await records.drain()
            let replay = CrashRepairReplay(
                server: server.administration, log: cluster.log, places: doubt.places,
                directory: orphanDirectory + ".repeated")
            do {
                if isTrusted {
                    for error in try await threads.runIfActive({ try replay.runBestEffort(repairs) }) {
                        logger.critical(
                            """
                            a confirmed change may be missing, and cannot be repeated: \(error.redactedMessage). Check \
                            the last changes of accounts, routines and XA transactions before the crash, and repeat \
                            those that are missing
                            """
                        )
                    }
                } else {
                    try await threads.runIfActive { try replay.run(repairs) }
                }
            } catch let error as SQLError {
                guard error.kind == .server else { throw error }
                try await dropHalfFilledTables()
                return (
                    .missingWrites,
                    "it was killed, and lacks changes that are in its binary log; repeating them failed: \(error.redactedMessage)"
                )
            }
            records.halfFilledTables = []
            await records.drain()
            if !repairs.isEmpty {
                logger.notice(
                    "the database was stopped right after changes of accounts, routines or XA transactions, and may have lost them; the agent has repeated them",
                    metadata: ["count": "\(repairs.count)"])
            }
        }
        mayLackChanges = false
        return nil
    }

    private func dropHalfFilledTables() async throws {
        let tables = records.halfFilledTables
        guard !tables.isEmpty else { return }
        try await requireControl().dropTables(tables)
        records.halfFilledTables = []
        await records.drain()
    }

    /// Whether the log, up to the database's crash-safe position, prepares all these XA branches and completes none.
    private func werePrepared(_ branches: Set<String>) async throws -> Bool {
        let crashSafePosition = records.crashSafePosition
        return try await readLog { log in
            var earlier = CrashRepairPlanner()
            try log.forEachTransaction(after: GTIDPosition(), through: crashSafePosition) { entry, _ in
                if let gtid = entry.gtid, let change = CrashUnsafeChange(entry.body) { earlier.add(change, of: gtid) }
            }
            return earlier.prepared(of: branches) == branches
        }
    }

    private struct RecentChanges {
        var changes = CrashRepairPlanner()
        /// The LSN at which each transaction begins.
        var places: [GTID: LSN] = [:]
    }

    private func transactionsInDoubt(through held: GTIDPosition) async throws -> RecentChanges {
        let crashSafePosition = records.crashSafePosition
        let sequences = try await requireControl().sequences()
        return try await readLog { log in
            var doubt = RecentChanges()
            try log.forEachTransaction(after: crashSafePosition, through: held) { entry, lsn in
                guard let gtid = entry.gtid, let change = CrashUnsafeChange(entry.body, sequences: sequences)
                else { return }
                doubt.changes.add(change, of: gtid)
                doubt.places[gtid] = lsn
            }
            return doubt
        }
    }
}

extension Log {
    /// Calls `body` for each transaction after `start` and through `end`; for a large one, with its first fragment. If
    /// `start` has been purged, begins with the oldest retained transaction.
    func forEachTransaction(
        after start: GTIDPosition, through end: GTIDPosition, _ body: (RaftLogEntry, LSN) throws -> Void
    ) throws {
        var next = if case .success(let lsn) = try retainedStart(for: start) { lsn } else { first }
        let last = try lastLSN(of: end)
        while next <= last {
            for batch in try read(from: next, bytesMax: 1 << 20) where next <= last {
                next = batch.last.next
                guard batch.kind == .transactions || batch.kind == .fragmentFirst else { continue }
                for (index, entry) in try batch.entries().enumerated() {
                    guard let gtid = entry.gtid, !start.covers(gtid), end.covers(gtid) else { continue }
                    try body(entry, batch.first + index)
                }
            }
        }
    }
}

extension MariaDBAdminSession {
    /// Reads the server state that shows whether `changes` survived: prepared XA branches, tables and the applied
    /// position.
    func observeEffects(_ changes: CrashRepairPlanner) async throws -> CrashRepairPlanner.ObservedServerState {
        let tables = Set(changes.filledTables)
        var found = CrashRepairPlanner.ObservedServerState(
            preparedBranches: try await preparedBranches(), tables: [], completed: try await observe().slavePosition)
        found.tables = try await runner.run { session throws(SQLError) in
            var there: Set<TableName> = []
            for table in tables {
                let rows = try session.execute(
                    "SELECT 1 FROM information_schema.TABLES WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ?",
                    [.string(table.schema), .string(table.name)]
                ).rows
                if !rows.isEmpty { there.insert(table) }
            }
            return there
        }
        return found
    }

    /// The IDs of the prepared XA branches, in the binlog's notation: `X'7831',X'6231',7`.
    func preparedBranches() async throws -> Set<String> {
        try await runner.run(Self.preparedBranches)
    }

    private static func preparedBranches(_ session: SQLSession) throws(SQLError) -> Set<String> {
        // Plain XA RECOVER returns the lengths of an ID's parts. The SQL format returns unprintable IDs in hexadecimal.
        let rows = try session.query("XA RECOVER").rows
        let texts = try session.query("XA RECOVER FORMAT = 'SQL'").rows
        var branches: Set<String> = []
        for (row, text) in zip(rows, texts) {
            guard row.count == 4, let format = row[0], let length = row[1].flatMap({ Int($0) }), let data = row[3],
                let text = text.last ?? nil
            else { continue }
            if text.hasPrefix("X'") {
                let parts = text.split(separator: ",")
                branches.insert("\(parts[0]),\(parts.count > 1 ? parts[1] : "X''"),\(format)")
            } else {
                let digits = data.utf8.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }
                branches.insert("X'\(digits[..<length].joined())',X'\(digits[length...].joined())',\(format)")
            }
        }
        return branches
    }

    func sequences() async throws -> Set<TableName> {
        let query: SQL = "SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES WHERE TABLE_TYPE = 'SEQUENCE'"
        let rows = try await runner.query(query, deadline: .seconds(60)).rows
        return Set(rows.map { TableName(schema: $0[0] ?? "", name: $0[1] ?? "") })
    }

    /// Drops the tables on this server only, without logging the statements.
    func dropTables(_ tables: [TableName]) async throws {
        try await runner.run { session throws(SQLError) in
            try session.query("SET SESSION sql_log_bin = 0")
            for table in tables {
                try session.query("DROP TABLE IF EXISTS \(table.quoted)")
            }
            try session.query("SET SESSION sql_log_bin = 1")
        }
    }
}
