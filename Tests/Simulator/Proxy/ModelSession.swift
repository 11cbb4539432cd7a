import MariaDBWire

/// A session of a simulated server: what a statement answers and changes. It knows the statements that ``SimulatedClient`` makes and
/// those of the proxy itself, and no others.
struct ModelSession {
    enum Answer: Equatable {
        case ok(insertID: Int = 0)
        /// One column; nil for NULL.
        case rows([String?])
        case error(UInt16, String)

        var isOK: Bool { if case .ok = self { true } else { false } }
    }

    enum Change: Equatable {
        case variable(String, String)
        case schema(String)
        case state
    }

    static let defaults = [
        "wait_timeout": "28800", "lock_wait_timeout": "86400", "sql_mode": "STRICT_TRANS_TABLES",
        "session_track_system_variables": "autocommit", "tx_isolation": "REPEATABLE-READ",
    ]

    let server: ModelServer
    var schema: String?
    var variables = ModelSession.defaults
    var names = "utf8mb4"
    var userVariables: [String: String] = [:]
    var temporaryTables: Set<String> = []
    var isAutocommit = true
    var isReadOnly = false
    /// nil outside of transactions.
    var transaction: [ModelWrite]?
    var isInReadOnlyTransaction = false
    /// After `SET TRANSACTION READ ONLY`.
    var isNextReadOnly = false
    var lastInsertID = 0
    var lastGTID = ""
    var hasFailed = false
    var tracksSchema = true
    var tracksState = false
    /// Variables whose change was not told yet. They are told with their values of that moment, by an OK packet of a statement that has
    /// itself changed something.
    private var changed: [String] = []
    private var hasChangedSchema = false
    private(set) var hasChanged = false
    /// By `SET STATEMENT`, for the time afterwards.
    private var formerValues: [String: String] = [:]
    private var temporaryTablesMade = 0

    init(at server: ModelServer, schema: String?) {
        self.server = server
        self.schema = schema
    }

    var flags: ServerStatusFlags {
        var flags: ServerStatusFlags = isAutocommit ? .autocommit : []
        if transaction != nil { flags.insert(.inTransaction) }
        if isInReadOnlyTransaction { flags.insert(.inReadOnlyTransaction) }
        return flags
    }

    /// Whether `sql` waits for a quorum.
    func commits(_ sql: String) -> Bool {
        let writes = sql.hasPrefix("REPLACE") || sql.hasPrefix("INSERT")
        if writes { return transaction == nil && isAutocommit }
        return transaction?.isEmpty == false && (sql == "COMMIT" || sql == "BEGIN" || sql.hasPrefix("SET autocommit=1"))
    }

    /// Every command begins so.
    mutating func begin() { hasChanged = false }

    /// Call ``endStatement()`` when the answer has been written.
    mutating func execute(_ sql: String) -> Answer {
        begin()
        let answer = perform(sql)
        if case .error = answer { hasFailed = true } else if sql != "SHOW WARNINGS" { hasFailed = false }
        return answer
    }

    /// The values of `SET STATEMENT` end after the answer, and that is told with the next change.
    mutating func endStatement() {
        for (name, value) in formerValues.sorted(by: { $0.key < $1.key }) {
            variables[name] = value
            mark(name)
        }
        formerValues = [:]
    }

    private mutating func mark(_ name: String) {
        hasChanged = true
        if variables["session_track_system_variables"] == "*", !changed.contains(name) { changed.append(name) }
    }

    private func value(of name: String) -> String {
        switch name {
        case "last_gtid": lastGTID
        case "autocommit": isAutocommit ? "ON" : "OFF"
        case "session_track_schema": tracksSchema ? "ON" : "OFF"
        case "tx_read_only": isReadOnly ? "ON" : "OFF"
        case "character_set_client": names
        default: variables[name] ?? ""
        }
    }

    /// For an OK packet.
    mutating func tellChanges() -> [Change] {
        guard hasChanged else { return [] }
        var told = changed.map { Change.variable($0, value(of: $0)) }
        if hasChangedSchema, tracksSchema { told.append(.schema(schema ?? "")) }
        if tracksState { told.append(.state) }
        (changed, hasChangedSchema) = ([], false)
        return told
    }

