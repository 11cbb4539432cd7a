import ClusterCore
import NIOCore

extension LoggedChange {
    /// Classifies a transaction whose effect a killed server may have lost, or that is evidence of such a loss. Nil for
    /// ordinary transactions.
    ///
    /// - Parameter events: A whole transaction, or the start of a large one.
    /// - Parameter sequences: All SEQUENCE tables of the server.
    public init?(_ events: ByteBuffer, sequences: Set<TableName> = []) {
        var rest = events
        guard let header = BinlogEventHeader(rest, at: rest.readerIndex), header.length >= BinlogEventHeader.bytes,
            let head = rest.readSlice(length: Int(header.length)),
            let body = head.getSlice(
                at: head.readerIndex + BinlogEventHeader.bytes, length: head.readableBytes - BinlogEventHeader.bytes),
            let flags = GTIDEvent(header: header, body: body)?.flags
        else { return nil }
        if flags.contains(.preparedXA) {
            self.init(preparedIn: rest)
        } else if !flags.isDisjoint(with: [.completedXA, .ddl, .standalone]) {
            guard let event = Self.firstStatement(in: rest), let query = QueryEvent(event), query.error == 0 else {
                return nil
            }
            let text = event.readableBytesView[query.textIndex...].dropLast(BinlogEventHeader.checksumBytes)
            self.init(
                text, schema: query.schema, SQLWords(text, sqlMode: query.sqlMode), fills: !flags.contains(.standalone))
        } else if Self.concernsAccounts(rest) {
            self = .account
        } else {
            guard !sequences.isEmpty, let rows = RowsOfTables.of(sequences, in: rest) else { return nil }
            self = .sequencesMoved(rows.found)
        }
    }

    /// Whether the events start with one of the statements on `mysql` grant tables with which the agent logs account
    /// changes.
    private static func concernsAccounts(_ events: ByteBuffer) -> Bool {
        guard let header = BinlogEventHeader(events, at: events.readerIndex), header.type == .query,
            let event = events.getSlice(at: events.readerIndex, length: Int(header.length)),
            let text = QueryEvent(event)?.text
        else { return false }
        if text.hasPrefix("FLUSH PRIVILEGES") { return true }
        guard let verb = ["DELETE FROM mysql.", "INSERT INTO mysql."].first(where: text.hasPrefix) else { return false }
        return accountTables.contains(String(text.dropFirst(verb.count).prefix { $0.isLetter || $0 == "_" }))
    }

    private static let accountTables: Set<String> = [
        "columns_priv", "db", "event", "global_priv", "proc", "procs_priv", "proxies_priv", "roles_mapping", "servers",
        "tables_priv",
    ]

    private static func firstStatement(in events: ByteBuffer) -> ByteBuffer? {
        var rest = events
        while let event = next(in: &rest) { if event.header.type == .query { return event.bytes } }
        return nil
    }

    private static func next(in rest: inout ByteBuffer) -> (header: BinlogEventHeader, bytes: ByteBuffer)? {
        guard let header = BinlogEventHeader(rest, at: rest.readerIndex), header.length >= BinlogEventHeader.bytes,
            let event = rest.readSlice(length: Int(header.length))
        else { return nil }
        return (header, event)
    }

    /// Finds a prepared XA transaction's XID in the `XA END …` statement that follows its rows.
    private init?(preparedIn events: ByteBuffer) {
        var rest = events
        while let event = Self.next(in: &rest) {
            guard event.header.type == .query, let text = QueryEvent(event.bytes)?.text, text.hasPrefix("XA END ")
            else {
                continue
            }
            self = .branchPrepared(String(text.dropFirst("XA END ".count)))
            return
        }
        return nil
    }

    /// - Parameter fills: Whether rows may follow the DDL statement, as with CREATE TABLE … SELECT.
    private init?(_ text: ByteBufferView, schema: String, _ words: SQLWords, fills: Bool) {
        var words = words
        let verb = words.next()
        switch verb {
        case "xa":
            let commits = words.next() == "commit"
            let branch = text[words.index...].drop { $0 == UInt8(ascii: " ") }
            self = .branchEnded(String(decoding: branch, as: UTF8.self), commits: commits)
        case "grant", "revoke": self = Self.isAboutPrivileges(&words) ? .account : .accountUncertain
        case "set": self = .account
        case "truncate":
            words.pass("table")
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
    private static func isAboutPrivileges(_ words: inout SQLWords) -> Bool {
        var word = words.next(passing: true)
        if word == "proxy" { return false }
        while let current = word, current != "to", current != "from" {
            if current == "on" || current == "all" { return true }
            word = words.next(passing: true)
        }
        return false
    }
    private static let objects: Set<String> = [
        "database", "event", "function", "index", "package", "procedure", "role", "schema", "sequence", "server",
        "table", "tables", "trigger", "user", "view",
    ]

    /// Reads a DDL statement's object type, skipping `OR REPLACE`, ``DEFINER=`a`@`b` `` and the like.
    private static func object(_ words: inout SQLWords) -> String? {
        while let word = words.next(passing: true) {
            if objects.contains(word) { return word }
        }
        return nil
    }

    /// Reads the names after a DDL statement's object type. There may be several: `a TO b, shop.c TO d`.
    private static func names(_ words: inout SQLWords, in schema: String) -> [TableName] {
        for word in ["body", "if", "not", "exists"] { words.pass(word) }
        var names: [TableName] = []
        while let name = words.name() {
            if words.pass("." as Unicode.Scalar), let second = words.name() {
                names.append(TableName(schema: name, name: second))
            } else {
                names.append(TableName(schema: schema, name: name))
            }
            _ = words.pass("," as Unicode.Scalar)
        }
        return names
    }
}
