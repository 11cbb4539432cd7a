import DataTransfer
import MariaDBClient

/// A marker row that keeps every agent from replicating into a partly loaded site.
enum IncompleteReloadMarker {
    fileprivate static let table: SQL = "mysql.wolfscale_reload"

    static func isUnfinished(_ session: SQLSession) throws(SQLError) -> Bool {
        // The marker table does not exist if the site was never reloaded.
        try session.rowsIfTableExists("SELECT COUNT(*) FROM \(table)").map { $0 != [["0"]] } ?? false
    }
}

/// The blocking parts of ``NodeWriting``.
extension SQLSession {
    func commit(_ write: BookkeepingWrite) throws(SQLError) {
        let reloadTable = IncompleteReloadMarker.table
        switch write {
        case .createMarkerTable: try query(MarkerTransactionTable.definition)
        case .marker: try MarkerTransactionTable.write(self)
        case .createReloadTable:
            try query("CREATE TABLE IF NOT EXISTS \(reloadTable) (id TINYINT PRIMARY KEY, mark CHAR(36)) ENGINE=InnoDB")
        case .setReloadMarker: try query("REPLACE INTO \(reloadTable) VALUES (1, UUID())")
        case .clearReloadMarker: try query("DELETE FROM \(reloadTable) WHERE id = 1")
        }
    }

    @discardableResult
    func commit(_ write: BookkeepingWrite, as sequence: UInt64) throws(SQLError) -> UInt64 {
        var (number, step): (UInt64, UInt64) = (sequence, 1)
        while true {
            do throws(SQLError) {
                try query("SET SESSION wsrep_gtid_seq_no = \(number)")
                break
            } catch {
                // Error 1231 means that the sequence number is not above the cluster's current one.
                guard error.errno == 1231, step < 1 << 40 else { throw error }
                (number, step) = (number + step, step * 2)
            }
        }
        try commit(write)
        return number
    }
}
