import ClusterCore
import DataTransfer
import MariaDBClient
import Probes

/// What another server must know about a Galera node, to hold a copy of its data and to apply the log to that.
package struct SiteServerSettings: Sendable {
    /// As they are stored in a backup's record.
    package private(set) var values: [String: String]

    /// The variables that decide which definitions a server accepts, and how it reads them.
    private static let variables: [String] = [
        "character_set_server", "collation_server", "default_storage_engine", "innodb_default_row_format",
        "innodb_page_size", "lower_case_table_names", "old_mode", "time_zone",
    ]
    /// The variables that describe InnoDB's files.
    private static let fileVariables: [String] = ["innodb_data_file_path", "innodb_undo_tablespaces"]
    private static let plugins: String = "plugin_load_add"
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
            WHERE PLUGIN_TYPE IN ('AUTHENTICATION', 'STORAGE ENGINE', 'DATA TYPE', 'FTPARSER')
            """
        ).scalar
        // Statements in the log may use named time zones. A restore loads those if its default zone is one.
        if values["time_zone"]?.contains("/") != true,
            try session.query("SELECT 1 FROM mysql.time_zone_name LIMIT 1").scalar != nil
        {
            values["time_zone"] = "UTC"
        }
        // A copy has the system tablespace in its own directory, wherever the node keeps it.
        values[Self.fileVariables[0]]?.replace(/[^;]*\//, with: "")
        values[Self.agentAccountKey] = try session.query("SELECT CURRENT_USER()").scalar
        values[Self.timeZoneKey] = try SystemTimeZone(of: session).description
        values[Self.baselineKey] = baseline.description
    }

    /// The lines of an option file. The values may come from a backup's destination, so only known names and plain
    /// values are used.
    package var serverOptions: [String] {
        (Self.variables + Self.fileVariables + [Self.plugins]).compactMap { name in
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
