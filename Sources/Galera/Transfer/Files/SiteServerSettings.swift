import ClusterCore
import DataTransfer
import MariaDBClient
import Probes

/// What another server must know about a Galera node, to hold a copy of its data and to apply the log to that.
package struct SiteServerSettings: Sendable {
    /// As they are stored in a backup's record.
    package private(set) var values: [String: String]

    /// The variables that decide which definitions a server accepts, how it reads them, and what DDL computes.
    private static let variables: [String] = [
        "block_encryption_mode", "character_set_server", "collation_server", "default_regex_flags",
        "default_storage_engine",
        "default_week_format", "div_precision_increment", "innodb_compression_default", "innodb_default_row_format",
        "innodb_page_size", "lc_time_names", "lower_case_table_names", "mysql56_temporal_format", "old_mode",
        "time_zone",
    ]
    /// The variables that describe InnoDB's files.
    private static let fileVariables: [String] = ["innodb_data_file_path", "innodb_undo_tablespaces"]
    private static let plugins: String = "plugin_load_add"
    private static let requiredPluginsKey: String = "required_plugins"
    private static let keyPluginKey: String = "key_plugin"
    private static let encryptedKey: String = "encrypted"
    private static let agentAccountKey: String = "agent_account"
    private static let timeZoneKey: String = "system_time_zone_rules"
    private static let baselineKey: String = "baseline"

    package init(_ values: [String: String]) { self.values = values }

    /// - Parameter baseline: The bridge's baseline, which a copy holds although no entry of the log does.
    init(of session: SQLSession, isPhysical: Bool, baseline: GTIDState) throws(SQLError) {
        values = try DatabaseProbe.variables(
            session, Self.variables + (isPhysical ? Self.fileVariables : []) + ["version"])
        values[Self.plugins] = try session.query(
            """
            SELECT GROUP_CONCAT(DISTINCT PLUGIN_LIBRARY SEPARATOR ';') FROM information_schema.PLUGINS \
            WHERE PLUGIN_TYPE IN ('AUTHENTICATION', 'STORAGE ENGINE', 'DATA TYPE', 'FTPARSER') \
            OR PLUGIN_NAME RLIKE '^provider_'
            """
        ).scalar
        try readRequiredPlugins(session, isPhysical: isPhysical)
        try readEncryption(session, isPhysical: isPhysical)
        // A copy has the system tablespace in its own directory, wherever the node keeps it.
        values[Self.fileVariables[0]]?.replace(/[^;]*\//, with: "")
        values[Self.agentAccountKey] = try session.query("SELECT CURRENT_USER()").scalar
        values[Self.timeZoneKey] = try SystemTimeZone(of: session).description
        values[Self.baselineKey] = baseline.description
    }

    private mutating func readRequiredPlugins(_ session: SQLSession, isPhysical: Bool) throws(SQLError) {
        var libraries: Set<String> = []
        let engines: [[String?]] = try session.query(
            """
            SELECT PLUGIN_NAME, PLUGIN_LIBRARY FROM information_schema.PLUGINS \
            WHERE PLUGIN_TYPE = 'STORAGE ENGINE' AND PLUGIN_LIBRARY IS NOT NULL
            """
        ).rows
        if !engines.isEmpty {
            let used: [String?] = try session.query("SELECT DISTINCT ENGINE FROM information_schema.TABLES").rows
                .map { $0[0] }
            libraries.formUnion(engines.filter { used.contains($0[0]) }.compactMap { $0[1] })
        }
        // Only files hold compressed pages. A logical copy is compressed anew.
        if isPhysical, let algorithm = try session.query("SELECT @@global.innodb_compression_algorithm").scalar,
            !["none", "zlib"].contains(algorithm),
            self.libraries(under: Self.plugins).contains("provider_\(algorithm).so")
        {
            libraries.insert("provider_\(algorithm).so")
        }
        values[Self.requiredPluginsKey] = libraries.isEmpty ? nil : libraries.sorted().joined(separator: ";")
    }

    private mutating func readEncryption(_ session: SQLSession, isPhysical: Bool) throws(SQLError) {
        values[Self.keyPluginKey] = try session.query(
            """
            SELECT PLUGIN_NAME FROM information_schema.PLUGINS \
            WHERE PLUGIN_TYPE = 'ENCRYPTION' AND PLUGIN_STATUS = 'ACTIVE'
            """
        ).scalar
        guard values[Self.keyPluginKey] != nil else { return }
        values.merge(try DatabaseProbe.variables(session, KeyManagementPlugin.fileVariables)) { $1 }
        if let password = values[KeyManagementPlugin.password], !password.isEmpty, !password.hasPrefix("FILE:") {
            values[KeyManagementPlugin.password] = KeyManagementPlugin.withheld
        }
        let switches: [String] = ["innodb_encrypt_tables", "innodb_encrypt_log", "aria_encrypt_tables"]
        let encryptedTable: SQL =
            "SELECT 1 FROM information_schema.TABLES WHERE CREATE_OPTIONS RLIKE '(?i)encrypted.?=.?yes' LIMIT 1"
        let encryptsFiles: Bool = try DatabaseProbe.variables(session, switches).values.contains { $0 != "OFF" }
        var isEncrypted: Bool = isPhysical && encryptsFiles
        if !isEncrypted { isEncrypted = try session.query(encryptedTable).scalar != nil }
        values[Self.encryptedKey] = isEncrypted ? "ON" : nil
    }

    /// The libraries without which some tables cannot be read. The backups of earlier releases name none.
    var requiredPlugins: [String] { libraries(under: Self.requiredPluginsKey) }
    /// Whether some of the copy cannot be read without the node's keys.
    package var isEncrypted: Bool { values[Self.encryptedKey] != nil }

    package var keyPlugin: KeyManagementPlugin? {
        values[Self.keyPluginKey].map { KeyManagementPlugin(name: $0, values: values) }
    }

    private func libraries(under key: String) -> [String] {
        (values[key] ?? "").split(separator: ";").map(String.init).filter { $0.wholeMatch(of: /[\w.+-]+/) != nil }
    }

    /// The options that load those of the node's plugins that the host has, with the keys.
    package func pluginOptions(on host: RestoreHost) -> [String] {
        // In a list, the server would skip all libraries after one that fails.
        libraries(under: Self.plugins).filter(host.hasPlugin).map { "\(Self.plugins)=\($0)" }
            + (keyPlugin?.serverOptions(besides: host.options) ?? [])
    }

    /// The lines of an option file. The values may come from a backup's destination, so only known names and plain
    /// values are used.
    package var serverOptions: [String] {
        (Self.variables + Self.fileVariables).compactMap { name in
            guard let value = values[name], value.wholeMatch(of: /[\w,;.:+\/-]*/) != nil,
                !Self.fileVariables.contains(name) || !value.contains("/")
            else { return nil }
            return "\(name == "time_zone" ? "default_time_zone" : name)=\(value)"
        }
    }

    /// The quoted name of the account with which the node's agent logs in.
    package var agentAccount: SQL? {
        values[Self.agentAccountKey].flatMap {
            $0.utf8.contains(UInt8(ascii: "@")) ? GaleraAccountName($0).quoted : nil
        }
    }

    /// Nil in the backups of earlier releases, like ``baseline``.
    package var systemTimeZone: SystemTimeZone? { values[Self.timeZoneKey].flatMap(SystemTimeZone.init) }
    package var baseline: GTIDPosition? { values[Self.baselineKey].flatMap { GTIDState($0)?.position } }
}
