import MariaDBClient
import ServerSettings

/// Everything that ``SettingCatalog`` classifies and that a node shows by SQL.
public struct NodeSettings: Sendable, Hashable {
    /// All global variables.
    public var variables: [String: String]
    public var providerOptions: [String: String] = [:]
    /// The names of the tables in the `mysql` schema.
    public var systemTables: [String] = []
    /// The variables that the catalog lacks, and that somebody has changed from their defaults.
    public var unknownChanged: [String] = []
    public var compared: ComparedSettings = ComparedSettings([:])
    /// Why the server cannot use `mysql.proc` or `mysql.event`, as after an upgrade without `mariadb-upgrade`.
    public var systemTableFailure: String?
    /// Whether an agent has served this node. A seed brings the agent's tables, but not their rows.
    public var isInBridge: Bool = false

    public init(variables: [String: String]) { self.variables = variables }

    public var isOrdinaryServer: Bool { ["", "none"].contains(variables["wsrep_provider"]?.lowercased()) }

    /// Blocks. What the account may not read, or what a node that is not ready refuses, is left out.
    public init(_ session: SQLSession) throws(SQLError) {
        let rows: [[String?]] = try session.query("SHOW GLOBAL VARIABLES").rows
        variables = Dictionary(rows.map { ($0[0]?.lowercased() ?? "", $0[1] ?? "") }) { $1 }
        providerOptions = try Self.providerOptions(session)
        systemTables = try session.queryIfAllowed("SHOW TABLES FROM mysql")?.rows.compactMap { $0[0] } ?? []
        for table in ["wolfscale_primary", "wolfscale_position"] where !isInBridge && systemTables.contains(table) {
            isInBridge = try session.queryIfAllowed("SELECT 1 FROM mysql.\(word: table) LIMIT 1")?.scalar != nil
        }
        unknownChanged = try Self.changed(
            among: variables.keys.filter { SettingCatalog.family(of: $0, .variable) == nil }, session)
        var values: [String: String] = try Self.inventory(session)
        for plugin in ["cracklib_password_check", "simple_password_check"] {
            let rules: [String] = variables.filter { $0.key.hasPrefix(plugin) }.map { "\($0)=\($1)" }.sorted()
            // The path of a dictionary differs between systems.
            values[plugin] = rules.isEmpty ? "not loaded" : rules.filter { !$0.contains("/") }.joined(separator: " ")
        }
        systemTableFailure = try Self.systemTableFailure(session)
        for name in SettingCatalog.comparedVariables where !isOrdinaryServer || !name.hasPrefix("wsrep_") {
            values[name] = values[name] ?? variables[name]
        }
        compared = try ComparedSettings.read(session)?.adding(ComparedSettings(values)) ?? ComparedSettings(values)
    }

    public static func providerOptions(_ session: SQLSession) throws(SQLError) -> [String: String] {
        // The variable's value in SHOW VARIABLES may be cut off.
        let options: String = try session.query("SELECT @@global.wsrep_provider_options").scalar ?? ""
        return Dictionary(options.matches(of: /([\w.]+) = ([^;]*)/).map { (String($0.1), String($0.2)) }) { $1 }
    }

    private static func systemTableFailure(_ session: SQLSession) throws(SQLError) -> String? {
        let damage: Set<UInt32> = [1545, 1547, 1548, 1558, 1577, 1728, 1805]
        for query: SQL in ["SHOW PROCEDURE STATUS WHERE Db = 'mysql'", "SHOW EVENTS FROM mysql"] {
            do throws(SQLError) { try session.query(query) } catch {
                guard error.kind == .server else { throw error }
                if damage.contains(error.errno) { return error.message }
            }
        }
        return nil
    }

    private static func changed(among names: [String], _ session: SQLSession) throws(SQLError) -> [String] {
        if names.isEmpty { return [] }
        let query: SQL = """
            SELECT LOWER(VARIABLE_NAME) FROM information_schema.SYSTEM_VARIABLES \
            WHERE VARIABLE_NAME IN (\(names.map(SQL.init(value:)).joined(separator: ", "))) \
            AND GLOBAL_VALUE_ORIGIN IN ('CONFIG', 'COMMAND-LINE', 'SQL') AND NOT GLOBAL_VALUE <=> DEFAULT_VALUE ORDER BY 1
            """
        return try session.queryIfAllowed(query)?.rows.compactMap { $0[0] } ?? []
    }

    /// What is installed on the node, as values to compare.
    private static func inventory(_ session: SQLSession) throws(SQLError) -> [String: String] {
        let plugins: SQL = """
            SELECT DISTINCT PLUGIN_LIBRARY FROM information_schema.PLUGINS WHERE PLUGIN_STATUS = 'ACTIVE' \
            AND (PLUGIN_TYPE IN ('AUTHENTICATION', 'STORAGE ENGINE', 'DATA TYPE', 'FTPARSER') \
            OR PLUGIN_NAME LIKE 'provider%') ORDER BY 1
            """
        let queries: [String: SQL] = [
            "plugin_load_add": plugins, "mysql.func": "SELECT name FROM mysql.func ORDER BY 1",
            "mysql.time_zone_name": "SELECT CONCAT(COUNT(*), ' zones') FROM mysql.time_zone_name",
        ]
        var values: [String: String] = [:]
        for (name, query) in queries {
            values[name] = try session.queryIfAllowed(query)?.rows.compactMap { $0[0] }.joined(separator: ";")
        }
        return values
    }
}
