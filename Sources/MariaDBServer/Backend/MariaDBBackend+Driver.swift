import ClusterCore
import Config
import Foundation
import Logging
import MariaDBWire
import Platform
import Probes
import Reconciler
import ReplicatedLog
import Replication

/// What the database says, and what follows from it.
extension MariaDBBackend: DatabaseDriverDelegate, RoleExecutor {
    package typealias Machine = DatabaseRole

    package func willApply(_ effects: DatabaseEffects) { driver.willApply(effects) }
    package func perform(_ action: DatabaseAction) async throws -> DatabaseOutcome { try await driver.perform(action) }
    package func failed(_ action: DatabaseAction, _ error: any Error) -> DatabaseOutcome {
        driver.failed(action, error)
    }
    package func databaseCannotBeCopied(_ reason: String) { copies.cancel(reason) }

    package func databaseClosedWrites() { peers.sendReport() }

    package func handOver(to target: NodeNumber?) {
        leadership.transfer(to: target)
    }

    package func report(_ note: DatabaseNotice) {
        switch note.kind {
        case .guaranteeBroken, .diverged, .needsProvision: logger.critical("\(note.text)")
        case .lost, .fenced, .promotionFailed, .drainFailed, .rebuildFailed:
            logger.warning("\(note.text)")
        case .started, .adopted, .following, .promoted, .drained, .repairing, .rebuilding, .rebuilt, .restarting:
            logger.notice("\(note.text)")
        }
        history.record("database.\(note.kind.rawValue)", note.text)
        switch note.kind {
        case .promoted:
            story.leads()
            peers.sendReport()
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
        cluster.routingChanged()
    }

    package func replaceDatabase(_ server: any DatabaseServer, stop: @NodeLoop @Sendable () async throws -> Void)
        async throws
    {
        try await rebuild.replaceDatabase(server, stop: stop)
    }

    package var isOnlyDatabase: Bool { cluster.isOnlyDatabase }
    package var clusterEraStart: LSN? { cluster.leader.flatMap { cluster.reports[$0]?.content.eraStart } }

    package func databaseHasForeignTables(_ tables: [NonInnoDBTable]) {
        let names = tables.prefix(10).map(\.description).joined(separator: ", ")
        logger.warning(
            "tables outside InnoDB are not held back until the quorum, nor undone after a crash; convert them to InnoDB",
            metadata: ["tables": "\(names)"])
        history.record("database.foreignTables", names)
    }

    package func databaseHasEmptied(_ table: TableName) -> Bool { relay.skipped.insert(emptied: table) }

    package func databaseHasRemoteTables(_ tables: Set<TableName>) { relay.skipped.remote = RemoteTables(tables) }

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

extension DatabaseNotice {
    /// For the log. docs/messages.md explains these lines.
    package var text: String {
        let event =
            switch kind {
            case .started: "started the database"
            case .adopted: "found the database running"
            case .lost: "the database does not work"
            case .fenced: "killing the database"
            case .following: "the database follows the log"
            case .promoted: "the database takes writes"
            case .promotionFailed: "cannot make the database writable"
            case .drained: "the database takes no more writes"
            case .drainFailed: "cannot hand over to another member"
            case .diverged: "the database has diverged"
            case .needsProvision: "the database needs a copy"
            case .guaranteeBroken: "a guarantee was broken"
            case .repairing: "repairing the database"
            case .rebuilding: "replacing the database by a copy"
            case .rebuilt: "replaced the database"
            case .rebuildFailed: "cannot replace the database by a copy"
            case .restarting: "restarting the database"
            }
        return "\(event): \(reason)"
    }
}
