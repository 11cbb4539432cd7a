import ClusterCore
import Foundation
import Logging
import MariaDBWire
import Probes
import Replication

/// What the monitor finds at a server that works, and needs more than a repair.
extension DatabaseDriver {
    /// A semi-synchronous replica that somebody has attached. (I12)
    func stopForeignReplicas() {
        guard let control, detaching == nil else { return }
        let (user, released) = (settings.captureCredentials.user, capture.awaitingGTIDs)
        detaching = Task {
            defer { detaching = nil }
            do {
                let (replicas, revoked) = try await control.stopForeignReplicas(except: user)
                guard !replicas.isEmpty else { return }
                let names = replicas.map { "\($0.user)@\($0.host)" }.joined(separator: ", ")
                let commits = released.isEmpty ? "No commit was waiting" : "It may have released \(released)"
                handle(
                    .guaranteeBroken(
                        reason:
                            "a semi-synchronous replica (\(names)) confirmed commits in place of the followers. \(commits). The agent "
                            + "has disconnected it, and revoked REPLICATION SLAVE from \(revoked.joined(separator: ", ")). Set "
                            + "rpl_semi_sync_slave_enabled = OFF on that replica, then grant the privilege again on the leader"
                    ))
            } catch { logger.warning("cannot disconnect a semi-synchronous replica", metadata: ["error": "\(error)"]) }
        }
    }

    /// Rows of MEMORY tables are gone after a restart, and no copy has them. A change of such a row is no reason for one.
    func noteEmptiedTable(_ failure: ReplicaChannel.Failure) async throws {
        guard [1032, 1062].contains(failure.errno), let table = Self.table(in: failure.message),
            try await requireControl().isInMemory(table), delegate?.databaseHasEmptied(table) == true
        else { return }
        logger.warning(
            "the MEMORY table \(table.schema).\(table.name) lost its rows here when the server restarted. Changes of those rows are left out here until you run TRUNCATE TABLE on the leader. Use InnoDB for rows that must survive"
        )
    }

    /// `Could not execute Update_rows_v1 event on table shop.carts; Can't find record in 'carts', …`
    nonisolated static func table(in message: String) -> TableName? {
        guard let start = message.range(of: " event on table "),
            let end = message[start.upperBound...].firstIndex(of: ";")
        else { return nil }
        let parts = message[start.upperBound..<end].split(separator: ".", maxSplits: 1)
        return parts.count == 2 ? TableName(schema: String(parts[0]), name: String(parts[1])) : nil
    }
}

extension DatabaseDriver: LogApplier {

    package var isPrimary: Bool { role.state.serving == .primary }
    package var appliedLSN: LSN { isPrimary ? cluster.committed : monitor?.applied ?? .zero }
}
