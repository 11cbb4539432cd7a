import ClusterCore
import NIOCore

extension CrashUnsafeChange {
    /// Classifies a transaction whose effect a killed server may have lost, or that is evidence of such a loss. Nil for
    /// ordinary transactions.
    ///
    /// - Parameter events: A whole transaction, or the start of a large one.
    /// - Parameter sequences: All SEQUENCE tables of the server.
    public init?(_ events: ByteBuffer, sequences: Set<TableName> = []) {
        var rest = events
        guard let first = rest.readEvent(), let flags = GTIDEvent(first.bytes)?.flags else { return nil }
        if flags.contains(.preparedXA) {
            // The XID is in the `XA END …` statement that follows the transaction's rows.
            guard let end = Self.firstQuery(in: rest, prefix: "XA END ") else { return nil }
            self = .branchPrepared(String(end.text.dropFirst("XA END ".count)))
        } else if !flags.isDisjoint(with: [.completedXA, .ddl, .standalone]) {
            guard let query = Self.firstQuery(in: rest), query.error == 0 else { return nil }
            self.init(query, fills: !flags.contains(.standalone))
        } else if Self.concernsAccounts(rest) {
            self = .account
        } else {
            guard !sequences.isEmpty, let rows = RowsEventExtractor.of(sequences, in: rest) else { return nil }
            self = .sequencesMoved(rows.found)
        }
    }

    /// Whether the events start with an account change that the agent logged as a statement on `mysql` grant tables.
    private static func concernsAccounts(_ events: ByteBuffer) -> Bool {
        var rest = events
        guard let event = rest.readEvent(), event.header.type.isQuery, let text = QueryEvent(event.bytes)?.text
        else { return false }
        if text.hasPrefix("FLUSH PRIVILEGES") { return true }
        guard let verb = ["DELETE FROM mysql.", "INSERT INTO mysql."].first(where: text.hasPrefix) else { return false }
        return accountTables.contains(String(text.dropFirst(verb.count).prefix { $0.isLetter || $0 == "_" }))
    }

    private static let accountTables: Set<String> = [
        "columns_priv", "db", "event", "global_priv", "proc", "procs_priv", "proxies_priv", "roles_mapping", "servers",
        "tables_priv",
    ]

    private static func firstQuery(in events: ByteBuffer, prefix: String = "") -> QueryEvent? {
        var rest = events
        while let event = rest.readEvent() {
            guard event.header.type.isQuery, let query = QueryEvent(event.bytes) else { continue }
            if query.textBytes.starts(with: prefix.utf8) { return query }
        }
        return nil
    }

    /// - Parameter fills: Whether rows may follow the DDL statement, as with CREATE TABLE … SELECT.
    private init?(_ query: QueryEvent, fills: Bool) {
        var words = query.words
        let schema = query.schema
        let verb = words.next()
        switch verb {
        case "xa":
            let commits = words.next() == "commit"
            let branch = query.textBytes[words.index...].drop { $0 == UInt8(ascii: " ") }
            self = .branchEnded(String(decoding: branch, as: UTF8.self), commits: commits)
        case "grant", "revoke": self = Self.isAboutPrivileges(&words) ? .account : .accountUncertain
        case "set": self = .account
        case "truncate":
            words.skip("table")
            self = .tablesDefined(Self.names(&words, in: schema))
        case "create", "alter", "drop", "rename":
            guard let object = Self.object(&words) else { return nil }
            switch object {
            case "role" where verb == "create": self = .accountUncertain
            case "user", "role", "server": self = verb == "rename" ? .accountUncertain : .account
            case "procedure", "function", "package":
                self = .routine(schema: Self.names(&words, in: schema).first?.schema ?? schema)
            case "database", "schema":
                guard verb == "drop", let name = Self.names(&words, in: schema).first?.name else { return nil }
                self = .schemaDropped(name)
            case "table", "tables", "sequence", "view":
                var names = Self.names(&words, in: schema)
                if verb == "create" || verb == "alter" { names = Array(names.prefix(1)) }
                if fills, verb == "create", object == "table", let name = names.first {
                    self = .tableFilled(name)
                } else if object == "sequence", verb != "drop", let name = names.first {
                    self = .sequenceDefined(name)
                } else {
                    self = .tablesDefined(names)
                }
            default: return nil
            }
        default: return nil
        }
    }

    /// False for a GRANT or REVOKE of a role or of PROXY. Only their administrators may grant those, so the agent
    /// cannot repeat the statement.
    private static func isAboutPrivileges(_ words: inout SQLWordReader) -> Bool {
        var word = words.next(skippingOthers: true)
        if word == "proxy" { return false }
        while let current = word, current != "to", current != "from" {
            if current == "on" || current == "all" { return true }
            word = words.next(skippingOthers: true)
        }
        return false
    }
    private static let objects: Set<String> = [
        "database", "event", "function", "index", "package", "procedure", "role", "schema", "sequence", "server",
        "table", "tables", "trigger", "user", "view",
    ]

    /// Reads a DDL statement's object type, skipping `OR REPLACE`, ``DEFINER=`a`@`b` `` and the like.
    private static func object(_ words: inout SQLWordReader) -> String? {
        while let word = words.next(skippingOthers: true) {
            if objects.contains(word) { return word }
        }
        return nil
    }

    /// Reads the names after a DDL statement's object type. There may be several: `a TO b, shop.c TO d`.
    private static func names(_ words: inout SQLWordReader, in schema: String) -> [TableName] {
        for word in ["body", "if", "not", "exists"] { words.skip(word) }
        var names: [TableName] = []
        while let name = words.tableName(in: schema) {
            names.append(name)
            _ = words.skip(symbol: ",")
        }
        return names
    }
}
