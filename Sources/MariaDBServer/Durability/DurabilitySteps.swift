import ClusterCore
import MariaDBClient
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// Performs the checkpoints and barriers of ``DurabilityMachine`` on one server process.
@NodeLoop
final class DurabilitySteps: UsesLocalDatabase {
    let database: LocalDatabase
    /// One session runs all steps, so that a statement that timed out cannot take effect after a later one.
    private let runner: SQLRunner
    private let schemas: UnsyncedSchemaFiles
    private let file: DurabilityCheckpointFile
    /// The checkpoint on disk, and the GTID position at its entry.
    private(set) var stored: (checkpoint: DurabilityCheckpoint, position: GTIDPosition)?
    /// The schemas' directories as of the first checkpoint.
    private var directories = ""

    /// How long a checkpoint waits for statements in flight.
    private static let statementTimeout = Duration.seconds(2)
    private static let pollInterval = Duration.milliseconds(10)

    /// A lasting reason why this server cannot skip syncs.
    struct Obstacle: Error, CustomStringConvertible {
        let description: String
    }

    /// Returns nil for an attached server.
    init?(_ database: LocalDatabase) {
        guard let schemas = database.server.schemaFiles else { return nil }
        (self.database, self.schemas) = (database, schemas)
        runner = SQLRunner(database.server.administration, deadline: .seconds(60), name: "durability")
        file = DurabilityCheckpointFile(paths: database.paths)
    }

    func close() { runner.close(interrupting: true) }

    func barrier() async throws {
        try await runner.run(DurabilityStatements.syncEachCommit)
        try await syncLogs()
        try await BlockingThread.run("durability") { [file] in try file.remove() }
        stored = nil
    }

    /// - Parameter isObsolete: Whether a barrier has become due. A statement that waits for it would never finish.
    func checkpoint(_ due: DurabilityMachine.Checkpoint, isObsolete: @NodeLoop () -> Bool) async throws {
        if try await runner.run(DurabilityStatements.mayTruncateUndo) {
            throw Obstacle(description: DurabilityStatements.undoTruncation)
        }
        let fingerprint = try await checkedFingerprint(isObsolete: isObsolete)
        if stored?.checkpoint.lsn == due.lsn { return }
        let position = try await cluster.position(through: due.lsn)
        var checkpoint = DurabilityCheckpoint(role: due.role, lsn: due.lsn, fingerprint: fingerprint)
        switch due.role {
        case .primary: checkpoint.binlog = try await awaitCommit(of: position, at: due.lsn)
        case .replica:
            try await wait("the applier has not committed \(position)") {
                try await runner.run(DatabaseProbe.observe).slavePosition.covers(position)
            }
        }
        try await syncLogs()
        try await BlockingThread.run("durability") { [file, checkpoint] in try file.write(checkpoint) }
        let isFirst = stored == nil
        stored = (checkpoint, position)
        if isFirst { try await runner.run(DurabilityStatements.skipSyncs) }
    }

    private func syncLogs() async throws {
        try await runner.run(DurabilityStatements.writeRedoLog)
        try await BlockingThread.run("durability") { [server] in try server.syncLogFiles() }
    }

    /// Takes the fingerprint for the first checkpoint. Later ones keep it, and fail once a statement has changed a
    /// schema's directory, as a long `ALTER TABLE` does before it is logged.
    private func checkedFingerprint(isObsolete: @NodeLoop () -> Bool) async throws -> UInt64 {
        let current = try await BlockingThread.run("durability") { [schemas] in try schemas.describeDirectories() }
        if let known = stored?.checkpoint.fingerprint {
            if current == directories { return known }
            throw ServerControlError.wrongState("a statement has changed the files of a schema")
        }
        directories = current
        if let obstacle = try await runner.run(DurabilityStatements.obstacle) { throw Obstacle(description: obstacle) }
        let fingerprint = try await Self.fingerprint(schemas, runner)
        // The fingerprint must not include the effect of a statement that the log does not have yet.
        let queryID = try await runner.run(DurabilityStatements.currentQueryID)
        try await wait("a long statement is running") {
            if isObsolete() { return true }
            return try await !runner.run { session throws(SQLError) in
                try DurabilityStatements.isRunningWrite(before: queryID, session)
            }
        }
        if isObsolete() { throw ServerControlError.wrongState("a barrier is due") }
        return fingerprint
    }

    /// Waits until the primary's engine has committed the log through `lsn`, and returns where that ends in its binlog.
    private func awaitCommit(of position: GTIDPosition, at lsn: LSN) async throws -> DurabilityCheckpoint.BinlogEnd {
        guard case .primary(let term) = role.state else { throw ServerControlError.wrongState("it is no primary") }
        let last = try await readLog { try $0.lastTransaction(of: position, in: term)?.source }
        var committed = SourceBinlogPosition(file: "", offset: 0)
        try await wait("the engine has not committed \(position)") {
            committed = try await runner.run(DurabilityStatements.committedCoordinates)
            return last.map { $0 <= committed } ?? true
        }
        guard BinlogDirectory.hasUniqueName(committed.file) else {
            throw Obstacle(
                description: "its binary log was reset, or began with another setting; restart this host's agent")
        }
        // The engine commits nothing that the log lacks. If the log ends at `lsn`, so does the engine.
        guard let end = cluster.last == lsn ? committed : last else {
            throw ServerControlError.wrongState("the term's first transaction is in flight")
        }
        return DurabilityCheckpoint.BinlogEnd(term: term, file: end.file, offset: end.offset)
    }

    private func wait(_ failure: String, until condition: @NodeLoop () async throws -> Bool) async throws {
        let isMet = try await clock.wait(upTo: Self.statementTimeout, pollingEvery: Self.pollInterval, until: condition)
        if !isMet { throw ServerControlError.wrongState(failure) }
    }

    /// See ``DurabilityCheckpoint/fingerprint``.
    static func fingerprint(_ schemas: UnsyncedSchemaFiles, _ runner: SQLRunner) async throws -> UInt64 {
        let catalog = try await runner.run(deadline: .seconds(60), DurabilityStatements.describeCatalog)
        return try await BlockingThread.run("durability") {
            try schemas.sync()
            // FNV-1a. Unlike `Hasher`, it gives the same value in the next process.
            return try (catalog + schemas.describeDefinitions()).utf8.reduce(0xcbf2_9ce4_8422_2325) {
                ($0 ^ UInt64($1)) &* 0x100_0000_01b3
            }
        }
    }
}

extension Log {
    /// The entry that completes `position`; nil if it is of another term, or was purged.
    func lastTransaction(of position: GTIDPosition, in term: Term) throws -> RaftLogEntry? {
        let lsn = try lastLSN(of: position)
        guard lsn >= first, self.term(at: lsn) == term, let batch = try read(from: lsn, bytesMax: 1).first else {
            return nil
        }
        return try batch.entries().enumerated().first { batch.first + $0.offset == lsn }?.element
    }
}
