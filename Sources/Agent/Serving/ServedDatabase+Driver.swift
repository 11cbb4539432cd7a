import ClusterCore
import Foundation
import Keeper
import Logging
import MariaDBWire
import NodeRuntime
import Probes
import ReplicatedLog

/// What the database says, and what follows from it.
extension ServedDatabase: DatabaseDriverDelegate {
    func databaseMayLead(_ able: Bool) {
        databaseCanLead = able
        updateMayLead()
    }
    func databaseResigns(_ reason: String) { leadership.resign(reason) }
    func databaseCannotBeCopied(_ reason: String) { copies.cancel(reason) }

    func databaseClosedWrites() { context.sendReport() }

    func databaseHandsOver(to target: NodeNumber?) {
        consensus.handle(.transferLeadership(to: target ?? leadership.successor))
    }

    func databaseReported(_ note: DatabaseNotice) {
        switch note.kind {
        case .guaranteeBroken, .diverged, .needsProvision: logger.critical("\(note.text)")
        case .lost, .fenced, .promotionFailed, .drainFailed, .rebuildFailed:
            logger.warning("\(note.text)")
        case .started, .adopted, .following, .promoted, .drained, .repairing, .rebuilding, .rebuilt, .restarting:
            logger.notice("\(note.text)")
        }
        context.record("database.\(note.kind.rawValue)", note.text)
        switch note.kind {
        case .promoted:
            story.leads()
            context.sendReport()
            completePromotion()
        case .drainFailed: leadership.transferEnded(.notDrained(reason: note.reason))
        case .rebuilt: rebuild.succeeded()
        case .rebuildFailed: rebuild.failed()
        case .following: rebuild.ineffectiveCopies.follows()
        case .guaranteeBroken: guaranteeBroken = note.reason
        case .started, .adopted, .lost, .fenced, .promotionFailed, .drained, .diverged, .needsProvision, .repairing,
            .rebuilding, .restarting:
            break
        }
        context.onChange?()
    }

    func replaceDatabase(_ server: any DatabaseServer, stop: @NodeLoop @Sendable () async throws -> Void) async throws {
        try await rebuild.replaceDatabase(server, stop: stop)
    }

    var isOnlyDatabase: Bool { context.isOnlyDatabase }
    var clusterEraStart: LSN? { consensus.raft.leader.flatMap { context.reports[$0]?.content.eraStart } }

    func databaseHasForeignTables(_ tables: [ForeignTable]) {
        let names = tables.prefix(10).map(\.description).joined(separator: ", ")
        logger.warning(
            "tables outside InnoDB are not held back until the quorum, nor undone after a crash; convert them to InnoDB",
            metadata: ["tables": "\(names)"])
        context.record("database.foreignTables", names)
    }

    func databaseHasEmptied(_ table: TableName) -> Bool { relay.skipped.insert(emptied: table) }

    func databaseHasRemoteTables(_ tables: Set<TableName>) { relay.skipped.remote = RemoteTables(tables) }

    /// What only a database that takes writes can do: make the application's account and schema if they are missing, and let the
    /// events of the cluster run here. Both are replicated.
    private func completePromotion() {
        guard let control = driver.control else { return }
        let database = configuration.database
        completingPromotion?.cancel()
        completingPromotion = Task {
            do {
                if let disabled = driver.records.disabledEvents {
                    try await control.enableEvents(except: Set(disabled))
                }
            } catch {
                logger.warning("cannot enable the events of the cluster here", metadata: ["error": "\(error)"])
            }
            do {
                guard let password = try configuration.databasePassword() else { return }
                try await control.ensureApplication(
                    user: database.user, password: password, database: database.database)
            } catch {
                logger.warning("cannot create the application's account", metadata: ["error": "\(error)"])
            }
        }
    }
}
