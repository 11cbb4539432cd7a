import DataTransfer
import MariaDBClient
import Verification

/// Repairs differing definitions by writing the leader's version to the binlog again.
enum DefinitionRepair {
    /// Whether logging the definition again repairs the difference. Tables and missing databases need a rebuild.
    static func canMend(_ difference: ServerDefinitions.Difference) -> Bool {
        let object = difference.object
        if SystemTable.holds(object) || object.hasPrefix("view ") || object.hasPrefix("trigger ") { return true }
        return object.hasPrefix("database ") && difference.leader != nil && difference.member != nil
    }

    /// - Parameter objects: Names as in ``ServerDefinitions``, such as `view shop.totals`.
    static func log(_ objects: [String], _ session: SQLSession) throws(SQLError) {
        let rows = objects.filter(SystemTable.holds)
        if !rows.isEmpty { try SystemTable.log(rows, session) }
        for object in objects {
            let parts = object.split(separator: " ", maxSplits: 1).map(String.init)
            guard parts.count == 2 else { continue }
            switch parts[0] {
            case "view": if let name = TableRange.Name(parts[1]) { try logView(name, session) }
            case "trigger": if let name = TableRange.Name(parts[1]) { try logTriggers(like: name, session) }
            case "database": try logDatabase(parts[1], session)
            default: continue
            }
        }
    }

    private static func quoted(_ name: TableRange.Name) -> String {
        SQLSession.quoted(name.schema) + "." + SQLSession.quoted(name.table)
    }

    private static func logView(_ name: TableRange.Name, _ session: SQLSession) throws(SQLError) {
        let found: [String: String]?
        do throws(SQLError) { found = try session.query("SHOW CREATE VIEW \(quoted(name))").dictionaries.first } catch {
            // There is no such view, or a table has its name.
            guard [1146, 1347, 1049].contains(error.errno) else { throw error }
            found = nil
        }
        guard let found, let text = found["Create View"] else {
            try session.query("DROP VIEW IF EXISTS \(quoted(name))")
            return
        }
        try create(text, like: found, session)
    }

    /// Recreates all triggers of the trigger's table. Their order matters, and a recreated trigger moves to the end.
    private static func logTriggers(like name: TableRange.Name, _ session: SQLSession) throws(SQLError) {
        let schema = TableRange.literal(name.schema)
        let triggers = try session.query(
            """
            SELECT EVENT_OBJECT_TABLE, TRIGGER_NAME, SQL_MODE FROM information_schema.TRIGGERS \
            WHERE TRIGGER_SCHEMA = \(schema) ORDER BY ACTION_ORDER
            """
        ).rows
        guard let table = triggers.first(where: { $0[1] == name.table })?[0] else {
            try session.query("DROP TRIGGER IF EXISTS \(quoted(name))")
            return
        }
        try session.query("USE \(SQLSession.quoted(name.schema))")
        // Lock the table, so that no client fires the triggers while they are out of order.
        try session.query("LOCK TABLES \(SQLSession.quoted(table)) WRITE")
        do throws(SQLError) {
            for row in triggers where row[0] == table {
                guard let trigger = row[1], let mode = row[2] else { continue }
                let found = try session.query("SHOW CREATE TRIGGER \(SQLSession.quoted(trigger))").dictionaries.first
                guard let found, let text = found["SQL Original Statement"] else { continue }
                try session.query("SET SESSION sql_mode = \(TableRange.literal(mode))")
                try create(text, like: found, session)
            }
            try session.query("SET SESSION sql_mode = ''")
        } catch {
            if !session.isLost { try session.query("UNLOCK TABLES") }
            throw error
        }
        try session.query("UNLOCK TABLES")
    }

    /// Recreates a view or trigger with the character sets in `definition`, its `SHOW CREATE` row.
    private static func create(
        _ text: String, like definition: [String: String], _ session: SQLSession
    ) throws(SQLError) {
        guard let client = definition["character_set_client"], let collation = definition["collation_connection"] else {
            return
        }
        guard client.hasPrefix("utf8") || text.utf8.allSatisfy({ $0 < 128 }) else {
            throw SQLError(kind: .client, message: "repeat by hand what is defined in the character set \(client)")
        }
        let create = "CREATE "
        let statement = text.hasPrefix(create) ? create + "OR REPLACE " + text.dropFirst(create.count) : text
        try session.query("SET character_set_client = \(client), collation_connection = \(collation)")
        try session.query(statement)
        try session.query("SET NAMES utf8mb4")
    }

    private static func logDatabase(_ name: String, _ session: SQLSession) throws(SQLError) {
        let create = "CREATE DATABASE "
        guard let text = try session.query("SHOW CREATE DATABASE \(SQLSession.quoted(name))").rows.first?.last ?? nil,
            text.hasPrefix(create)
        else { return }
        try session.query("ALTER DATABASE " + text.dropFirst(create.count))
    }
}
