import ClusterCore
import Foundation
import ReplicatedLog

/// Migration from an early release, which kept term, vote, membership and identity in the state store instead of the
/// log.
extension StateStore {
    /// The log metadata that an early release stored in SQLite; nil if there is none, or it was already migrated.
    /// - Parameter log: The ID to give the migrated log.
    package func previousLog(named log: LogID) throws(StateStoreError) -> LogMetadata? {
        try read { db in
            let tables = try db.run("SELECT 1 FROM sqlite_master WHERE name = 'identity'")
            let identities = "SELECT cluster_name, cluster_id, node_id, number, cluster_secret FROM identity"
            guard !tables.isEmpty, let row = try db.run(identities).first else { return nil }
            let identity = MemberIdentity(
                clusterName: row[0].text ?? "", clusterID: row[1].text ?? "", nodeID: row[2].text ?? "",
                number: try self.number(row[3]), clusterSecret: row[4].bytes ?? [])
            let state = try db.run("SELECT term, voted_for FROM hard_state").first
            let vote = state.map { $0[1] } ?? .null
            let hardState = HardState(
                term: Term(state?[0].unsigned ?? 0), votedFor: vote == .null ? nil : try self.number(vote))
            let committed = try db.run("SELECT committed_lsn FROM progress").first?.first?.integer ?? 0
            return LogMetadata(
                log: log, identity: identity, hardState: hardState,
                // The term of the membership entry was not stored. It matters only if the entry was purged, and then
                // only for its era.
                membership: try self.lastMembership(db, through: committed, hardState.term),
                told: try self.lastMembership(db, through: .max, hardState.term))
        }
    }

    /// Drops the legacy tables. Call it once the log has its own metadata file.
    package func forgetPreviousLog() throws(StateStoreError) { try migrate() }

    private func lastMembership(_ db: SQLite, through lsn: Int64, _ term: Term) throws -> MembershipRecord? {
        let sql = "SELECT lsn, body FROM membership WHERE lsn <= ? ORDER BY lsn DESC LIMIT 1"
        guard let row = try db.run(sql, [.integer(lsn)]).first else { return nil }
        return MembershipRecord(
            position: LogPosition(lsn: LSN(row[0].unsigned ?? 0), term: term),
            membership: try JSONDecoder().decode(Membership.self, from: Data(row[1].bytes ?? [])))
    }

    private func number(_ value: SQLite.Value) throws -> NodeNumber {
        guard let raw = value.integer.flatMap(UInt16.init(exactly:)), let number = NodeNumber(rawValue: raw) else {
            throw StateStoreError.nonsense(path: path, what: "\(value) is no node's number")
        }
        return number
    }
}
