import ClusterCore
import DataTransfer
import MariaDBClient
import Probes

/// Finds what a copy by SQL cannot reproduce. (I24) Each message starts with the name of that thing.
enum SiteCopyLimits {
    private static let invalidView: UInt32 = 1356

    static func ofTables(_ session: SQLSession) throws(SQLError) -> [String] {
        let generated: [[String?]] = try session.query(
            """
            SELECT DISTINCT BINARY TABLE_SCHEMA, BINARY TABLE_NAME FROM information_schema.COLUMNS \
            WHERE IS_GENERATED = 'ALWAYS' AND TABLE_SCHEMA NOT IN \(SiteContents.systemSchemas) ORDER BY 1, 2
            """
        ).rows
        var limits: [String] = []
        for row in generated { limits += try of(TableName(schema: row[0] ?? "", name: row[1] ?? ""), session) }
        return limits
    }

    static func of(_ table: TableName, _ session: SQLSession) throws(SQLError) -> [String] {
        guard let definition = try TableDefinition.read(table, session) else { return [] }
        var limits: [String] = []
        if definition.hasHistoryByTransaction {
            limits.append("the history of \(table), which is dated by transaction ids; its current rows are copied")
        }
        guard definition.dependsOnTimeZone else { return limits }
        // The server computes all generated columns again for a unique hash index. Those of MEMORY tables are real ones.
        let hashed: [TableDefinition.Index] =
            definition.engine == "MEMORY" ? [] : try definition.indexes(ofType: "HASH", session)
        if definition.generatedValueEncoder(into: table) == nil || !hashed.isEmpty {
            limits.append("the time zone of the stored generated columns of \(table); they are computed again, in UTC")
        } else if try session.query("SELECT 0 /*M!110200 + 1 */").scalar == "1" {
            limits.append(
                "the stored generated values of \(table) that were written in another time zone than the server's; "
                    + "MariaDB 11.2 and later compute them again")
        }
        return limits
    }

    static func ofViews(_ session: SQLSession) throws(SQLError) -> [String] {
        let views: [TableName] = try session.query(
            """
            SELECT TABLE_SCHEMA, TABLE_NAME FROM information_schema.TABLES WHERE TABLE_TYPE = 'VIEW' \
            AND TABLE_SCHEMA NOT IN \(SiteContents.systemSchemas) ORDER BY 1, 2
            """
        ).rows.map { TableName(schema: $0[0] ?? "", name: $0[1] ?? "") }
        var limits: [String] = []
        for view in views {
            // The server notices that a view is invalid only when it opens it.
            do throws(SQLError) { try session.query("SHOW COLUMNS FROM \(view.quoted)") } catch {
                guard error.kind == .server else { throw error }
                if error.errno == invalidView {
                    limits.append("the invalid view \(view); a placeholder keeps its name")
                }
            }
        }
        return limits
    }
}
