import ClusterCore
import MariaDBClient
import Probes

/// The table in which the agent writes when it needs a marker transaction. The other site can apply a marker whatever
/// its own copy of the table holds.
enum MarkerTransactionTable {
    static let table: SQL = "mysql.wolfscale_marks"
    /// `IF NOT EXISTS` would not be logged where the table exists, and the other site may lack it. Its default
    /// character set may be another too, and a marker would then stop its applier.
    static let definition: SQL =
        "CREATE OR REPLACE TABLE \(table) (id TINYINT PRIMARY KEY, mark CHAR(36) CHARACTER SET utf8mb4) ENGINE=InnoDB"

    private static let tablespaceDiscarded: Int = 1814

    /// Whether the node can apply a marker. A table that a crash has damaged still lists its columns, so this reads it.
    static func isUsable(_ session: SQLSession) throws(SQLError) -> Bool {
        let columns: [[String?]] = try session.query(
            """
            SELECT COLUMN_NAME, DATA_TYPE, CHARACTER_SET_NAME FROM information_schema.COLUMNS \
            WHERE TABLE_SCHEMA = 'mysql' AND TABLE_NAME = 'wolfscale_marks' ORDER BY ORDINAL_POSITION
            """
        ).rows
        guard columns == [["id", "tinyint", nil], ["mark", "char", "utf8mb4"]] else { return false }
        do throws(SQLError) { return try session.query("SELECT 1 FROM \(table) WHERE id = 127").rows.isEmpty } catch {
            guard error.isDamage || error.errno == tablespaceDiscarded else { throw error }
            return false
        }
    }

    /// Commits a transaction that leaves the table as it was.
    static func write(_ session: SQLSession) throws(SQLError) {
        try session.commitTogether { () throws(SQLError) in
            try session.query("INSERT INTO \(table) VALUES (127, UUID())")
            try session.query("DELETE FROM \(table) WHERE id = 127")
        }
    }

    /// How far the GTID sequence jumps: further than nodes can have drifted apart, or clients can write meanwhile.
    static let sequenceGap: UInt64 = 1_000_000

    /// Makes all nodes continue with the same GTID sequence number, above `floor` and above their present ones. Galera
    /// replicates the number with a row write, but not with DDL.
    static func alignSequence(above floor: UInt64, _ session: SQLSession) throws(SQLError) {
        try session.commit(.createMarkerTable)
        try session.commit(.marker, as: max(floor, try lastSequence(session)) + sequenceGap)
    }

    /// The node's GTID counter, once it has applied everything certified. Galera also counts while there is no binlog.
    static func lastSequence(_ session: SQLSession) throws(SQLError) -> UInt64 {
        if try session.isOrdinaryServer {
            let row: [String?] = try session.query("SELECT @@GLOBAL.gtid_binlog_state, @@GLOBAL.gtid_domain_id").rows[0]
            return GTIDState(row[0] ?? "")?.position.sequence(in: UInt32(row[1] ?? "") ?? 0) ?? 0
        }
        try GaleraProbe.awaitCertified(session)
        return try session.query("SELECT WSREP_LAST_SEEN_GTID()").scalar.flatMap { GTID($0) }?.sequence ?? 0
    }
}
