import Foundation
import MariaDBClient

/// A moment at which a leader's server ran no DDL statement, so its binary log named every one that it had carried out.
///
/// MariaDB carries out some statements before it logs them, and does not undo them after a crash: TRUNCATE TABLE, and changes
/// of partitions, databases and events. A killed leader that shows traces of one after its last checkpoint may differ from the
/// log. (I13)
struct DDLCheckpoint: Codable, Sendable {
    /// Nanoseconds since 1970.
    var time: Int64
    /// A checksum of the databases and events. Dropping them leaves no file that could show it.
    var catalog: String

    /// Nil while a DDL statement may be running. Blocks.
    static func take(_ session: SQLSession) throws(SQLError) -> DDLCheckpoint? {
        let time = SchemaFiles.now
        let running = """
            SELECT 1 FROM information_schema.PROCESSLIST WHERE ID <> CONNECTION_ID() \
            AND LEFT(INFO, 300) REGEXP '(?i)(CREATE|ALTER|DROP|TRUNCATE)[[:space:]]' LIMIT 1
            """
        guard try session.query(running).scalar == nil else { return nil }
        let catalog = try readCatalog(session)
        return try session.query(running).scalar == nil ? DDLCheckpoint(time: time, catalog: catalog) : nil
    }

    /// Leaves out what a server changes by itself when it runs an event or takes another role.
    static func readCatalog(_ session: SQLSession) throws(SQLError) -> String {
        try session.query(
            """
            SELECT CONCAT_WS(',', (SELECT BIT_XOR(CRC32(SCHEMA_NAME)) FROM information_schema.SCHEMATA), \
            BIT_XOR(CRC32(CONCAT_WS(',', HEX(db), HEX(name), HEX(body), interval_value, interval_field, starts, ends, execute_at)))) \
            FROM mysql.event
            """
        ).scalar ?? ""
    }
}
