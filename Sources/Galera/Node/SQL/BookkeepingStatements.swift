import ClusterCore
import Foundation
import MariaDBClient
import Probes

/// A marker row that keeps every agent from replicating into a partly loaded site. Its id is 1; a seed writes the id 2
/// instead, and a drill adds the id 3.
enum IncompleteReloadMarker {
    fileprivate static let table: BookkeepingTable = BookkeepingTable(
        name: "mysql.wolfscale_reload",
        definition: "(id TINYINT PRIMARY KEY, mark CHAR(36) CHARACTER SET utf8mb4) ENGINE=InnoDB")

    static func isUnfinished(_ session: SQLSession) throws(SQLError) -> Bool {
        try !table.values(of: "id", session).isEmpty
    }

    static func isSetByDrill(_ session: SQLSession) throws(SQLError) -> Bool {
        try table.values(of: "id", session).contains("3")
    }

}

/// What `wolfscale bridge seed` leaves in a data directory for the agent. It counts as a reload marker, and goes with that.
package struct SeedRecord: Codable, Sendable {
    /// The id of the bridge whose data this is.
    let bridge: String
    package let position: GTIDState
    /// Whether the data is from a stored backup, so that it may also start a new bridge.
    let isRestored: Bool
    /// The events that stay off in a new bridge; nil for all.
    let disabledEvents: [String]?

    package init(bridge: String, position: GTIDPosition, isRestored: Bool, disabledEvents: [String]? = nil) {
        (self.bridge, self.position) = (bridge, GTIDState(position.gtids))
        (self.isRestored, self.disabledEvents) = (isRestored, disabledEvents)
    }

    static func read(_ session: SQLSession) throws -> SeedRecord? {
        try IncompleteReloadMarker.table.values(of: "IF(id = 2, mark, NULL)", session).first.map {
            try JSONDecoder().decode(SeedRecord.self, from: Data($0.utf8))
        }
    }

    package func write(_ session: SQLSession) throws {
        let table: SQL = IncompleteReloadMarker.table.name
        try session.query("CREATE OR REPLACE TABLE \(table) (id TINYINT PRIMARY KEY, mark LONGBLOB) ENGINE=InnoDB")
        try session.query("INSERT INTO \(table) VALUES (2, \(bytes: Array(try JSONEncoder().encode(self))))")
    }
}

/// The blocking parts of ``NodeWriting``.
extension SQLSession {
    func commit(_ write: BookkeepingWrite) throws(SQLError) {
        try useCurrentGTIDSettings()
        let reloadTable = IncompleteReloadMarker.table
        switch write {
        case .createMarkerTable: try query(MarkerTransactionTable.definition)
        case .marker: try MarkerTransactionTable.write(self)
        case .createReloadTable: try reloadTable.create(self)
        case .setReloadMarker: try query("REPLACE INTO \(reloadTable.name) VALUES (1, UUID())")
        case .setDrillMarker: try query("REPLACE INTO \(reloadTable.name) VALUES (1, UUID()), (3, UUID())")
        case .clearReloadMarker:

            try commitTogether { () throws(SQLError) in
                try query("DELETE FROM \(reloadTable.name) WHERE id >= 1")
                try PositionTable.void(self)
            }
        }
    }

    /// Runs `body` as one transaction.
    func commitTogether(_ body: () throws(SQLError) -> Void) throws(SQLError) {
        try query("START TRANSACTION")
        do throws(SQLError) { try body() } catch {
            if !isLost { try query("ROLLBACK") }
            throw error
        }
        try query("COMMIT")
    }

    @discardableResult
    func commit(_ write: BookkeepingWrite, as sequence: UInt64) throws(SQLError) -> UInt64 {
        let number: UInt64 = try setNextSequence(atLeast: sequence)
        try commit(write)
        return number
    }

    /// A session of an ordinary server logs with the GTID domain and the server id of the time when it connected.
    private func useCurrentGTIDSettings() throws(SQLError) {
        guard try isOrdinaryServer else { return }
        try query("SET SESSION gtid_domain_id = @@GLOBAL.gtid_domain_id, server_id = @@GLOBAL.server_id")
    }

    private func setNextSequence(atLeast sequence: UInt64) throws(SQLError) -> UInt64 {
        if try isOrdinaryServer {
            let number: UInt64 = max(sequence, try MarkerTransactionTable.lastSequence(self) + 1)
            try useCurrentGTIDSettings()
            try query("SET SESSION gtid_seq_no = \(number)")
            return number
        }
        var (number, step): (UInt64, UInt64) = (sequence, 1)
        while true {
            do throws(SQLError) {
                try query("SET SESSION wsrep_gtid_seq_no = \(number)")
                return number
            } catch {
                // Error 1231 means that the sequence number is not above the cluster's current one.
                guard error.errno == 1231, step < 1 << 40 else { throw error }
                (number, step) = (number + step, step * 2)
            }
        }
    }
}
