import ClusterCore
import Foundation
import Logging
import MariaDBClient
import NIOPosix
import Platform
import Replication

/// What the agent learns from a server's files, and what it syncs in the server's place.
extension DatabaseDriver {
    /// Takes in what the server has written to its error log.
    func readErrorLog() async throws {
        guard let log = server.errorLog else { return }
        for finding in try await threads.runIfActive({ log.readFindings() }) {
            switch finding {
            case .damage(let damage): found(damage)
            case .unloadedDefinition(let file):
                let files = server.schemaFiles
                if let damage = try await threads.runIfActive({ files?.damage(ofDefinition: file) }) { found(damage) }
            // A running server is asked directly. Of one that has ended, nobody knows the role.
            case .binlogClosed: if role.state == .starting { binlogFailure = binlogFailure ?? .onPrimary }
            }
        }
    }

    /// Looks for what a power cut has done to a server that has just started.
    func checkFiles() async throws {
        let (files, unlogged) = (server.schemaFiles, unlogged)
        let (damages, kept) = try await threads.runIfActive { (try files?.findDamage() ?? [], unlogged.keptDatabases) }
        damages.forEach(found)
        keptDatabases = kept
    }

    /// Has a thread of its own, because a hung disk would hold one of the pool's for good.
    func syncSchemaFiles() async throws {
        guard let files = server.schemaFiles else { return }
        try await BlockingThread.run("schema-sync") { try files.sync() }
    }

    /// Takes a checkpoint after each DDL statement, and now and then for statements that failed and left traces.
    func updateDDLCheckpoint(_ runner: SQLRunner) async throws {
        let isRecent = records.ddlCheckpoint.map { (0..<10_000_000_000).contains(SchemaFiles.now - $0.time) } ?? false
        guard server.schemaFiles != nil, hasNewDDL || !isRecent else { return }
        hasNewDDL = false
        var checkpoint: DDLCheckpoint?
        defer { if checkpoint == nil { hasNewDDL = true } }
        do throws(SQLError) {
            checkpoint = try await runner.run { session throws(SQLError) in try DDLCheckpoint.take(session) }
        } catch {
            // Somebody may have locked the table of events.
            guard error.kind == .server else { throw error }
        }
        if let checkpoint, role.state != .replica, role.state != .recovering { records.ddlCheckpoint = checkpoint }
    }

    /// What a killed leader has changed after its last checkpoint; nil if nothing that may be missing in its binary log.
    func traceOfUnloggedDDL() async throws -> String? {
        guard mayLackChanges, let checkpoint = records.ddlCheckpoint, let files = server.schemaFiles,
            delegate?.isOnlyDatabase == false
        else { return nil }
        if let file = try await threads.runIfActive({ try files.traceOfUnsafeDDL(after: checkpoint.time) }) {
            return file
        }
        let catalog = try await requireControl().runner.run { session throws(SQLError) in
            try DDLCheckpoint.readCatalog(session)
        }
        return catalog == checkpoint.catalog ? nil : "of a database or an event"
    }

    package func found(_ damage: Damage) {
        guard damages.add(damage, at: Date()) else { return }
        logger.error("\(damage.object) is damaged on this host: \(damage.reason)")
        records.replacedForDamage = damages.replacedFor
    }

    /// - Parameter donors: For each other member whose database works, the objects that are damaged there.
    package func assessDamage(donors: [Set<String>]) {
        damages.expire(at: Date())
        repairableDamage = damages.repairable(from: donors)
    }

    /// A copy has taken the place of the database, so what was known of the old files no longer holds.
    func forgetOldFiles() async throws {
        try await readErrorLog()
        damages.databaseReplaced(at: Date())
        records.replacedForDamage = damages.replacedFor
        (repairableDamage, binlogFailure) = (nil, nil)
    }
}