    private mutating func perform(_ sql: String) -> Answer {
        let words = sql.split(separator: " ")
        switch words.first.map({ $0.uppercased() }) ?? "" {
        case "SET" where sql == "SET TRANSACTION READ ONLY": isNextReadOnly = true
        case "SET" where words[1] == "STATEMENT":
            let parts = sql.dropFirst("SET STATEMENT ".count).split(separator: " FOR ", maxSplits: 1)
            let assignment = parts[0].split(separator: "=")
            let name = String(assignment[0])
            formerValues[name] = variables[name]
            variables[name] = String(assignment[1])
            mark(name)
            return perform(String(parts[1]))
        case "SET": return set(String(sql.dropFirst(4)))
        case "CALL": return call(words)
        case "SELECT": return select(sql)
        case "REPLACE": return replace(sql)
        case "INSERT":
            if let refusal = refusalOfWrites { return refusal }
            server.cluster.lastNumber += 1
            lastInsertID = server.cluster.lastNumber
            write(ModelWrite(key: -1, value: -lastInsertID))
            return .ok(insertID: lastInsertID)
        case "BEGIN": begin(isReadOnly: false)
        case "START": begin(isReadOnly: true)
        case "COMMIT": commit()
        case "ROLLBACK": (transaction, isInReadOnlyTransaction) = (nil, false)
        case "USE": use(String(words[1]))
        case "CREATE", "DROP": return temporaryTable(words)
        case "SHOW": return .rows(hasFailed ? ["1064"] : [])
        default: return .error(1064, "You have an error in your SQL syntax")
        }
        return .ok()
    }

    mutating func use(_ name: String) {
        schema = name
        (hasChanged, hasChangedSchema) = (true, true)
    }

    private mutating func call(_ words: [Substring]) -> Answer {
        switch words[1] {
        // CREATE TEMPORARY TABLE … AS SELECT is no change that the server tells.
        case "make":
            temporaryTablesMade += 1
            return temporaryTables.insert(String(words[2])).inserted ? .ok() : .error(1050, "Table already exists")
        case "change", "fail":
            assign("lock_wait_timeout", String(words[2]))
            return words[1] == "fail" ? .error(1054, "Unknown column") : .ok()
        default: return .error(1305, "PROCEDURE does not exist")
        }
    }

    // MARK: Reading

    private mutating func select(_ sql: String) -> Answer {
        let what = sql.dropFirst("SELECT ".count)
        if what.hasPrefix("MASTER_GTID_WAIT") { return .rows(["0"]) }
        if what.hasPrefix("IF(LENGTH(") { return .rows([lastGTID.isEmpty ? "0-1-\(server.applied)" : lastGTID]) }
        if what.hasPrefix("CAST(@@gtid_binlog_pos") {
            return .rows([server.applied > 0 ? "0-1-\(server.applied)" : ""])
        }
        if what == "DATABASE()" { return .rows([schema]) }
        if what.hasPrefix("VARIABLE_VALUE") { return .rows(["\(temporaryTablesMade)"]) }
        // What quotes mean, and how long a lock is waited for, depends on the session also where it reads.
        if what.hasPrefix("\"mode\"") { return .rows([variables["sql_mode"]]) }
        if what.hasPrefix("\"wait\"") { return .rows([variables["lock_wait_timeout"]]) }
        if what == "LAST_INSERT_ID()" { return .rows(["\(lastInsertID)"]) }
        if what.hasPrefix("@@global.") { return .rows([Self.defaults[String(what.dropFirst(9))]]) }
        if what.hasPrefix("@@") { return .rows([variables[String(what.dropFirst(2))]]) }
        if what.hasPrefix("@") { return .rows([userVariables[String(what)]]) }
        if what.hasPrefix("COUNT(*) FROM tmp") {
            let name = String(what.dropFirst("COUNT(*) FROM ".count))
            return temporaryTables.contains(name) ? .rows(["0"]) : .error(1146, "Table '\(name)' doesn't exist")
        }
        guard let key = Self.numbers(what).last else { return .error(1064, "You have an error in your SQL syntax") }
        // Outside of autocommit any look at a table begins a transaction.
        if !isAutocommit, transaction == nil { transaction = [] }
        if what.hasPrefix("v FROM counted") {
            // A view that writes down who reads it.
            if let refusal = refusalOfWrites { return refusal }
            server.cluster.lastNumber += 1
            write(ModelWrite(key: -2, value: -server.cluster.lastNumber))
        }
        let own = transaction?.last { $0.key == key }?.value
        return .rows((own ?? server.values[key]).map { ["\($0)"] } ?? [])
    }

    static func numbers(_ text: some StringProtocol) -> [Int] {
        text.split { !$0.isNumber }.compactMap { Int($0) }
    }

