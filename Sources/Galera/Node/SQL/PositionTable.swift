import ClusterCore
import MariaDBClient
import MariaDBWire

/// Reads and voids the rows that ``PositionRowEvents`` writes. (I26) Blocks.
package enum PositionTable {
    private static let positions: SQL = PositionRowEvents.positions.quoted
    private static let generations: SQL = PositionRowEvents.generations.quoted
    /// The table has a few GTID domains of a few sites. This only bounds the queries.
    private static let domainsMax: Int = 256

    /// The newest row of each GTID domain, by site id; nil if a table is missing or damaged.
    ///
    /// Each query reads one row, from the top of the index. A scan would also pass all pruned rows that a long snapshot
    /// keeps from being purged.
    package static func read(_ session: SQLSession) throws(SQLError) -> [UInt32: GTIDState]? {
        // A primary site may never have had the table, and a failing query in each probe would fill its audit log.
        let name: SQL = SQL(literal: PositionRowEvents.positions.name)
        guard try !session.query("SHOW TABLES FROM mysql LIKE \(name)").rows.isEmpty else { return nil }
        var newest: [UInt32: GTIDState] = [:]
        // The first query fails if either table is missing.
        var condition: SQL = "NOT EXISTS (SELECT 1 FROM \(generations) WHERE FALSE)"
        for _ in 0..<domainsMax {
            let query: SQL = """
                SELECT site_id, CONCAT_WS('-', domain_id, server_id, seq_no) FROM \(positions) FORCE INDEX (PRIMARY) \
                WHERE \(condition) ORDER BY site_id DESC, domain_id DESC, generation DESC, seq_no DESC LIMIT 1
                """
            let row: [String?]?
            do throws(SQLError) { row = try session.query(query).rows.first } catch {
                guard error.isUnreadableTable else { throw error }
                return nil
            }
            guard let row, let site = UInt32(row[0] ?? ""), let gtid = GTID(row[1] ?? "") else { break }
            newest[site, default: GTIDState()].advance(to: gtid)
            condition = "site_id < \(site) OR site_id = \(site) AND domain_id < \(gtid.domain)"
        }
        return newest
    }

    /// Deletes all rows in the open transaction, by the cascade, because the site's replicas may lack some of them.
    static func void(_ session: SQLSession) throws(SQLError) {
        guard try read(session)?.isEmpty == false else { return }
        try session.query(
            """
            INSERT INTO \(generations) SELECT DISTINCT site_id, domain_id, generation FROM \(positions) \
            ON DUPLICATE KEY UPDATE site_id = VALUES(site_id)
            """)
        try session.query("SET STATEMENT foreign_key_checks = 1, sql_safe_updates = 0 FOR DELETE FROM \(generations)")
    }
}
