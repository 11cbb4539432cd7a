import ClusterCore
import Logging
import MariaDBClient
import MariaDBWire
import NIOCore
import NIOPosix
import Orphans
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Gives a server its exact GTID position back after a power cut during which it skipped syncs. The replica channel
/// then applies the rest of the log. The start of the server has already discarded its binlog.
@NodeLoop
final class PowerLossRecovery: UsesLocalDatabase {
    private let crashRepair: CrashRepairRunner
    var database: LocalDatabase { crashRepair.database }
    /// What InnoDB reported when this server process started.
    var recorded: InnoDBRecordedPosition?
    private var file: DurabilityCheckpointFile { DurabilityCheckpointFile(paths: database.paths) }

    init(_ crashRepair: CrashRepairRunner) { self.crashRepair = crashRepair }

    /// - Parameter isTrusted: Accepts a database that may have the effect of a statement that the log lacks.
    /// - Returns: Why the database needs a copy; nil if it has its position, or had not lost it.
    func run(isTrusted: Bool) async throws -> (DataIntegrityRisk, reason: String)? {
        guard let schemas = server.schemaFiles, let binlog = server.binlog,
            try await threads.runIfActive({ [file] in file.isRecovering })
        else { return nil }
        guard let checkpoint = try await threads.runIfActive(file.readForRecovery),
            let position = try await findPosition(after: checkpoint)
        else { return (.unusable, "it lost power, and InnoDB does not show which transaction it committed last") }

        let control = try requireControl()
        if checkpoint.binlog != nil, let doubt = try await doubt(about: position, control.runner) {
            return (.unusable, "it lost power, and \(doubt)")
        }
        try await binlog.keepingUniqueNames { try await control.setPosition(position) }
        if !isTrusted, try await DurabilitySteps.fingerprint(schemas, control.runner) != checkpoint.fingerprint {
            return (.unconfirmedWrites, "it lost power during a DDL statement or an account change that the log lacks")
        }
        // The fingerprint has ruled out unlogged DDL, and setting the position leaves the traces of a TRUNCATE TABLE.
        records.ddlCheckpoint = nil
        await records.drain()
        try await threads.runIfActive(file.endRecovery)
        // It has also shown that no account change or XA branch was lost.
        if !isTrusted { crashRepair.mayLackChanges = false }
        logger.notice(
            "the database has recovered from a power cut, and applies the rest from the log",
            metadata: ["position": "\(position)"])
        history.record("database.powerLossRecovered", "at GTID position \(position)")
        return nil
    }

    /// Why a former primary may hold more than InnoDB has reported; nil if nothing suggests that.
    private func doubt(about position: GTIDPosition, _ runner: SQLRunner) async throws -> String? {
        // An earlier release skipped syncs under this setting.
        if try await runner.run(DurabilityStatements.mayTruncateUndo) {
            return "innodb_undo_log_truncate may have erased InnoDB's position"
        }
        // The setting may also have been switched on just before the power cut.
        let committed: LSN = cluster.committed
        guard let next = try await readLog({ try $0.firstEntry(after: position, through: committed) }) else {
            return nil
        }
        do throws(SQLError) {
            let fits: Bool? = try await runner.run(deadline: .seconds(30)) { session throws(SQLError) in
                let comparing: SQLSession = try SQLSession(session.configuration)
                defer { comparing.close() }
                return try CheckedRowChangeApplier.couldApply([next], inReverse: false, mayBeCutOff: true, comparing)
            }
            return fits == false ? "its rows are not those of the position that InnoDB reports (\(position))" : nil
        } catch {
            // Finding rows in a large table without a key can take any time.
            guard error.kind == .timeout || error.kind == .server else { throw error }
            runner.abandon()
            return nil
        }
    }

    private func findPosition(after checkpoint: DurabilityCheckpoint) async throws -> GTIDPosition? {
        guard let end = checkpoint.binlog else { return try await requireControl().observe().slavePosition }
        // This host's own log may lack the last transactions that the other voters confirmed.
        guard cluster.isSettled else { throw ServerControlError.wrongState("the log is not complete yet") }
        let committed = cluster.committed
        // A forced recovery may have replaced the entries that the checkpoint refers to.
        guard let recorded = recorded?.position, cluster.term(at: checkpoint.lsn) == end.term else { return nil }
        return try await readLog { log in
            // If InnoDB lacks a commit that the checkpoint covers, the disk has lost a write that was synced.
            if let last = try log.lastTransaction(of: log.state(through: checkpoint.lsn).position, in: end.term),
                GTIDEvent(last.body)?.isAtomic == true, let source = last.source, recorded < source
            {
                return nil
            }
            var resolver = EnginePositionResolver(recorded: recorded, checkpoint: checkpoint.lsn, end: end.position)
            var next = checkpoint.lsn.next
            while next <= committed, log.term(at: next) == end.term {
                guard let batch = try log.read(from: next, bytesMax: 1).first else { return nil }
                for (index, entry) in try batch.entries().enumerated() where batch.first + index >= next {
                    guard let source = entry.source, entry.part == nil || entry.part == .last else { continue }
                    resolver.add(source, at: batch.first + index)
                }
                next = batch.last.next
            }
            return try resolver.position.map { try log.state(through: $0).position }
        }
    }
}

extension Log {
    /// The events of the first transaction after `position`, or the leading ones of a large one; nil if there is none.
    fileprivate func firstEntry(after position: GTIDPosition, through end: LSN) throws -> ByteBuffer? {
        var next: LSN = try start(for: position)
        while next <= end, let batch = try read(from: next, bytesMax: 1).first {
            if let entry = try batch.entries().first(where: { $0.gtid.map(position.covers) == false }) {
                return entry.body
            }
            next = batch.last.next
        }
        return nil
    }
}