    // MARK: Writing

    private var refusalOfWrites: Answer? {
        if isInReadOnlyTransaction || (isReadOnly && transaction == nil) {
            return .error(1792, "Cannot execute statement in a READ ONLY transaction")
        }
        guard server.isReadOnly else { return nil }
        return .error(1290, "The MariaDB server is running with the --read-only option so it cannot execute this")
    }

    private mutating func replace(_ sql: String) -> Answer {
        if let refusal = refusalOfWrites { return refusal }
        let numbers = Self.numbers(sql)
        write(ModelWrite(key: numbers[0], value: numbers[1]))
        return .ok()
    }

    private mutating func write(_ write: ModelWrite) {
        if !isAutocommit, transaction == nil { transaction = [] }
        if transaction != nil { transaction?.append(write) } else { store([write]) }
    }

    private mutating func begin(isReadOnly: Bool) {
        commit()
        transaction = []
        isInReadOnlyTransaction = isReadOnly || self.isReadOnly || isNextReadOnly
        isNextReadOnly = false
    }

    mutating func commit() {
        if let writes = transaction, !writes.isEmpty { store(writes) }
        (transaction, isInReadOnlyTransaction) = (nil, false)
    }

    private mutating func store(_ writes: [ModelWrite]) {
        let number = server.cluster.commit(writes)
        server.apply(upTo: number)
        lastGTID = "0-1-\(number)"
        mark("last_gtid")
    }

    private mutating func temporaryTable(_ words: [Substring]) -> Answer {
        let name = String(words[3])
        if words[0] == "CREATE" {
            guard !isInReadOnlyTransaction else {
                return .error(1792, "Cannot execute statement in a READ ONLY transaction")
            }
            guard temporaryTables.insert(name).inserted else { return .error(1050, "Table '\(name)' already exists") }
            temporaryTablesMade += 1
        } else if temporaryTables.remove(name) == nil {
            return .error(1051, "Unknown table '\(name)'")
        }
        hasChanged = true
        return .ok()
    }

    // MARK: SET

    private mutating func set(_ text: String) -> Answer {
        if text.hasPrefix("NAMES ") {
            names = String(text.dropFirst(6))
            mark("character_set_client")
            return .ok()
        }
        // The proxy asks a leader so whether it still is one.
        let ifWritable = "IF(CONCAT(@@global.read_only) IN ('0','OFF'),1,2)"
        if server.isReadOnly, text.contains(ifWritable) {
            return .error(1231, "Variable 'session_track_schema' can't be set to the value of '2'")
        }
        for assignment in text.replacing(ifWritable, with: "1").split(separator: ",") {
            let parts = assignment.split(separator: "=", maxSplits: 1).map { $0.filter { $0 != " " } }
            guard parts.count == 2 else { return .error(1064, "You have an error in your SQL syntax") }
            let name = parts[0].filter { $0 != "`" }
            // To its own value, so that it is told.
            let isOwn = parts[1].hasPrefix("@@session.")
            assign(name, isOwn ? value(of: name) : parts[1].filter { $0 != "'" })
        }
        return .ok()
    }

    private mutating func assign(_ target: String, _ value: String) {
        if target.hasPrefix("@"), !target.hasPrefix("@@") {
            userVariables[target] = value
            hasChanged = true
            return
        }
        // What stands behind `@@` alone is not told.
        let isTold = !target.hasPrefix("@@") || target.contains(".")
        var name = target.hasPrefix("SESSION") ? String(target.dropFirst(7)) : target
        if let dot = name.lastIndex(of: ".") { name = String(name[name.index(after: dot)...]) }
        name = name.filter { $0 != "@" }
        switch name {
        case "session_track_schema":
            tracksSchema = value == "1"
            mark(name)
        case "session_track_state_change": tracksState = value == "1"
        case "tx_read_only": isReadOnly = value == "1"
        case "autocommit":
            let isOn = value == "1" || value == "ON"
            if isOn, !isAutocommit { commit() }
            isAutocommit = isOn
            if isTold { mark(name) }
        default:
            variables[name] = value
            if isTold { mark(name) }
        }
    }
}

extension ModelSession {
    /// For a sabotage: the statement is done although it was refused.
    mutating func commitRefused(_ sql: String) {
        let numbers = Self.numbers(sql)
        if sql.hasPrefix("REPLACE") { _ = server.cluster.commit([ModelWrite(key: numbers[0], value: numbers[1])]) }
    }
}
