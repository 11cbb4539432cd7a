import ClusterCore
import MariaDBClient
import Statements

/// The settings of a client's session, which the proxy can replay on any database connection.
struct ProxySessionSettings {
    struct Variable: Equatable {
        var value: String
        /// The session's change counter when the client last set this variable.
        var version: UInt64
    }

    var schema: String?
    /// The system variables that the session changed.
    private(set) var variables: [String: Variable] = [:]
    /// The last `SET NAMES …` or `SET CHARACTER SET …`, because the server does not report its collation.
    private(set) var names: Variable?
    /// Whether the SET NAMES character set may hide quotes in multibyte characters. Cached: every statement checks it.
    private var areNamesAmbiguous = false
    /// Whether the session has set `wsrep_sync_wait`, which requests fresh reads.
    private(set) var syncsReads = false
    /// Counts the changes of variables.
    private(set) var version: UInt64 = 0
    /// The login's flag for the SQL mode IGNORE_SPACE, which the server forgets at a reset.
    var ignoresSpace = false
    /// The multi-statement option from COM_SET_OPTION; nil while the handshake's flag applies.
    var multiStatements: Bool?
    /// `@wolfscale_durability`. It survives a reset, so that a client's connection pool cannot weaken it unnoticed.
    var durability: Durability = .local

    /// Variables that are never replayed, because they belong to one statement, one server, or the proxy.
    static let ignored: Set<String> = [
        "timestamp", "insert_id", "last_insert_id", "identity", "rand_seed1", "rand_seed2", "pseudo_thread_id",
        "gtid_seq_no", "warning_count", "error_count", "in_transaction", "session_track_system_variables",
        "session_track_schema", "session_track_state_change", "session_track_transaction_info",
    ]

    /// Pairs of variables in which setting one overrides the other, without the server reporting it.
    static let overriddenBy = [
        "tx_isolation": "transaction_isolation", "transaction_isolation": "tx_isolation",
        "tx_read_only": "transaction_read_only", "transaction_read_only": "tx_read_only",
        "wsrep_sync_wait": "wsrep_causal_reads", "wsrep_causal_reads": "wsrep_sync_wait",
        "sql_big_selects": "max_join_size", "max_join_size": "sql_big_selects",
        "collation_connection": "character_set_connection", "collation_server": "character_set_server",
        "character_set_connection": "collation_connection", "character_set_server": "collation_server",
    ]

    /// Whether setting the variable to this value again changes nothing.
    private func holds(_ name: String, _ value: String) -> Bool {
        guard let known = variables[name], known.value == value else { return false }
        return Self.overriddenBy[name].flatMap { variables[$0] }.map { $0.version < known.version } ?? true
    }

    /// Records a variable's new value. Returns the settings version, which the connection that reported it now has.
    mutating func changed(_ name: String, to value: String) -> UInt64 {
        syncsReads = WsrepSyncWait.syncsReads(variable: name, value: value) ?? syncsReads
        guard !Self.ignored.contains(name), !holds(name, value) else { return version }
        version += 1
        variables[name] = Variable(value: value, version: version)
        return version
    }

    mutating func changedNames(_ statement: String) -> UInt64 {
        version += 1
        names = Variable(value: statement, version: version)
        let text = statement.lowercased()
        areNamesAmbiguous = Self.ambiguousNames.contains { text.contains($0) } || !text.contains("utf8")
        for name in Self.characterSets { variables[name] = nil }
        return version
    }

    /// Whether a quote or a backslash in a statement can be half of another character.
    ///
    /// - Parameter login: the collation that the client named at its login.
    func hasAmbiguousCharacterSet(login: UInt8) -> Bool {
        // If character_set_client is recorded, it was set after SET NAMES, which would have cleared it.
        if let set = variables["character_set_client"]?.value { return Self.ambiguousNames.contains(set) }
        return names == nil ? Self.ambiguousCollations.contains(login) : areNamesAmbiguous
    }

    private static let ambiguousNames = ["big5", "cp932", "gbk", "sjis", "gb18030"]
    private static let ambiguousCollations: Set<UInt8> = [1, 84, 13, 88, 95, 96, 28, 87, 248, 249, 250]

    static let characterSets = [
        "character_set_client", "character_set_connection", "character_set_results", "collation_connection",
    ]

    /// COM_RESET_CONNECTION keeps only the schema and the durability.
    mutating func reset() {
        variables = [:]
        names = nil
        syncsReads = false
        version += 1
        multiStatements = nil
        ignoresSpace = false
    }

    /// Whether a connection with the other settings can serve a session with these as it is.
    func hasSameValues(as other: ProxySessionSettings) -> Bool {
        names?.value == other.names?.value && multiStatements == other.multiStatements
            && ignoresSpace == other.ignoresSpace && values == other.values
    }

    private var values: [String: String] {
        variables.filter { !Self.replicaVariables.contains($0.key) }.mapValues(\.value)
    }

    /// The settings of every replica connection: it never writes, and opens no implicit transactions.
    static let replicaModes: SQL = "autocommit=1,tx_read_only=1"
    /// The variables in ``replicaModes``.
    static let replicaVariables: Set<String> = ["tx_read_only", "transaction_read_only", "autocommit"]

    /// The SET for the variables changed after `version`; nil if there are none. Replicas keep ``replicaModes``.
    func statement(since version: UInt64, at role: BackendRole) -> SQL? {
        let own = role == .replica ? Self.replicaVariables : []
        let changed = variables.filter { $0.value.version > version && !own.contains($0.key) }
        let assignments: [SQL] = changed.sorted { $0.value.version < $1.value.version }.map { name, variable in
            // The server reports NULL as an empty string.
            let isNull: Bool = variable.value.isEmpty && name == "character_set_results"
            return "\(word: name)=\(isNull ? "NULL" : SQL(setting: variable.value))"
        }
        return assignments.isEmpty ? nil : "SET SESSION \(assignments.joined(separator: ","))"
    }
}
